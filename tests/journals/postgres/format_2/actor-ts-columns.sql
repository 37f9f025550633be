-- What `bridge init` executed in format 2 for layout actor-ts, install columns. Never change it.

BEGIN;
SET LOCAL lock_timeout = '100ms';
SET LOCAL search_path = pg_catalog, pg_temp;
SELECT pg_advisory_xact_lock(hashtextextended('bridge install', 0));
CREATE TABLE IF NOT EXISTS "public"."bridge_state" (
  app text NOT NULL,
  journal text NOT NULL,
  key text NOT NULL,
  value text NOT NULL,
  PRIMARY KEY (app, journal, key)
);
CREATE SEQUENCE IF NOT EXISTS "public"."bridge_columns_ordering_seq" AS bigint CACHE 1;
CREATE OR REPLACE FUNCTION "public"."bridge_columns_assign"() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $bridge$
DECLARE
  moving text := current_setting('bridge.moving', true);
BEGIN
  IF moving <> '' THEN
    BEGIN
      IF moving = json_build_array(NEW."persistence_id", NEW."sequence_nr", NEW.bridge_txid::text, NEW.bridge_ordering)::text THEN
        PERFORM set_config('bridge.moving', '', true);
        RETURN NEW;
      END IF;
    EXCEPTION WHEN OTHERS THEN
      NULL;
    END;
  END IF;
  NEW.bridge_txid := pg_current_xact_id();
  NEW.bridge_ordering := nextval('"public"."bridge_columns_ordering_seq"'::regclass);
  RETURN NEW;
END
$bridge$;
CREATE OR REPLACE FUNCTION "public"."bridge_columns_keep"() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $bridge$
DECLARE
  moving text;
BEGIN
  IF current_setting('bridge.renumbering', true) IS DISTINCT FROM 'on' THEN
    NEW.bridge_txid := OLD.bridge_txid;
    NEW.bridge_ordering := OLD.bridge_ordering;
  END IF;
  BEGIN
    moving := json_build_array(NEW."persistence_id", NEW."sequence_nr", NEW.bridge_txid::text, NEW.bridge_ordering)::text;
  EXCEPTION WHEN OTHERS THEN
    moving := '';
  END;
  PERFORM set_config('bridge.moving', moving, true);
  RETURN NEW;
END
$bridge$;
SET LOCAL statement_timeout = '100ms';
LOCK TABLE "public"."events" IN ACCESS EXCLUSIVE MODE;
SET LOCAL statement_timeout = 0;
SET LOCAL lock_timeout = '20ms';
ALTER TABLE "public"."events"
  ADD COLUMN IF NOT EXISTS bridge_txid xid8,
  ADD COLUMN IF NOT EXISTS bridge_ordering bigint;
REVOKE ALL ON FUNCTION "public"."bridge_columns_assign"() FROM PUBLIC;
DO $bridge$
BEGIN
  IF NOT EXISTS (
    SELECT FROM pg_trigger WHERE tgrelid = '"public"."events"'::regclass AND tgname = 'zzzz_bridge_columns'
      AND tgfoid = '"public"."bridge_columns_assign"()'::regprocedure AND tginitdeferred = false
      AND tgtype = 7 AND tgqual IS NULL
  ) THEN
    IF EXISTS (SELECT FROM pg_trigger
               WHERE tgrelid = '"public"."events"'::regclass AND tgname = 'zzzz_bridge_columns') THEN
      DROP TRIGGER "zzzz_bridge_columns" ON "public"."events";
    END IF;
    CREATE TRIGGER "zzzz_bridge_columns" BEFORE INSERT ON "public"."events" 
      FOR EACH ROW EXECUTE FUNCTION "public"."bridge_columns_assign"();
  END IF;
END
$bridge$;
ALTER TABLE "public"."events" ENABLE ALWAYS TRIGGER "zzzz_bridge_columns";
REVOKE ALL ON FUNCTION "public"."bridge_columns_keep"() FROM PUBLIC;
DO $bridge$
BEGIN
  IF NOT EXISTS (
    SELECT FROM pg_trigger WHERE tgrelid = '"public"."events"'::regclass AND tgname = 'zzzz_bridge_moving'
      AND tgfoid = '"public"."bridge_columns_keep"()'::regprocedure AND tginitdeferred = false
      AND tgtype = 19 AND tgqual IS NULL
  ) THEN
    IF EXISTS (SELECT FROM pg_trigger
               WHERE tgrelid = '"public"."events"'::regclass AND tgname = 'zzzz_bridge_moving') THEN
      DROP TRIGGER "zzzz_bridge_moving" ON "public"."events";
    END IF;
    CREATE TRIGGER "zzzz_bridge_moving" BEFORE UPDATE ON "public"."events" 
      FOR EACH ROW EXECUTE FUNCTION "public"."bridge_columns_keep"();
  END IF;
END
$bridge$;
ALTER TABLE "public"."events" ENABLE ALWAYS TRIGGER "zzzz_bridge_moving";
INSERT INTO "public"."bridge_state" (app, journal, key, value) VALUES ('', 'events', 'install', '{"layout": "actor-ts", "install": "columns", "table": "events"}')
ON CONFLICT DO NOTHING;
INSERT INTO "public"."bridge_state" (app, journal, key, value)
VALUES ('', 'events', 'installed_snapshot', pg_current_snapshot()::text)
ON CONFLICT DO NOTHING;
INSERT INTO "public"."bridge_state" (app, journal, key, value)
VALUES ('', 'events', 'format', json_build_object(
  'version', 2, 'mapping', '{"persistence_id": ["persistence_id"], "sequence_nr": "sequence_nr"}'::text, 'objects', (WITH ours AS (
   SELECT oid, xmin, tgparentid FROM pg_catalog.pg_trigger
   WHERE tgname = ANY ('{zzzz_bridge_columns,zzzz_bridge_moving}'::name[]) AND tgrelid IN (
     SELECT to_regclass('"public"."events"')
     UNION SELECT relid FROM pg_catalog.pg_partition_tree(to_regclass('"public"."events"'))))
 SELECT json_build_object(
   'origin', (SELECT system_identifier FROM pg_catalog.pg_control_system())
             || ':' || '"public"."bridge_state"'::regclass::oid,
   'table', to_regclass('"public"."events"')::oid,
   'types', (SELECT json_object_agg(attname, typname)
             FROM pg_catalog.pg_attribute JOIN pg_catalog.pg_type AS t ON t.oid = atttypid
             WHERE attrelid = to_regclass('"public"."events"') AND attname = ANY ('{}'::name[])),
   'functions', (SELECT json_object_agg(proname, encode(sha256(convert_to(
                          concat(prosrc, proconfig), getdatabaseencoding())), 'hex'))
                 FROM pg_catalog.pg_proc JOIN pg_catalog.pg_namespace AS n ON n.oid = pronamespace
                 WHERE nspname = 'public' AND proname = ANY ('{bridge_columns_assign,bridge_columns_keep}'::name[])),
   'triggers', (SELECT json_object_agg(oid, xmin::text) FROM ours),
   'untouched', (SELECT json_agg(ours.oid) FROM ours WHERE tgparentid <> 0 AND EXISTS (
                   SELECT FROM pg_catalog.pg_depend AS d
                   WHERE classid = 'pg_catalog.pg_trigger'::regclass AND objid = ours.oid
                     AND d.xmin = ours.xmin)))))::text)
ON CONFLICT (app, journal, key) DO UPDATE SET value = excluded.value;
COMMIT;
CREATE INDEX IF NOT EXISTS "bridge_columns_position" ON "public"."events" (bridge_txid, bridge_ordering);
BEGIN;
SET LOCAL lock_timeout = '100ms';
SET LOCAL search_path = pg_catalog, pg_temp;
SELECT pg_advisory_xact_lock(hashtextextended('bridge install', 0));
SET LOCAL bridge.renumbering = 'on';
DO $bridge$
BEGIN
  IF EXISTS (SELECT FROM "public"."events" WHERE ("bridge_txid" >= pg_snapshot_xmax(pg_current_snapshot())
 OR "bridge_txid" = ANY (ARRAY(SELECT pg_snapshot_xip(pg_current_snapshot()))))) THEN
    UPDATE "public"."events" SET "bridge_txid" = pg_current_xact_id() WHERE ("bridge_txid" >= pg_snapshot_xmax(pg_current_snapshot())
 OR "bridge_txid" = ANY (ARRAY(SELECT pg_snapshot_xip(pg_current_snapshot()))));
    DELETE FROM "public"."bridge_state" WHERE starts_with(key, 'witness');
  END IF;
END
$bridge$;
COMMIT;
