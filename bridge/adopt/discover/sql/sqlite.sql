-- name: begin
PRAGMA query_only = ON

-- name: columns
SELECT '', t.name, c.name, c.type, NOT (c."notnull" OR c.pk),
       upper(c.type) = 'INTEGER' AND c.pk = 1
         AND NOT EXISTS (SELECT 1 FROM pragma_table_info(t.name) WHERE pk > 1),
       c.dflt_value IS NOT NULL, c.type, c.dflt_value IS NOT NULL
FROM sqlite_master t, pragma_table_info(t.name) c
WHERE t.type = 'table' AND {wanted}
ORDER BY t.name, c.cid

-- name: readable
t.sql NOT LIKE 'CREATE VIRTUAL%'

-- name: unique_keys
SELECT '', t.name, i.name, c.name
FROM sqlite_master t, pragma_index_list(t.name) i, pragma_index_info(i.name) c
WHERE t.type = 'table' AND i."unique" AND NOT i.partial

-- name: local_clock
SELECT '', '+00:00', false

-- name: text
substr(CAST({column} AS TEXT), 1, {limit})

-- name: bytes
substr(CAST({column} AS BLOB), 1, {limit})
