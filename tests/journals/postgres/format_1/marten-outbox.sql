-- What `bridge init` executed in format 1 for layout marten, install outbox. Never change it.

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
CREATE SEQUENCE IF NOT EXISTS "public"."bridge_outbox_ordering_seq" AS bigint CACHE 1;
CREATE TABLE IF NOT EXISTS "public"."bridge_outbox" AS
SELECT persistence_id, sequence_nr, payload, tags, "timestamp", event_type, metadata,
       NULL::xid8 AS txid, NULL::bigint AS ordering
FROM (SELECT raw."stream_id"::text AS "persistence_id", raw."version"::bigint AS "sequence_nr", raw."data"::text AS "payload", to_jsonb('{events}'::text[])::text AS "tags", coalesce(round(extract(epoch FROM date_trunc('milliseconds', raw."timestamp")) * 1000)::bigint, 0) AS "timestamp", raw."type"::text AS "event_type", (coalesce(NULL::jsonb, '{}') || jsonb_strip_nulls(jsonb_build_object('id', raw."id"::text, 'tenant_id', raw."tenant_id"::text, 'mt_dotnet_type', raw."mt_dotnet_type"::text)))::text AS "metadata", raw."seq_id" AS "moment" FROM "public"."mt_events" AS raw WHERE raw."type" IS DISTINCT FROM 'tombstone') AS source
WITH NO DATA;
ALTER TABLE "public"."bridge_outbox"
  ALTER persistence_id SET NOT NULL, ALTER sequence_nr SET NOT NULL,
  ALTER txid SET NOT NULL, ALTER ordering SET NOT NULL;
CREATE UNIQUE INDEX IF NOT EXISTS "bridge_outbox_identity" ON "public"."bridge_outbox" (persistence_id, sequence_nr);
CREATE INDEX IF NOT EXISTS "bridge_outbox_position" ON "public"."bridge_outbox" (txid, ordering);
CREATE TABLE IF NOT EXISTS "public"."bridge_purged" WITH (fillfactor = 70) AS
SELECT persistence_id, sequence_nr AS first_nr, sequence_nr AS last_nr
FROM (SELECT raw."stream_id"::text AS "persistence_id", raw."version"::bigint AS "sequence_nr", raw."data"::text AS "payload", to_jsonb('{events}'::text[])::text AS "tags", coalesce(round(extract(epoch FROM date_trunc('milliseconds', raw."timestamp")) * 1000)::bigint, 0) AS "timestamp", raw."type"::text AS "event_type", (coalesce(NULL::jsonb, '{}') || jsonb_strip_nulls(jsonb_build_object('id', raw."id"::text, 'tenant_id', raw."tenant_id"::text, 'mt_dotnet_type', raw."mt_dotnet_type"::text)))::text AS "metadata", raw."seq_id" AS "moment" FROM "public"."mt_events" AS raw WHERE raw."type" IS DISTINCT FROM 'tombstone') AS source
WITH NO DATA;
ALTER TABLE "public"."bridge_purged"
  ALTER persistence_id SET NOT NULL, ALTER first_nr SET NOT NULL, ALTER last_nr SET NOT NULL;
CREATE UNIQUE INDEX IF NOT EXISTS "bridge_purged_identity" ON "public"."bridge_purged" (persistence_id, first_nr);
CREATE OR REPLACE FUNCTION "public"."bridge_outbox_copy"() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $bridge$
BEGIN
  INSERT INTO "public"."bridge_outbox"
    (persistence_id, sequence_nr, payload, tags, "timestamp", event_type, metadata, txid, ordering)
  SELECT persistence_id, sequence_nr, payload, tags, "timestamp", event_type, metadata,
         pg_current_xact_id(), place
  FROM (SELECT NEW."stream_id"::text AS "persistence_id", NEW."version"::bigint AS "sequence_nr", NEW."data"::text AS "payload", to_jsonb('{events}'::text[])::text AS "tags", coalesce(round(extract(epoch FROM date_trunc('milliseconds', NEW."timestamp")) * 1000)::bigint, 0) AS "timestamp", NEW."type"::text AS "event_type", (coalesce(NULL::jsonb, '{}') || jsonb_strip_nulls(jsonb_build_object('id', NEW."id"::text, 'tenant_id', NEW."tenant_id"::text, 'mt_dotnet_type', NEW."mt_dotnet_type"::text)))::text AS "metadata", NEW."seq_id" AS "moment" WHERE NEW."type" IS DISTINCT FROM 'tombstone') AS inserted, nextval('"public"."bridge_outbox_ordering_seq"'::regclass) AS place
  ON CONFLICT (persistence_id, sequence_nr) DO NOTHING;
  RETURN NULL;
END
$bridge$;
REVOKE ALL ON FUNCTION "public"."bridge_outbox_copy"() FROM PUBLIC;
SET LOCAL statement_timeout = '100ms';
LOCK TABLE "public"."mt_events" IN SHARE ROW EXCLUSIVE MODE;
SET LOCAL statement_timeout = 0;
SET LOCAL lock_timeout = '20ms';
DO $bridge$
BEGIN
  IF NOT EXISTS (
    SELECT FROM pg_trigger WHERE tgrelid = '"public"."mt_events"'::regclass AND tgname = 'bridge_outbox_copy'
      AND tgfoid = '"public"."bridge_outbox_copy"()'::regprocedure
  ) THEN
    CREATE TRIGGER "bridge_outbox_copy" AFTER INSERT ON "public"."mt_events" 
      FOR EACH ROW EXECUTE FUNCTION "public"."bridge_outbox_copy"();
  END IF;
END
$bridge$;
ALTER TABLE "public"."mt_events" ENABLE ALWAYS TRIGGER "bridge_outbox_copy";
INSERT INTO "public"."bridge_state" (app, journal, key, value) VALUES ('', 'mt_events', 'install', '{"layout": "marten", "install": "outbox", "table": "mt_events"}')
ON CONFLICT DO NOTHING;
INSERT INTO "public"."bridge_state" (app, journal, key, value)
VALUES ('', 'mt_events', 'installed_snapshot', pg_current_snapshot()::text)
ON CONFLICT DO NOTHING;
COMMIT;
BEGIN;
SET LOCAL lock_timeout = '100ms';
SET LOCAL search_path = pg_catalog, pg_temp;
SELECT pg_advisory_xact_lock(hashtextextended('bridge install', 0));
SET LOCAL bridge.renumbering = 'on';
WITH renumbered AS (
  UPDATE "public"."bridge_outbox" SET "txid" = pg_current_xact_id() WHERE ("txid" >= pg_snapshot_xmax(pg_current_snapshot())
 OR "txid" = ANY (ARRAY(SELECT pg_snapshot_xip(pg_current_snapshot())))) RETURNING 1
)
DELETE FROM "public"."bridge_state" WHERE starts_with(key, 'witness') AND EXISTS (SELECT FROM renumbered);
COMMIT;
