-- Queries of `bridge status` and `bridge check`. `read.sql` has the fragments.

-- name: lag
SELECT count(*), min(time), max(time) FROM (
  SELECT CASE typeof({time}) WHEN 'integer' THEN {time} END AS time
  FROM {read_table} WHERE ordering > :after LIMIT :limit)

-- name: lag_backfill
SELECT count(*), min(time), max(time) FROM (
  SELECT "timestamp" AS time FROM {journal} AS journal WHERE {has_no_copy} AND {after}
  UNION ALL
  SELECT CASE typeof("timestamp") WHEN 'integer' THEN "timestamp" END FROM {read_table}
  LIMIT :limit)

-- name: after_time
(moment, {key_bytes}, sequence_nr) > (:after_0, :after_1, :after_2)

-- name: after_entity
({key_bytes}, sequence_nr) > (:after_0, :after_1)

-- name: outbox_rows
SELECT count(*) FROM (SELECT 1 FROM {read_table} LIMIT :limit)

-- name: outbox_readers
SELECT app || '/' || journal FROM bridge_state WHERE key = :key ORDER BY 1

-- name: tag_lists
-- Samples arbitrary journal rows (for the backfill) and the newest rows.
SELECT * FROM (SELECT substr(CAST(tags AS TEXT), 1, 65536) FROM {journal} AS source LIMIT :rows)
UNION
SELECT * FROM (SELECT substr(CAST(tags AS TEXT), 1, 65536) FROM {read_table}
               ORDER BY ordering DESC LIMIT :rows)
