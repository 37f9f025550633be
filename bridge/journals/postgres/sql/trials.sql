-- Statements that try what a relay needs, and change nothing. One that is named after a function
-- tries that function. With `WHERE (SELECT false)` the server checks EXECUTE, but makes no call.

-- name: view
SELECT FROM pg_catalog.{view} LIMIT 1

-- name: pg_advisory_xact_lock
SELECT pg_advisory_xact_lock(hashtextextended('', 0)) WHERE (SELECT false)

-- name: pg_backend_pid
SELECT pg_backend_pid()

-- name: pg_column_size
SELECT pg_column_size(1)

-- name: pg_control_system
SELECT system_identifier FROM pg_control_system()

-- name: pg_copy_logical_replication_slot
SELECT pg_copy_logical_replication_slot('', '', true) WHERE (SELECT false)

-- name: pg_current_snapshot
SELECT pg_current_snapshot()

-- name: pg_current_xact_id
SELECT pg_current_xact_id() WHERE (SELECT false)

-- name: pg_get_expr
SELECT pg_get_expr(adbin, adrelid) FROM pg_catalog.pg_attrdef LIMIT 0

-- name: pg_get_partition_constraintdef
SELECT pg_get_partition_constraintdef('pg_catalog.pg_class'::regclass)

-- name: pg_get_userbyid
SELECT pg_get_userbyid(10)

-- name: pg_has_role
SELECT pg_has_role(current_user, 'USAGE')

-- name: pg_is_in_recovery
SELECT pg_is_in_recovery()

-- name: pg_partition_ancestors
SELECT relid FROM pg_partition_ancestors('pg_catalog.pg_class')

-- name: pg_partition_tree
SELECT relid FROM pg_partition_tree('pg_catalog.pg_class')

-- name: pg_postmaster_start_time
SELECT pg_postmaster_start_time()

-- name: pg_replication_slot_advance
SELECT pg_replication_slot_advance('', '0/1') WHERE (SELECT false)

-- name: pg_sequence_last_value
SELECT pg_sequence_last_value('pg_catalog.pg_class') WHERE (SELECT false)

-- name: pg_size_bytes
SELECT pg_size_bytes(current_setting('max_slot_wal_keep_size'))

-- name: pg_snapshot_xip
SELECT pg_snapshot_xip('1:1:')

-- name: pg_snapshot_xmax
SELECT pg_snapshot_xmax('1:1:')

-- name: pg_snapshot_xmin
SELECT pg_snapshot_xmin('1:1:')

-- name: pg_terminate_backend
SELECT pg_terminate_backend(0) WHERE (SELECT false)

-- name: pg_total_relation_size
SELECT pg_total_relation_size('pg_catalog.pg_class')

-- name: pg_typeof
SELECT pg_typeof(1)

-- name: pg_visible_in_snapshot
SELECT pg_visible_in_snapshot('1', '1:1:')

-- name: is_granted
-- Whether a role, and the current one, may use a function or a view of pg_catalog.
SELECT coalesce(bool_or(has_function_privilege(%(role)s::name, oid, 'EXECUTE')),
                has_table_privilege(%(role)s::name, to_regclass('pg_catalog.' || %(name)s), 'SELECT'),
                false),
       coalesce(bool_or(has_function_privilege(oid, 'EXECUTE')),
                has_table_privilege(to_regclass('pg_catalog.' || %(name)s), 'SELECT'), true)
FROM pg_catalog.pg_proc WHERE proname = %(name)s::text AND pronamespace = 'pg_catalog'::regnamespace

-- name: role
SELECT rolcanlogin, rolreplication OR rolsuper,
       has_database_privilege(oid, current_database(), 'CONNECT')
FROM pg_catalog.pg_roles WHERE rolname = %s

-- name: become
SET LOCAL ROLE {role}

-- name: has_replication
SELECT rolreplication OR rolsuper FROM pg_catalog.pg_roles WHERE rolname = current_user

-- name: use_slot
-- No slot can have this name.
SELECT pg_replication_slot_advance('bridge privilege check', '0/1')

-- name: hides_rows
SELECT row_security_active(%s::oid)

-- name: would_hide_rows
-- The same for a role that the current one cannot become.
SELECT relrowsecurity AND NOT (rolbypassrls OR rolsuper)
       AND (relforcerowsecurity OR NOT pg_has_role(r.oid, relowner, 'USAGE'))
FROM pg_catalog.pg_class AS c, pg_catalog.pg_roles AS r WHERE c.oid = %s::oid AND rolname = %s

-- name: connection_limit
SELECT rolconnlimit FROM pg_catalog.pg_roles WHERE rolname = %s AND rolconnlimit >= 0 AND NOT rolsuper

-- name: may_create_temporary
SELECT has_database_privilege(current_database(), 'TEMPORARY')

-- name: sees_standbys
SELECT pg_has_role('pg_read_all_stats', 'USAGE')

-- name: publish_all
-- Run it in a transaction that is rolled back. It locks no table.
CREATE PUBLICATION "bridge privilege check" FOR ALL TABLES WITH (publish = 'insert')

-- name: wal_settings
SELECT current_setting('wal_level'),
       pg_size_bytes(nullif(current_setting('max_slot_wal_keep_size'), '-1')),
       current_setting('max_replication_slots')::int
         - (SELECT count(*) FROM pg_catalog.pg_replication_slots),
       nullif(current_setting('idle_replication_slot_timeout', true), '0'),
       current_setting('max_replication_slots')::int,
       current_setting('max_wal_senders')::int
