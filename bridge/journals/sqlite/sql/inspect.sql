-- Queries that inspect the application's table.

-- name: cut_entity
-- Samples entities for one whose first events were deleted. One index lookup per entity.
WITH RECURSIVE heads (pid) AS (
  SELECT min(persistence_id) FROM {journal}
  UNION ALL
  SELECT (SELECT min(persistence_id) FROM {journal} WHERE persistence_id > pid)
  FROM heads WHERE pid IS NOT NULL LIMIT :limit
)
SELECT pid, first_nr
FROM (SELECT pid, (SELECT min(sequence_nr) FROM {journal} WHERE persistence_id = pid) AS first_nr
      FROM heads)
WHERE first_nr > 1 AND typeof(first_nr) = 'integer' LIMIT 1

-- name: merging_collation
SELECT parts.coll FROM pragma_index_list(:table) AS keys, pragma_index_xinfo(keys.name) AS parts
WHERE keys."unique" AND parts.name IN (SELECT value FROM json_each(:ids))
  AND upper(parts.coll) <> 'BINARY' LIMIT 1

-- name: unique_keys
-- A rowid that is the primary key has no index.
SELECT json_group_array(parts.name)
FROM pragma_index_list(:table) AS keys, pragma_index_info(keys.name) AS parts
WHERE keys."unique" AND NOT keys.partial GROUP BY keys.name
UNION ALL
SELECT json_group_array(name) FROM pragma_table_info(:table) WHERE pk GROUP BY pk > 0

-- name: compile_insert
EXPLAIN INSERT INTO {journal_table} DEFAULT VALUES

-- name: unfilled_column
SELECT name FROM pragma_table_info('bridge_outbox')
WHERE "notnull" AND dflt_value IS NULL AND name NOT IN ('ordering', 'persistence_id', 'sequence_nr')
