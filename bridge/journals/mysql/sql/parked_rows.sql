-- name: listed_rows
-- The backfill's rows with some numbers. {wanted} spares the digests of most other rows.
SELECT known.sequence_nr, {selected}
FROM {journal_table} AS raw STRAIGHT_JOIN bridge_before AS known
ON known.app = '{app}' AND known.journal = '{reader}'
   AND known.persistence_id = {key} COLLATE {collation}
WHERE {wanted} AND known.sequence_nr IN ({numbers})
