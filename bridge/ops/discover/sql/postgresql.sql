-- name: begin
SET TRANSACTION READ ONLY;
SET LOCAL statement_timeout = '{seconds}s';
SET LOCAL TimeZone = 'UTC';
SET LOCAL DateStyle = 'ISO'

-- name: columns
-- Generated columns are not in the WAL.
SELECT n.nspname, c.relname, a.attname,
       CASE WHEN t.typtype = 'e' THEN 'enum' ELSE format_type(t.oid, NULL) END, NOT a.attnotnull,
       a.attidentity <> '' OR coalesce(pg_get_expr(d.adbin, d.adrelid) ~ '^nextval', false)
FROM pg_catalog.pg_class c
JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped
JOIN pg_catalog.pg_type own ON own.oid = a.atttypid
JOIN pg_catalog.pg_type t ON t.oid = coalesce(nullif(own.typbasetype, 0), own.oid)
LEFT JOIN pg_catalog.pg_attrdef d ON d.adrelid = c.oid AND d.adnum = a.attnum
WHERE c.relkind IN ('r', 'p') AND NOT c.relispartition AND a.attgenerated = ''
  AND n.nspname !~ '^(pg_|information_schema$)'
ORDER BY 1, 2, a.attnum

-- name: unique_keys
SELECT n.nspname, c.relname, i.indexrelid::text, a.attname
FROM pg_catalog.pg_index i
JOIN pg_catalog.pg_class c ON c.oid = i.indrelid
JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
JOIN pg_catalog.pg_attribute a
  ON a.attrelid = c.oid AND a.attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1])
WHERE i.indisunique AND i.indpred IS NULL AND i.indexprs IS NULL
ORDER BY NOT i.indisprimary, 3

-- name: text
left({column}::text, {limit})

-- name: array
to_json({column})::text

-- name: bytes
substr({column}, 1, {limit})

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
   'set wal_level = logical, and restart the server'),
  ('log', false, current_setting('max_replication_slots')::int
                 < 2 + (SELECT count(*) FROM pg_catalog.pg_replication_slots),
   'raise max_replication_slots, and max_wal_senders with it'),
  ('log', false, c.relpersistence <> 'p', 'make the table LOGGED'),
  ('log', false, pg_backend_pid() <> :announced_pid, 'connect to the server, not to a pooler'),
  ('log', true, NOT (r.rolreplication OR r.rolsuper OR 'rds_replication' = ANY (roles)),
   CASE WHEN to_regrole('rds_replication') IS NULL THEN 'ALTER ROLE ' || me || ' REPLICATION;'
        ELSE 'GRANT rds_replication TO ' || me || ';' END),
  ('pattern', false,
   NOT (r.rolsuper OR roles && ARRAY['rds_superuser', 'cloudsqlsuperuser', 'azure_pg_admin']),
   'connect as a superuser')
) AS checks (blocks, is_grant, applies, remedy)
WHERE n.nspname = :schema AND c.relname = :table AND applies
