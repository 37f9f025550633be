-- Uninstall statements. Each one tolerates that its object is already gone.

-- name: lock_for_removal
DO $bridge$
BEGIN
  IF to_regclass({journal_name}) IS NOT NULL THEN
    LOCK TABLE {journal} IN ACCESS EXCLUSIVE MODE;
  END IF;
END
$bridge$

-- name: keep_events
DO $bridge$
BEGIN
  IF to_regclass({journal_name}) IS NOT NULL THEN
    IF EXISTS (SELECT FROM {journal}) THEN
      RAISE EXCEPTION 'bridge_events holds rows' USING ERRCODE = 'BRG01';
    END IF;
  END IF;
END
$bridge$

-- name: drop_trigger
DROP TRIGGER IF EXISTS {trigger} ON {journal}

-- CASCADE: a table that was swapped out has kept its trigger.
-- name: drop_function
DROP FUNCTION IF EXISTS {function}() CASCADE

-- Also drops the index.
-- name: drop_columns
ALTER TABLE IF EXISTS {journal}
  DROP COLUMN IF EXISTS bridge_txid,
  DROP COLUMN IF EXISTS bridge_ordering

-- name: drop_table
DROP TABLE IF EXISTS {read_table}

-- name: drop_purged
DROP TABLE IF EXISTS {purged}

-- name: drop_sequence
DROP SEQUENCE IF EXISTS {sequence}

-- name: drop_lastval
DROP SEQUENCE IF EXISTS {lastval}

-- name: forget
DO $bridge$
BEGIN
  IF to_regclass({state_name}) IS NOT NULL THEN
    LOCK TABLE {state} IN ACCESS EXCLUSIVE MODE;
    DELETE FROM {state}
    WHERE (app = '' AND journal = {table_text}) OR (app = {app} AND journal = {journal_text})
      OR ({with_outbox} AND (key = 'outbox' OR (app, journal) = ('', 'bridge_outbox')));
    IF NOT EXISTS (SELECT FROM {state}) THEN
      DROP TABLE {state};
      DROP FUNCTION IF EXISTS {home}.bridge_json_member, {home}.bridge_text_time;
    END IF;
  END IF;
END
$bridge$

-- Only the journal needs this: privileges on dropped objects are dropped with them.
-- name: revoke_read
REVOKE SELECT ON TABLE {relation} FROM {role}

-- name: revoke_clean_up
REVOKE DELETE ON TABLE {relation} FROM {role}

-- name: revoke_marking
REVOKE UPDATE ({column}) ON TABLE {relation} FROM {role}

-- The role may still read another journal in the schema.
-- name: revoke_schema
DO $bridge$
BEGIN
  IF to_regnamespace({schema_name}) IS NOT NULL AND NOT EXISTS (
    SELECT FROM pg_class, aclexplode(relacl) AS granted
    WHERE relnamespace = to_regnamespace({schema_name}) AND grantee = to_regrole({role_name})
  ) THEN
    REVOKE USAGE ON SCHEMA {schema} FROM {role};
  END IF;
END
$bridge$

-- A schema stays if `bridge init` did not create it, or another reader of the table still uses it.
-- name: drop_schema
DO $bridge$
BEGIN
  IF obj_description(to_regnamespace({home_name}), 'pg_namespace') = {created} THEN
    DROP SCHEMA {home};
  END IF;
EXCEPTION WHEN dependent_objects_still_exist THEN
  NULL;
END
$bridge$
