-- Statements that keep the writers of logical decoding messages out of a database.
--
-- Each sealed journal has an empty schema as its marker. The markers of a database all have the same
-- comment: JSON with the `grants` of CONNECT from before the first seal, and the role that has `kept`
-- it. A marker counts only if its owner could have changed those grants itself.

-- name: markers
(SELECT nspname::text, obj_description(n.oid, 'pg_namespace')::jsonb AS earlier
 FROM pg_catalog.pg_namespace AS n, pg_catalog.pg_database
 WHERE starts_with(nspname::text, 'bridge_sealed_') AND datname = current_database()
   AND pg_has_role(nspowner, datdba, 'USAGE'))

-- name: grants
(SELECT CASE grantee WHEN 0 THEN 'public' ELSE pg_get_userbyid(grantee)::text END AS role,
        bool_or(is_grantable) AS is_grantable
 FROM pg_catalog.pg_database, aclexplode(coalesce(datacl, acldefault('d', datdba)))
 WHERE datname = current_database() AND privilege_type = 'CONNECT'
 GROUP BY grantee)

-- name: owner
SELECT datname::text, pg_get_userbyid(datdba)::text, pg_has_role(datdba, 'USAGE')
FROM pg_catalog.pg_database WHERE datname = current_database()

-- name: is_marked
SELECT FROM {markers} AS marker WHERE nspname = {seal}

-- name: lock_out
DO $bridge$
DECLARE
  earlier jsonb := (SELECT marker.earlier FROM {markers} AS marker LIMIT 1);
  role text;
BEGIN
  IF earlier IS NULL THEN
    SELECT jsonb_build_object('kept', session_user,
                              'grants', jsonb_object_agg(one.role, one.is_grantable))
    INTO earlier FROM {grants} AS one;
  END IF;
  EXECUTE format('CREATE SCHEMA IF NOT EXISTS %I', {seal});
  EXECUTE format('COMMENT ON SCHEMA %I IS %L', {seal}, jsonb_strip_nulls(earlier));
  FOR role IN SELECT one.role FROM {grants} AS one LOOP
    EXECUTE format('REVOKE CONNECT ON DATABASE %I FROM %I CASCADE', current_database(), role);
  END LOOP;
  EXECUTE format('GRANT CONNECT ON DATABASE %I TO %I', current_database(), earlier ->> 'kept');
END
$bridge$

-- name: let_in
-- The last marker restores the grants, except to roles that were dropped meanwhile.
DO $bridge$
DECLARE
  earlier jsonb := (SELECT marker.earlier FROM {markers} AS marker WHERE nspname = {seal});
  role text;
  is_grantable boolean;
BEGIN
  IF earlier IS NULL THEN
    RETURN;
  END IF;
  EXECUTE format('DROP SCHEMA %I', {seal});
  IF EXISTS (SELECT FROM {markers} AS marker) THEN
    RETURN;
  END IF;
  FOR role IN SELECT rolname FROM pg_catalog.pg_roles WHERE rolname = earlier ->> 'kept' LOOP
    EXECUTE format('REVOKE CONNECT ON DATABASE %I FROM %I', current_database(), role);
  END LOOP;
  FOR role, is_grantable IN
    SELECT key, value::boolean FROM jsonb_each(earlier -> 'grants')
    WHERE key = 'public' OR key IN (SELECT rolname FROM pg_catalog.pg_roles)
  LOOP
    EXECUTE format('GRANT CONNECT ON DATABASE %I TO %I %s', current_database(), role,
                   CASE WHEN is_grantable THEN 'WITH GRANT OPTION' END);
  END LOOP;
END
$bridge$

-- name: admitted
SELECT rolname::text FROM pg_catalog.pg_roles
WHERE rolcanlogin AND has_database_privilege(oid, current_database(), 'CONNECT')
ORDER BY 1

-- name: logging_in
-- A session holds this lock from before its CONNECT is checked until pg_stat_activity lists it.
SELECT 'process ' || pid || ' (logging in)'
FROM pg_catalog.pg_locks JOIN pg_catalog.pg_database AS d ON d.oid = objid
WHERE locktype = 'object' AND classid = 'pg_catalog.pg_database'::regclass
  AND datname = current_database() AND pid <> pg_backend_pid()

-- name: sessions
-- A pooler may hand a session of bridge's to another client of its role. Of the roles that may still
-- connect only this one counts: nobody can stop a provider's sessions, or an extension's workers.
SELECT format('process %s (role %s, application %L)', pid, usename, application_name)
FROM pg_catalog.pg_stat_activity
WHERE datname = current_database() AND usesysid IS NOT NULL AND pid <> pg_backend_pid()
  AND CASE WHEN usename = session_user
           THEN backend_type = 'client backend' AND NOT starts_with(application_name, 'bridge ')
           ELSE usename::text <> ALL ({admitted}::text[])
                AND ({is_pooled} OR NOT starts_with(application_name, 'bridge ')) END
UNION ALL
SELECT format('prepared transaction %L', gid)
FROM pg_catalog.pg_prepared_xacts WHERE database = current_database()
