-- What the insert trigger needs in order to run. Any role can query it. The driver binds the parameters.

-- name: lacking
-- The privileges that the function's owner lacks on the relations, and the statements that grant them.
WITH definer AS (
  SELECT r.oid, r.rolname, r.rolsuper OR r.rolbypassrls AS sees_all
  FROM pg_catalog.pg_proc AS p JOIN pg_catalog.pg_namespace AS n ON n.oid = pronamespace
  JOIN pg_catalog.pg_roles AS r ON r.oid = proowner
  WHERE nspname = %(home)s AND proname = %(function)s
)
SELECT DISTINCT rolname::text, lacks, coalesce(remedy, 'GRANT ' || lacks || ' TO ' || quote_ident(rolname))
FROM definer, unnest(%(schemas)s::name[], %(names)s::name[], %(privileges)s::text[])
  AS needed (schema, name, privilege)
JOIN pg_catalog.pg_namespace AS n ON nspname = needed.schema
JOIN pg_catalog.pg_class AS c ON relnamespace = n.oid AND relname = needed.name,
LATERAL (SELECT quote_ident(nspname) || '.' || quote_ident(relname)) AS named (relation),
LATERAL (VALUES
  ('USAGE ON SCHEMA ' || quote_ident(nspname), NULL,
   has_schema_privilege(definer.oid, n.oid, 'USAGE')),
  (privilege || ' ON ' || relation, NULL,
   CASE relkind WHEN 'S' THEN has_sequence_privilege(definer.oid, c.oid, 'USAGE, UPDATE')
                ELSE has_table_privilege(definer.oid, c.oid, privilege) END),
  ('BYPASSRLS for ' || relation, 'give the role BYPASSRLS, or disable row level security there',
   sees_all OR NOT relrowsecurity
   OR (NOT relforcerowsecurity AND pg_has_role(definer.oid, relowner, 'USAGE')))
) AS checked (lacks, remedy, granted)
WHERE NOT granted ORDER BY 2

-- name: additions
SELECT 'constraint ' || conname FROM pg_catalog.pg_constraint
WHERE conrelid = %(oid)s AND contype IN ('c', 'f', 'x')
UNION ALL
SELECT 'trigger ' || tgname FROM pg_catalog.pg_trigger
WHERE tgrelid = %(oid)s AND NOT tgisinternal AND tgname <> %(ours)s
UNION ALL
SELECT 'rule ' || rulename FROM pg_catalog.pg_rewrite WHERE ev_class = %(oid)s
UNION ALL
SELECT 'unique index ' || relname FROM pg_catalog.pg_index JOIN pg_catalog.pg_class ON oid = indexrelid
WHERE indrelid = %(oid)s AND indisunique
  AND relname NOT IN ('bridge_outbox_identity', 'bridge_outbox_key')
