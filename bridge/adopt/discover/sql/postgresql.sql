-- name: begin
SET TRANSACTION READ ONLY;
SET LOCAL statement_timeout = '{seconds}s'

-- name: columns
SELECT n.nspname, c.relname, a.attname,
       CASE WHEN t.typtype = 'e' THEN 'enum' ELSE format_type(t.oid, NULL) END, NOT a.attnotnull,
       a.attidentity <> '' OR coalesce(pg_get_expr(d.adbin, d.adrelid) ~ '^nextval', false),
       coalesce(pg_get_expr(d.adbin, d.adrelid) !~ '^NULL', false),
       CASE WHEN t.typtype = 'e' THEN 'enum'
            WHEN own.typtype = 'd' THEN format_type(t.oid, own.typtypmod)
            ELSE format_type(t.oid, a.atttypmod) END,
       a.atthasdef
FROM pg_catalog.pg_class c
JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped
JOIN pg_catalog.pg_type own ON own.oid = a.atttypid
JOIN pg_catalog.pg_type t ON t.oid = coalesce(nullif(own.typbasetype, 0), own.oid)
LEFT JOIN pg_catalog.pg_attrdef d ON d.adrelid = c.oid AND d.adnum = a.attnum
WHERE c.relkind IN ('r', 'p') AND {wanted}
ORDER BY 1, 2, a.attnum

-- name: readable
-- Generated columns are not in the WAL.
NOT c.relispartition AND a.attgenerated = '' AND n.nspname !~ '^(pg_|information_schema$)'

-- name: matching
n.nspname ILIKE :schema AND c.relname ILIKE :table

-- name: unique_keys
SELECT n.nspname, c.relname, i.indexrelid::text, a.attname
FROM pg_catalog.pg_index i
JOIN pg_catalog.pg_class c ON c.oid = i.indrelid
JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
JOIN pg_catalog.pg_attribute a
  ON a.attrelid = c.oid AND a.attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1])
WHERE i.indisunique AND i.indpred IS NULL AND i.indexprs IS NULL
ORDER BY NOT i.indisprimary, 3

-- name: partition_keys
-- Each column of a partition key, also inside an expression, depends on its own table.
SELECT DISTINCT n.nspname, c.relname, a.attname
FROM pg_catalog.pg_partitioned_table p
JOIN pg_catalog.pg_depend d
  ON d.classid = 'pg_catalog.pg_class'::regclass AND d.objid = p.partrelid
  AND d.refobjid = p.partrelid AND d.deptype = 'i'
JOIN pg_catalog.pg_attribute a ON a.attrelid = p.partrelid AND a.attnum = d.objsubid
JOIN pg_catalog.pg_class c ON c.oid = pg_partition_root(p.partrelid)
JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
ORDER BY 3

-- name: text
left({column}::text, {limit})

-- name: array
to_json({column})::text

-- name: bytes
substr({column}, 1, {limit})

-- name: local_clock
SELECT zone, to_char(now(), 'TZH:TZM'), column_default ~* '^(now|[a-z_]+timestamp)[()0-9]*$'
FROM set_config('TimeZone', NULL, true) AS zone, information_schema.columns
WHERE (table_schema, table_name, column_name) = (:schema, :table, :column) AND udt_name !~ 'tz$'

-- name: obstacles
SELECT blocks, is_grant, remedy
FROM pg_catalog.pg_class c
JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
JOIN pg_catalog.pg_roles r ON r.rolname = current_user,
LATERAL (SELECT quote_ident(r.rolname), quote_ident(n.nspname) || '.' || quote_ident(c.relname),
                ARRAY(SELECT rolname::text FROM pg_catalog.pg_roles WHERE pg_has_role(oid, 'USAGE'))
        ) AS q (me, relation, roles),
LATERAL (VALUES
  ('all', false, pg_is_in_recovery(), 'connect to the primary: this server is a standby'),
  ('all', true, NOT has_schema_privilege(n.oid, 'USAGE'),
   'GRANT USAGE ON SCHEMA ' || quote_ident(n.nspname) || ' TO ' || me || ';'),
  ('all', true, NOT has_database_privilege(current_database(), 'CREATE'),
   'GRANT CREATE ON DATABASE ' || quote_ident(current_database()) || ' TO ' || me || ';'),
  ('all', true, NOT pg_has_role(c.relowner, 'USAGE'),
   (SELECT CASE WHEN rolsuper THEN 'ALTER TABLE ' || relation || ' OWNER'
                ELSE 'GRANT ' || quote_ident(rolname) END || ' TO ' || me || ';'
    FROM pg_catalog.pg_roles WHERE oid = c.relowner)),
  ('all', true, c.relforcerowsecurity AND row_security_active(c.oid),
   'ALTER ROLE ' || me || ' BYPASSRLS;'),
  ('log', false, current_setting('wal_level') <> 'logical',
   CASE WHEN current_setting('rds.logical_replication', true) IS NOT NULL
        THEN 'set rds.logical_replication = 1 in the parameter group, and restart the server'
        WHEN current_setting('cloudsql.logical_decoding', true) IS NOT NULL
        THEN 'set the flag cloudsql.logical_decoding = on'
        WHEN current_setting('alloydb.logical_decoding', true) IS NOT NULL
        THEN 'set the flag alloydb.logical_decoding = on'
        WHEN current_setting('neon.timeline_id', true) IS NOT NULL
        THEN 'enable logical replication in the settings of the Neon project'
        ELSE 'set wal_level = logical, and restart the server' END),
  ('log', false, current_setting('max_replication_slots')::int
                 < 2 + (SELECT count(*) FROM pg_catalog.pg_replication_slots),
   'raise max_replication_slots, and max_wal_senders with it'),
  ('log', false, c.relpersistence <> 'p', 'make the table LOGGED'),
  ('log', false, pg_backend_pid() <> :announced_pid, 'connect to the server, not to a pooler'),
  ('log', true, NOT (r.rolreplication OR r.rolsuper OR 'rds_replication' = ANY (roles)),
   CASE WHEN to_regrole('rds_replication') IS NULL THEN 'ALTER ROLE ' || me || ' REPLICATION;'
        ELSE 'GRANT rds_replication TO ' || me || ';' END),
  -- A read-only transaction cannot try to create the publication; `bridge init` does.
  ('pattern', false,
   NOT (r.rolsuper OR roles && ARRAY['rds_superuser', 'cloudsqlsuperuser', 'alloydbsuperuser',
                                     'azure_pg_admin', 'neon_superuser',
                                     current_setting('supautils.privileged_role', true)]),
   'connect as a superuser, or as the provider''s administrator')
) AS checks (blocks, is_grant, applies, remedy)
WHERE n.nspname = :schema AND c.relname = :table AND applies

-- name: create_temporary_slot
-- A frozen process must not retain WAL, so an idle session ends. That setting needs PostgreSQL 14.
SELECT pg_catalog.pg_create_logical_replication_slot(:slot, 'test_decoding', temporary => true),
       (SELECT set_config(name, '5min', false) FROM pg_catalog.pg_settings
        WHERE name = 'idle_session_timeout')

-- name: inserts
-- The columns of each insert into the table or a partition, and NULL for any other change.
WITH whole (oid) AS (SELECT (quote_ident(:schema) || '.' || quote_ident(:table))::regclass),
     beginnings (beginning) AS MATERIALIZED (
       SELECT 'table ' || quote_ident(nspname) || '.' || quote_ident(relname) || ': INSERT: '
       FROM whole, pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
       WHERE c.oid = whole.oid OR c.oid IN (SELECT relid FROM pg_partition_tree(whole.oid)))
SELECT (SELECT substr(data, length(beginning) + 1) FROM beginnings WHERE starts_with(data, beginning))
FROM pg_catalog.pg_logical_slot_get_changes(:slot, NULL, :changes, 'skip-empty-xacts', '1')

-- name: array_as_json
SELECT to_json(CAST(:array AS text[]))::text
