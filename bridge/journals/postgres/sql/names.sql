-- Keys, names and versions that show a rename, also one that was undone. The xmin of a schema or of
-- a table's row type changes only with its name, its owner or its privileges.

-- name: of_tables
-- Keyed by name, so that a check during a swap does not forget the earlier version. If the reader
-- {reports_renames} itself, only a new owner or privilege is left, which would hide one from it.
SELECT system_identifier || ' ' || name, name, version
FROM pg_catalog.pg_control_system(), (
  SELECT 'schema ' || {schema}, concat((
    SELECT concat_ws(':', oid, xmin) FROM pg_catalog.pg_namespace WHERE nspname = {schema}))
  UNION ALL
  SELECT 'table ' || wanted, concat((
    SELECT CASE WHEN {reports_renames} THEN concat_ws(':', t.typowner, t.typacl)
                ELSE concat_ws(':', t.oid, t.xmin) END
    FROM pg_catalog.pg_type AS t JOIN pg_catalog.pg_namespace AS n ON n.oid = typnamespace
    WHERE nspname = {schema} AND typname = wanted))
  FROM unnest({tables}::name[]) AS wanted) AS found (name, version)

-- name: of_pattern
SELECT system_identifier || ' ' || n.oid, 'schema ' || nspname, n.xmin::text
FROM pg_catalog.pg_control_system(), pg_catalog.pg_namespace AS n
WHERE n.oid IN (SELECT relnamespace FROM pg_catalog.pg_class
                WHERE relname LIKE {table} AND relkind IN ('r', 'p') AND relpersistence <> 't')
