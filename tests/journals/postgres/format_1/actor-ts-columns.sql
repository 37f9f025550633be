-- What `bridge init` executed in format 1 for layout actor-ts, install columns. Never change it.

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
  IF moving <> '' AND moving = jsonb_build_array(
       NEW."persistence_id", NEW."sequence_nr", NEW.bridge_txid::text, NEW.bridge_ordering)::text THEN
    PERFORM set_config('bridge.moving', '', true);
  ELSE
    NEW.bridge_txid := pg_current_xact_id();
    NEW.bridge_ordering := nextval('"public"."bridge_columns_ordering_seq"'::regclass);
  END IF;
  RETURN NEW;
END
$bridge$;
REVOKE ALL ON FUNCTION "public"."bridge_columns_assign"() FROM PUBLIC;
CREATE OR REPLACE FUNCTION "public"."bridge_columns_keep"() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $bridge$
BEGIN
  IF current_setting('bridge.renumbering', true) IS DISTINCT FROM 'on' THEN
    NEW.bridge_txid := OLD.bridge_txid;
    NEW.bridge_ordering := OLD.bridge_ordering;
  END IF;
  PERFORM set_config('bridge.moving', jsonb_build_array(
    NEW."persistence_id", NEW."sequence_nr", NEW.bridge_txid::text, NEW.bridge_ordering)::text, true);
  RETURN NEW;
END
$bridge$;
REVOKE ALL ON FUNCTION "public"."bridge_columns_keep"() FROM PUBLIC;
SET LOCAL statement_timeout = '100ms';
LOCK TABLE "public"."events" IN ACCESS EXCLUSIVE MODE;
SET LOCAL statement_timeout = 0;
SET LOCAL lock_timeout = '20ms';
ALTER TABLE "public"."events"
  ADD COLUMN IF NOT EXISTS bridge_txid xid8,
  ADD COLUMN IF NOT EXISTS bridge_ordering bigint;
DO $bridge$
BEGIN
  IF NOT EXISTS (
    SELECT FROM pg_trigger WHERE tgrelid = '"public"."events"'::regclass AND tgname = 'zzzz_bridge_columns'
      AND tgfoid = '"public"."bridge_columns_assign"()'::regprocedure
  ) THEN
    CREATE TRIGGER "zzzz_bridge_columns" BEFORE INSERT ON "public"."events" 
      FOR EACH ROW EXECUTE FUNCTION "public"."bridge_columns_assign"();
  END IF;
END
$bridge$;
ALTER TABLE "public"."events" ENABLE ALWAYS TRIGGER "zzzz_bridge_columns";
DO $bridge$
BEGIN
  IF NOT EXISTS (
    SELECT FROM pg_trigger WHERE tgrelid = '"public"."events"'::regclass AND tgname = 'zzzz_bridge_moving'
      AND tgfoid = '"public"."bridge_columns_keep"()'::regprocedure
  ) THEN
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
COMMIT;
CREATE INDEX IF NOT EXISTS "bridge_columns_position" ON "public"."events" (bridge_txid, bridge_ordering);
BEGIN;
SET LOCAL lock_timeout = '100ms';
SET LOCAL search_path = pg_catalog, pg_temp;
SELECT pg_advisory_xact_lock(hashtextextended('bridge install', 0));
SET LOCAL bridge.renumbering = 'on';
WITH renumbered AS (
  UPDATE "public"."events" SET "bridge_txid" = pg_current_xact_id() WHERE ("bridge_txid" >= pg_snapshot_xmax(pg_current_snapshot())
 OR "bridge_txid" = ANY (ARRAY(SELECT pg_snapshot_xip(pg_current_snapshot())))) RETURNING 1
)
DELETE FROM "public"."bridge_state" WHERE starts_with(key, 'witness') AND EXISTS (SELECT FROM renumbered);
COMMIT;
