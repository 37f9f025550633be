-- name: columns
-- Debezium matches table names in any case.
SELECT n.nspname, c.relname, a.attname,
       CASE WHEN t.typtype = 'e' THEN 'enum'
            WHEN own.typtype = 'd' THEN format_type(t.oid, own.typtypmod)
            ELSE format_type(t.oid, a.atttypmod) END,
       a.attnotnull, a.atthasdef
FROM pg_catalog.pg_class c
JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped
JOIN pg_catalog.pg_type own ON own.oid = a.atttypid
JOIN pg_catalog.pg_type t ON t.oid = coalesce(nullif(own.typbasetype, 0), own.oid)
WHERE c.relkind IN ('r', 'p') AND n.nspname ILIKE :schema AND c.relname ILIKE :table
ORDER BY 1, 2
