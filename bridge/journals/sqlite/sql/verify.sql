-- The statements of `bridge verify`. The readers use none of them.

-- name: events
SELECT {key}, {number}, {tags}, ordering, NULL, 0, 0, {payload}, {event_type}, timestamp_ms
FROM (SELECT *, ordering AS row_id FROM bridge_events)
WHERE {entities} AND {since}

-- name: rows_and_copies
-- A copy without its row was committed too: the application deleted the row, possibly before it was
-- relayed.
SELECT {key}, {number}, {tags}, o.ordering, j.moment, 0,
       o.ordering IS NULL AND EXISTS (
         SELECT 1 FROM bridge_purged AS p WHERE p.persistence_id = j.persistence_id
         AND j.sequence_nr BETWEEN p.first_nr AND p.last_nr),
       {payload}, {event_type}, "timestamp"
FROM {rows} AS j
LEFT JOIN (SELECT persistence_id, sequence_nr, ordering FROM bridge_outbox) AS o
USING (persistence_id, sequence_nr)
WHERE {entities} AND {since}
UNION ALL
SELECT {key}, {number}, {tags}, ordering, NULL, 1, 0, NULL, NULL, NULL FROM bridge_outbox AS o
WHERE {entities} AND {since} AND NOT {is_repeat} AND NOT EXISTS (
  SELECT 1 FROM {journal} AS j
  WHERE j.persistence_id = o.persistence_id AND j.sequence_nr = o.sequence_nr)

-- name: text
-- A string, or 0 in place of one that is too long.
CASE WHEN length(CAST({column} AS BLOB)) > {max_bytes} THEN 0 ELSE CAST({column} AS TEXT) END

-- name: among
persistence_id IN (SELECT value FROM json_each(:entities))

-- name: purged
SELECT persistence_id, first_nr, last_nr FROM bridge_purged WHERE {entities}

-- name: purged_and_deleted
-- Purged events without a row: between two rows of their entity, after its last one, or all of it.
WITH noted AS (SELECT * FROM bridge_purged WHERE {entities}),
     kept AS (SELECT persistence_id, sequence_nr FROM {journal} AS j WHERE {entities}),
     gaps AS (
  SELECT persistence_id, sequence_nr + 1 AS first_nr,
         coalesce(lead(sequence_nr) OVER (PARTITION BY persistence_id ORDER BY sequence_nr) - 1,
                  9223372036854775807) AS last_nr
  FROM kept
)
SELECT noted.persistence_id, max(noted.first_nr, gaps.first_nr), min(noted.last_nr, gaps.last_nr)
FROM noted JOIN gaps ON gaps.persistence_id = noted.persistence_id
                    AND gaps.first_nr <= noted.last_nr AND gaps.last_nr >= noted.first_nr
WHERE gaps.first_nr <= gaps.last_nr
UNION ALL
SELECT persistence_id, first_nr, last_nr FROM noted
WHERE NOT EXISTS (SELECT 1 FROM kept WHERE kept.persistence_id = noted.persistence_id)

-- name: kept
SELECT persistence_id, min(sequence_nr) FROM {journal} AS j WHERE {entities} GROUP BY persistence_id

-- name: kept_with_meta
SELECT persistence_id, max(first)
FROM (SELECT persistence_id, min(sequence_nr) AS first FROM {journal} AS j GROUP BY persistence_id
      UNION ALL SELECT persistence_id, deleted_to + 1 FROM {meta})
WHERE {entities} GROUP BY persistence_id

-- name: payload
CASE WHEN payload IS NULL THEN '' WHEN length(CAST(payload AS BLOB)) <= {max_bytes} THEN {utf8} END

-- name: payload_by_handle
CASE WHEN typeof(payload) IN ('text', 'blob') THEN row_id ELSE {selected} END

-- name: generated_columns
SELECT 1 FROM pragma_table_xinfo(?) WHERE hidden

-- name: has_table
SELECT 1 FROM sqlite_master WHERE type = 'table' AND name = ?
