-- Find a row that was too large for the copy of a parked event, in the application's table.

-- name: find
SELECT {key} FROM {journal_table} AS raw
WHERE {has_id} AND (%(any_entity)s OR CONVERT({persistence_id} USING binary) = %(entity)s)
  AND {has_time} LIMIT 2

-- name: fetch
SELECT CONVERT(persistence_id USING binary), time, {content}
FROM (SELECT {persistence_id} AS persistence_id, {time} AS time, {payload} AS payload,
             {tags} AS tags, {event_type} AS event_type, {metadata} AS metadata
      FROM {journal_table} AS raw WHERE {has_id} AND {key} = %(key)s) AS found
LIMIT 1
