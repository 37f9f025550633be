-- name: listed_rows
-- The backfill's rows with some numbers. {wanted} spares the digests of most other rows.
SELECT known.sequence_nr, {selected}
FROM {journal_table} AS raw STRAIGHT_JOIN bridge_before AS known
ON known.app = '{app}' AND known.journal = '{reader}'
   AND known.persistence_id = {key} COLLATE {collation}
WHERE {wanted} AND known.sequence_nr IN ({numbers})

-- name: sum_old_rows
SELECT COUNT(*), COALESCE(SUM(CRC32(event_key)), 0)
FROM (SELECT event_key FROM {waiting} AS waiting
      WHERE COALESCE(age, 0) = 0 OR age <= {floor} LIMIT {limit}) AS old_rows
