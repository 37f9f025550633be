-- Installation statements. psycopg.sql quotes the names in braces. Every statement is idempotent.

-- name: begin
BEGIN

-- name: commit
COMMIT

-- While the installer waits for a lock, later writers queue behind it. This bounds the wait.
-- name: lock_timeout
SET LOCAL lock_timeout = '100ms'

-- name: search_path
SET LOCAL search_path = pg_catalog, pg_temp

-- Concurrent installations would conflict in the catalog.
-- name: one_installer
SELECT pg_advisory_xact_lock(hashtextextended('bridge install', 0))

-- lock_timeout applies to each partition separately; this limits the whole statement.
-- name: wait_for_lock_briefly
SET LOCAL statement_timeout = '100ms'

-- name: wait_for_statement
SET LOCAL statement_timeout = 0

-- The journal is locked now. Fail fast rather than block its writers while waiting for another
-- lock.
-- name: hold_lock_briefly
SET LOCAL lock_timeout = '20ms'

-- name: lock_for_trigger
LOCK TABLE {journal} IN SHARE ROW EXCLUSIVE MODE

-- name: lock_for_columns
LOCK TABLE {journal} IN ACCESS EXCLUSIVE MODE

-- CREATE SCHEMA IF NOT EXISTS needs CREATE on the database even if the schema exists.
-- name: create_schema
DO $bridge$
BEGIN
  IF to_regnamespace({home_name}) IS NULL THEN
    CREATE SCHEMA {home};
    COMMENT ON SCHEMA {home} IS {created};
  END IF;
END
$bridge$

-- name: create_state
CREATE TABLE IF NOT EXISTS {state} (
  app text NOT NULL,
  journal text NOT NULL,
  key text NOT NULL,
  value text NOT NULL,
  PRIMARY KEY (app, journal, key)
)

-- name: create_sequence
CREATE SEQUENCE IF NOT EXISTS {sequence} AS bigint CACHE 1

-- Keeps the application's lastval() through the trigger. That function needs a privilege on it.
-- name: create_lastval
CREATE SEQUENCE IF NOT EXISTS {lastval} AS bigint MINVALUE -9223372036854775808 START 0 CYCLE

-- name: grant_lastval
GRANT SELECT ON SEQUENCE {lastval} TO PUBLIC

-- txid and ordering come last and in this order: defaults are evaluated in column order, and both
-- must be taken after everything that the row depends on.
-- name: create_events
CREATE TABLE IF NOT EXISTS {read_table} (
  persistence_id text NOT NULL,
  sequence_nr bigint NOT NULL CHECK (sequence_nr > 0),
  event_type text NOT NULL,
  content_type text NOT NULL DEFAULT 'application/json',
  payload bytea NOT NULL,
  tags text[] NOT NULL DEFAULT '{{}}'
    CHECK (array_position(tags, NULL) IS NULL AND coalesce(array_ndims(tags), 1) = 1),
  metadata jsonb NOT NULL DEFAULT '{{}}'
    CHECK (jsonb_typeof(metadata) = 'object'
           AND NOT jsonb_path_exists(metadata, '$.* ? (@.type() <> "string")')),
  timestamp_ms bigint NOT NULL,
  txid xid8 NOT NULL DEFAULT pg_current_xact_id(),
  ordering bigint NOT NULL DEFAULT nextval({sequence_name}::regclass),
  PRIMARY KEY (persistence_id, sequence_nr)
)

-- CREATE TABLE AS copies the journal's types and collations.
-- name: create_outbox
CREATE TABLE IF NOT EXISTS {read_table} AS
SELECT persistence_id, sequence_nr, payload, tags, "timestamp", event_type, metadata,
       NULL::xid8 AS txid, NULL::bigint AS ordering
FROM {source} AS source
WITH NO DATA

-- A sequence that was recreated, or copied without its value, must not repeat a number.
-- name: resume_sequence
DO $bridge$
BEGIN
  IF NOT (SELECT is_called FROM {sequence}) THEN
    PERFORM setval({sequence_name}::regclass, highest)
    FROM greatest((SELECT max(ordering) FROM {read_table}),
                  (SELECT max(last_nr) FROM {purged} WHERE {assigns_numbers})) AS highest
    WHERE highest > 0;
  END IF;
END
$bridge$

-- Adds what CREATE TABLE AS cannot. ALTER TABLE takes ACCESS EXCLUSIVE even if it changes nothing,
-- hence the conditions.
-- name: prepare_outbox
DO $bridge$
BEGIN
  IF NOT EXISTS (SELECT FROM pg_attribute
                 WHERE attrelid = {read_table_name}::regclass AND attname = 'event_key') THEN
    ALTER TABLE {read_table}
      ADD event_key bytea, ADD binary_payload bytea,
      ALTER persistence_id SET NOT NULL, ALTER sequence_nr SET NOT NULL,
      ALTER txid SET NOT NULL, ALTER ordering SET NOT NULL;
  END IF;
  IF (SELECT atttypid <> {payload_type_name}::regtype FROM pg_attribute
      WHERE attrelid = {read_table_name}::regclass AND attname = 'payload') THEN
    ALTER TABLE {read_table} ALTER payload TYPE {payload_type} USING {converted};
  END IF;
END
$bridge$

-- name: prepare_purged
DO $bridge$
BEGIN
  IF NOT EXISTS (SELECT FROM pg_attribute
                 WHERE attrelid = {purged_name}::regclass AND attname = 'purged_key') THEN
    ALTER TABLE {purged}
      ADD purged_key bytea,
      ALTER persistence_id SET NOT NULL, ALTER first_nr SET NOT NULL, ALTER last_nr SET NOT NULL;
  END IF;
END
$bridge$

-- Ids that differ in case must stay distinct. Also, a table without a replica identity rejects
-- UPDATE and DELETE under a publication FOR ALL TABLES.
-- name: exact_identity
DO $bridge$
BEGIN
  IF EXISTS (SELECT FROM pg_attribute JOIN pg_collation AS c ON c.oid = attcollation
             WHERE attrelid = {relation_name}::regclass AND attname = 'persistence_id'
               AND NOT collisdeterministic) THEN
    ALTER TABLE {relation} ALTER persistence_id TYPE text COLLATE "default";
  END IF;
  IF NOT EXISTS (SELECT FROM pg_index
                 WHERE indrelid = {relation_name}::regclass AND indisreplident) THEN
    ALTER TABLE {relation} REPLICA IDENTITY USING INDEX {index_name};
  END IF;
END
$bridge$

-- name: key_index
CREATE UNIQUE INDEX IF NOT EXISTS {index_name} ON {relation} ({column}) WHERE {column} IS NOT NULL

-- name: outbox_identity
CREATE UNIQUE INDEX IF NOT EXISTS {index_name} ON {read_table} (persistence_id, sequence_nr)

-- Ranges of sequence numbers whose outbox rows were purged. The fill factor lets a range grow by a
-- HOT update.
-- name: create_purged
CREATE TABLE IF NOT EXISTS {purged} WITH (fillfactor = 70) AS
SELECT persistence_id, sequence_nr AS first_nr, sequence_nr AS last_nr
FROM {source} AS source
WITH NO DATA

-- name: purged_identity
CREATE UNIQUE INDEX IF NOT EXISTS {index_name} ON {purged} (persistence_id, first_nr)

-- name: position_index
CREATE INDEX IF NOT EXISTS {index_name} ON {read_table} (txid, ordering)

-- If two rows shared an id, the relay could skip the second.
-- name: id_index
CREATE UNIQUE INDEX IF NOT EXISTS bridge_events_ordering ON {read_table} (ordering)

-- Added without defaults: a volatile default would rewrite the table.
-- name: add_columns
ALTER TABLE {journal}
  ADD COLUMN IF NOT EXISTS bridge_txid xid8,
  ADD COLUMN IF NOT EXISTS bridge_ordering bigint

-- Only CREATE TRIGGER needs EXECUTE; firing the trigger does not.
-- name: revoke_execute
REVOKE ALL ON FUNCTION {function}() FROM PUBLIC

-- CREATE OR REPLACE TRIGGER needs version 14, and DROP TRIGGER takes ACCESS EXCLUSIVE.
-- name: create_trigger
DO $bridge$
BEGIN
  IF NOT EXISTS (
    SELECT FROM pg_trigger WHERE tgrelid = {journal_name}::regclass AND tgname = {trigger_name}
      AND tgfoid = {function_name}::regprocedure AND tginitdeferred = {deferred}
      AND tgtype = {trigger_type} AND tgqual IS NULL
  ) THEN
    IF EXISTS (SELECT FROM pg_trigger
               WHERE tgrelid = {journal_name}::regclass AND tgname = {trigger_name}) THEN
      DROP TRIGGER {trigger} ON {journal};
    END IF;
    CREATE {kind} {trigger} {event} ON {journal} {deferral}
      FOR EACH ROW EXECUTE FUNCTION {function}();
  END IF;
END
$bridge$

-- Orders the copies by their commits. It is on the copy table, because a transaction cannot alter or
-- truncate a table for which it has deferred triggers. The copies of `bridge init` keep their numbers,
-- and so do the notes of repeated rows, whose keys are longer.
-- name: create_commit_trigger
DO $bridge$
BEGIN
  IF NOT EXISTS (SELECT FROM pg_trigger
                 WHERE tgrelid = {read_table_name}::regclass AND tgname = {trigger_name}) THEN
    CREATE CONSTRAINT TRIGGER {trigger} AFTER INSERT ON {read_table} DEFERRABLE INITIALLY DEFERRED
      FOR EACH ROW WHEN (pg_trigger_depth() > 0 AND coalesce(length(NEW.event_key), 0) <= 16)
      EXECUTE FUNCTION {function}();
  END IF;
  ALTER TABLE {read_table} ENABLE ALWAYS TRIGGER {trigger};
END
$bridge$

-- Otherwise session_replication_role = replica and logical replication bypass the trigger.
-- name: enable_always
ALTER TABLE {journal} ENABLE ALWAYS TRIGGER {trigger}

-- name: record
INSERT INTO {state} (app, journal, key, value) VALUES ('', {table_text}, 'install', {record})
ON CONFLICT DO NOTHING

-- Runs under the journal's lock, so every transaction that wrote without the trigger has ended.
-- name: record_snapshot
INSERT INTO {state} (app, journal, key, value)
VALUES ('', {table_text}, 'installed_snapshot', pg_current_snapshot()::text)
ON CONFLICT DO NOTHING

-- name: record_copied
-- Runs under the journal's lock, so every event with a higher number is committed later.
INSERT INTO {state} (app, journal, key, value)
SELECT '', {table_text}, 'copied_by_init',
       (SELECT coalesce(max(sequence_nr), 0)::text FROM {read_table})
WHERE NOT EXISTS (SELECT FROM {state} WHERE app = '' AND journal = {table_text} AND key = 'install')

-- name: columns_parent_index
CREATE INDEX IF NOT EXISTS {index_name} ON ONLY {relation} (bridge_txid, bridge_ordering)

-- name: columns_index
CREATE INDEX CONCURRENTLY IF NOT EXISTS {index_name} ON {relation} (bridge_txid, bridge_ordering)

-- name: drop_invalid_index
DROP INDEX CONCURRENTLY IF EXISTS {index}

-- name: attach_index
ALTER INDEX {parent_index} ATTACH PARTITION {index}

-- name: grant_schema
DO $bridge$
BEGIN
  IF NOT EXISTS (
    SELECT FROM pg_namespace, aclexplode(nspacl) AS granted
    WHERE oid = to_regnamespace({schema_name}) AND grantee = to_regrole({role_name})
      AND privilege_type = 'USAGE'
  ) THEN
    GRANT USAGE ON SCHEMA {schema} TO {role};
  END IF;
END
$bridge$

-- name: grant_read
GRANT SELECT ON TABLE {relation} TO {role}

-- name: grant_delete
GRANT DELETE ON TABLE {read_table} TO {role}

-- name: grant_clean_up
GRANT DELETE ON TABLE {journal} TO {role}

-- name: grant_marking
GRANT UPDATE ({column}) ON TABLE {journal} TO {role}

-- name: grant_purged
GRANT SELECT, INSERT, UPDATE, DELETE ON TABLE {purged} TO {role}

-- name: grant_state
GRANT SELECT, INSERT, UPDATE ON TABLE {state} TO {role}

-- name: renumbering
SET LOCAL bridge.renumbering = 'on'

-- Restored rows carry transaction ids of the source server. Rows with ids that this server has not
-- assigned yet would only become visible to the relay when it does, so they get the current id.
-- Existing cursors are meaningless for such a database, so their witnesses are deleted. The EXISTS
-- test is needed because even an UPDATE of no rows fails on a published table without a replica
-- identity.
-- name: renumber
DO $bridge$
BEGIN
  IF EXISTS (SELECT FROM {read_table} WHERE {foreign_id}) THEN
    UPDATE {read_table} SET {txid} = pg_current_xact_id() WHERE {foreign_id};
    DELETE FROM {state} WHERE starts_with(key, 'witness');
  END IF;
END
$bridge$

-- name: create_json_member
-- A cast to json can fail, and only PL/pgSQL can catch that. `->>` leaves an object as it is written.
CREATE OR REPLACE FUNCTION {home}.bridge_json_member(document text, members text[]) RETURNS text
LANGUAGE plpgsql IMMUTABLE STRICT SET search_path = pg_catalog, pg_temp AS $bridge$
DECLARE
  member text;
BEGIN
  IF starts_with(document COLLATE "C", '"') THEN
    document := document::json #>> ARRAY[]::text[];
  END IF;
  FOREACH member IN ARRAY members LOOP
    document := document::json ->> member;
  END LOOP;
  RETURN document;
EXCEPTION WHEN data_exception OR program_limit_exceeded OR feature_not_supported THEN
  RETURN NULL;
END
$bridge$

-- name: create_text_time
-- Returns milliseconds. The pattern keeps out words such as 'now', and formats that need DateStyle.
CREATE OR REPLACE FUNCTION {home}.bridge_text_time(value text) RETURNS bigint
LANGUAGE plpgsql IMMUTABLE STRICT SET search_path = pg_catalog, pg_temp SET TimeZone = 'UTC' AS $bridge$
DECLARE
  written text COLLATE "C" := value;
BEGIN
  RETURN CASE
    WHEN written ~ '^[0-9]{{13}}$' THEN written::bigint
    WHEN written ~ '^[0-9]{{10}}([.][0-9]+)?$' THEN floor(written::numeric * 1000)::bigint
    WHEN written ~ '^[0-9]{{4}}-[0-9][0-9]-[0-9][0-9]' THEN round(extract(epoch FROM
      regexp_replace(written, '([.][0-9]{{3}})[0-9]+', '\1')::timestamptz) * 1000)::bigint END;
EXCEPTION WHEN data_exception THEN
  RETURN NULL;
END
$bridge$
