-- What `bridge init` executed in format 2 for layout actor-ts, install outbox. Never change it.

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
FROM (SELECT CASE WHEN (raw."persistence_id"::text) IS NULL OR raw."sequence_nr"::bigint IS NULL THEN 'bridge-invalid-key:' || encode(sha256(sha256(convert_to(json_build_array((raw."persistence_id"::text), raw."sequence_nr"::bigint, coalesce(raw."timestamp"::bigint, 0))::text, getdatabaseencoding()) || coalesce(convert_to(raw."payload"::text, getdatabaseencoding()), ''))), 'hex') ELSE CASE WHEN octet_length((raw."persistence_id"::text)) > 2048 OR (getdatabaseencoding() <> 'UTF8'
 AND ((raw."persistence_id"::text)) COLLATE "C" !~ ( E'{"SQL_ASCII": "^(?:[\\\\x01-\\\\x7f]|(?:[\\\\xc2-\\\\xdf]|\\\\xe0[\\\\xa0-\\\\xbf]|\\\\xed[\\\\x80-\\\\x9f]|(?:[\\\\xe1-\\\\xec\\\\xee\\\\xef]|\\\\xf0[\\\\x90-\\\\xbf]|[\\\\xf1-\\\\xf3][\\\\x80-\\\\xbf]|\\\\xf4[\\\\x80-\\\\x8f])[\\\\x80-\\\\xbf])[\\\\x80-\\\\xbf])*$", "LATIN3": "^[^\\\\xa5\\\\xae\\\\xbe\\\\xc3\\\\xd0\\\\xe3\\\\xf0]*$", "ISO_8859_6": "^[^\\\\xa1\\\\xa2\\\\xa3\\\\xa5\\\\xa6\\\\xa7\\\\xa8\\\\xa9\\\\xaa\\\\xab\\\\xae\\\\xaf\\\\xb0\\\\xb1\\\\xb2\\\\xb3\\\\xb4\\\\xb5\\\\xb6\\\\xb7\\\\xb8\\\\xb9\\\\xba\\\\xbc\\\\xbd\\\\xbe\\\\xc0\\\\xdb\\\\xdc\\\\xdd\\\\xde\\\\xdf\\\\xf3\\\\xf4\\\\xf5\\\\xf6\\\\xf7\\\\xf8\\\\xf9\\\\xfa\\\\xfb\\\\xfc\\\\xfd\\\\xfe\\\\xff]*$", "ISO_8859_7": "^[^\\\\xae\\\\xd2\\\\xff]*$", "ISO_8859_8": "^[^\\\\xa1\\\\xbf\\\\xc0\\\\xc1\\\\xc2\\\\xc3\\\\xc4\\\\xc5\\\\xc6\\\\xc7\\\\xc8\\\\xc9\\\\xca\\\\xcb\\\\xcc\\\\xcd\\\\xce\\\\xcf\\\\xd0\\\\xd1\\\\xd2\\\\xd3\\\\xd4\\\\xd5\\\\xd6\\\\xd7\\\\xd8\\\\xd9\\\\xda\\\\xdb\\\\xdc\\\\xdd\\\\xde\\\\xfb\\\\xfc\\\\xff]*$", "WIN874": "^[^\\\\x81\\\\x82\\\\x83\\\\x84\\\\x86\\\\x87\\\\x88\\\\x89\\\\x8a\\\\x8b\\\\x8c\\\\x8d\\\\x8e\\\\x8f\\\\x90\\\\x98\\\\x99\\\\x9a\\\\x9b\\\\x9c\\\\x9d\\\\x9e\\\\x9f\\\\xdb\\\\xdc\\\\xdd\\\\xde\\\\xfc\\\\xfd\\\\xfe\\\\xff]*$", "WIN1250": "^[^\\\\x81\\\\x83\\\\x88\\\\x90\\\\x98]*$", "WIN1251": "^[^\\\\x98]*$", "WIN1252": "^[^\\\\x81\\\\x8d\\\\x8f\\\\x90\\\\x9d]*$", "WIN1253": "^[^\\\\x81\\\\x88\\\\x8a\\\\x8c\\\\x8d\\\\x8e\\\\x8f\\\\x90\\\\x98\\\\x9a\\\\x9c\\\\x9d\\\\x9e\\\\x9f\\\\xaa\\\\xd2\\\\xff]*$", "WIN1254": "^[^\\\\x81\\\\x8d\\\\x8e\\\\x8f\\\\x90\\\\x9d\\\\x9e]*$", "WIN1255": "^[^\\\\x81\\\\x8a\\\\x8c\\\\x8d\\\\x8e\\\\x8f\\\\x90\\\\x9a\\\\x9c\\\\x9d\\\\x9e\\\\x9f\\\\xca\\\\xd9\\\\xda\\\\xdb\\\\xdc\\\\xdd\\\\xde\\\\xdf\\\\xfb\\\\xfc\\\\xff]*$", "WIN1257": "^[^\\\\x81\\\\x83\\\\x88\\\\x8a\\\\x8c\\\\x90\\\\x98\\\\x9a\\\\x9c\\\\x9f\\\\xa1\\\\xa5]*$", "WIN1258": "^[^\\\\x81\\\\x8a\\\\x8d\\\\x8e\\\\x8f\\\\x90\\\\x9a\\\\x9d\\\\x9e]*$"}'::jsonb ->> getdatabaseencoding()::text)) THEN 'bridge-invalid-key:' || encode(sha256(convert_to((raw."persistence_id"::text), getdatabaseencoding())), 'hex') ELSE (raw."persistence_id"::text) END END AS "persistence_id", coalesce(raw."sequence_nr"::bigint, 0) AS "sequence_nr", raw."payload"::text AS "payload", raw."tags"::text AS "tags", coalesce(raw."timestamp"::bigint, 0) AS "timestamp", NULL::text AS "event_type", NULL::text AS "metadata", coalesce(coalesce(raw."timestamp"::bigint, 0), 0) AS "moment", (raw."persistence_id"::text) AS "stored_id", raw."sequence_nr"::bigint AS "stored_nr", NULL::bytea AS "event_key", NULL::bytea AS "binary_payload", raw."ctid" AS "location" FROM "public"."events" AS raw WHERE true) AS source
WITH NO DATA;
CREATE TABLE IF NOT EXISTS "public"."bridge_purged" WITH (fillfactor = 70) AS
SELECT persistence_id, sequence_nr AS first_nr, sequence_nr AS last_nr
FROM (SELECT CASE WHEN (raw."persistence_id"::text) IS NULL OR raw."sequence_nr"::bigint IS NULL THEN 'bridge-invalid-key:' || encode(sha256(sha256(convert_to(json_build_array((raw."persistence_id"::text), raw."sequence_nr"::bigint, coalesce(raw."timestamp"::bigint, 0))::text, getdatabaseencoding()) || coalesce(convert_to(raw."payload"::text, getdatabaseencoding()), ''))), 'hex') ELSE CASE WHEN octet_length((raw."persistence_id"::text)) > 2048 OR (getdatabaseencoding() <> 'UTF8'
 AND ((raw."persistence_id"::text)) COLLATE "C" !~ ( E'{"SQL_ASCII": "^(?:[\\\\x01-\\\\x7f]|(?:[\\\\xc2-\\\\xdf]|\\\\xe0[\\\\xa0-\\\\xbf]|\\\\xed[\\\\x80-\\\\x9f]|(?:[\\\\xe1-\\\\xec\\\\xee\\\\xef]|\\\\xf0[\\\\x90-\\\\xbf]|[\\\\xf1-\\\\xf3][\\\\x80-\\\\xbf]|\\\\xf4[\\\\x80-\\\\x8f])[\\\\x80-\\\\xbf])[\\\\x80-\\\\xbf])*$", "LATIN3": "^[^\\\\xa5\\\\xae\\\\xbe\\\\xc3\\\\xd0\\\\xe3\\\\xf0]*$", "ISO_8859_6": "^[^\\\\xa1\\\\xa2\\\\xa3\\\\xa5\\\\xa6\\\\xa7\\\\xa8\\\\xa9\\\\xaa\\\\xab\\\\xae\\\\xaf\\\\xb0\\\\xb1\\\\xb2\\\\xb3\\\\xb4\\\\xb5\\\\xb6\\\\xb7\\\\xb8\\\\xb9\\\\xba\\\\xbc\\\\xbd\\\\xbe\\\\xc0\\\\xdb\\\\xdc\\\\xdd\\\\xde\\\\xdf\\\\xf3\\\\xf4\\\\xf5\\\\xf6\\\\xf7\\\\xf8\\\\xf9\\\\xfa\\\\xfb\\\\xfc\\\\xfd\\\\xfe\\\\xff]*$", "ISO_8859_7": "^[^\\\\xae\\\\xd2\\\\xff]*$", "ISO_8859_8": "^[^\\\\xa1\\\\xbf\\\\xc0\\\\xc1\\\\xc2\\\\xc3\\\\xc4\\\\xc5\\\\xc6\\\\xc7\\\\xc8\\\\xc9\\\\xca\\\\xcb\\\\xcc\\\\xcd\\\\xce\\\\xcf\\\\xd0\\\\xd1\\\\xd2\\\\xd3\\\\xd4\\\\xd5\\\\xd6\\\\xd7\\\\xd8\\\\xd9\\\\xda\\\\xdb\\\\xdc\\\\xdd\\\\xde\\\\xfb\\\\xfc\\\\xff]*$", "WIN874": "^[^\\\\x81\\\\x82\\\\x83\\\\x84\\\\x86\\\\x87\\\\x88\\\\x89\\\\x8a\\\\x8b\\\\x8c\\\\x8d\\\\x8e\\\\x8f\\\\x90\\\\x98\\\\x99\\\\x9a\\\\x9b\\\\x9c\\\\x9d\\\\x9e\\\\x9f\\\\xdb\\\\xdc\\\\xdd\\\\xde\\\\xfc\\\\xfd\\\\xfe\\\\xff]*$", "WIN1250": "^[^\\\\x81\\\\x83\\\\x88\\\\x90\\\\x98]*$", "WIN1251": "^[^\\\\x98]*$", "WIN1252": "^[^\\\\x81\\\\x8d\\\\x8f\\\\x90\\\\x9d]*$", "WIN1253": "^[^\\\\x81\\\\x88\\\\x8a\\\\x8c\\\\x8d\\\\x8e\\\\x8f\\\\x90\\\\x98\\\\x9a\\\\x9c\\\\x9d\\\\x9e\\\\x9f\\\\xaa\\\\xd2\\\\xff]*$", "WIN1254": "^[^\\\\x81\\\\x8d\\\\x8e\\\\x8f\\\\x90\\\\x9d\\\\x9e]*$", "WIN1255": "^[^\\\\x81\\\\x8a\\\\x8c\\\\x8d\\\\x8e\\\\x8f\\\\x90\\\\x9a\\\\x9c\\\\x9d\\\\x9e\\\\x9f\\\\xca\\\\xd9\\\\xda\\\\xdb\\\\xdc\\\\xdd\\\\xde\\\\xdf\\\\xfb\\\\xfc\\\\xff]*$", "WIN1257": "^[^\\\\x81\\\\x83\\\\x88\\\\x8a\\\\x8c\\\\x90\\\\x98\\\\x9a\\\\x9c\\\\x9f\\\\xa1\\\\xa5]*$", "WIN1258": "^[^\\\\x81\\\\x8a\\\\x8d\\\\x8e\\\\x8f\\\\x90\\\\x9a\\\\x9d\\\\x9e]*$"}'::jsonb ->> getdatabaseencoding()::text)) THEN 'bridge-invalid-key:' || encode(sha256(convert_to((raw."persistence_id"::text), getdatabaseencoding())), 'hex') ELSE (raw."persistence_id"::text) END END AS "persistence_id", coalesce(raw."sequence_nr"::bigint, 0) AS "sequence_nr", raw."payload"::text AS "payload", raw."tags"::text AS "tags", coalesce(raw."timestamp"::bigint, 0) AS "timestamp", NULL::text AS "event_type", NULL::text AS "metadata", coalesce(coalesce(raw."timestamp"::bigint, 0), 0) AS "moment", (raw."persistence_id"::text) AS "stored_id", raw."sequence_nr"::bigint AS "stored_nr", NULL::bytea AS "event_key", NULL::bytea AS "binary_payload", raw."ctid" AS "location" FROM "public"."events" AS raw WHERE true) AS source
WITH NO DATA;
DO $bridge$
BEGIN
  IF NOT EXISTS (SELECT FROM pg_attribute
                 WHERE attrelid = '"public"."bridge_purged"'::regclass AND attname = 'purged_key') THEN
    ALTER TABLE "public"."bridge_purged"
      ADD purged_key bytea,
      ALTER persistence_id SET NOT NULL, ALTER first_nr SET NOT NULL, ALTER last_nr SET NOT NULL;
  END IF;
END
$bridge$;
CREATE UNIQUE INDEX IF NOT EXISTS "bridge_purged_identity" ON "public"."bridge_purged" (persistence_id, first_nr);
DO $bridge$
BEGIN
  IF EXISTS (SELECT FROM pg_attribute JOIN pg_collation AS c ON c.oid = attcollation
             WHERE attrelid = '"public"."bridge_purged"'::regclass AND attname = 'persistence_id'
               AND NOT collisdeterministic) THEN
    ALTER TABLE "public"."bridge_purged" ALTER persistence_id TYPE text COLLATE "default";
  END IF;
  IF NOT EXISTS (SELECT FROM pg_index
                 WHERE indrelid = '"public"."bridge_purged"'::regclass AND indisreplident) THEN
    ALTER TABLE "public"."bridge_purged" REPLICA IDENTITY USING INDEX "bridge_purged_identity";
  END IF;
END
$bridge$;
SET LOCAL statement_timeout = '100ms';
LOCK TABLE "public"."events" IN SHARE ROW EXCLUSIVE MODE;
SET LOCAL statement_timeout = 0;
SET LOCAL lock_timeout = '20ms';
DO $bridge$
BEGIN
  IF NOT EXISTS (SELECT FROM pg_attribute
                 WHERE attrelid = '"public"."bridge_outbox"'::regclass AND attname = 'event_key') THEN
    ALTER TABLE "public"."bridge_outbox"
      ADD event_key bytea, ADD binary_payload bytea,
      ALTER persistence_id SET NOT NULL, ALTER sequence_nr SET NOT NULL,
      ALTER txid SET NOT NULL, ALTER ordering SET NOT NULL;
  END IF;
  IF (SELECT atttypid <> 'text'::regtype FROM pg_attribute
      WHERE attrelid = '"public"."bridge_outbox"'::regclass AND attname = 'payload') THEN
    ALTER TABLE "public"."bridge_outbox" ALTER payload TYPE text USING convert_from(payload, 'UTF8');
  END IF;
END
$bridge$;
CREATE UNIQUE INDEX IF NOT EXISTS "bridge_outbox_identity" ON "public"."bridge_outbox" (persistence_id, sequence_nr);
DO $bridge$
BEGIN
  IF EXISTS (SELECT FROM pg_attribute JOIN pg_collation AS c ON c.oid = attcollation
             WHERE attrelid = '"public"."bridge_outbox"'::regclass AND attname = 'persistence_id'
               AND NOT collisdeterministic) THEN
    ALTER TABLE "public"."bridge_outbox" ALTER persistence_id TYPE text COLLATE "default";
  END IF;
  IF NOT EXISTS (SELECT FROM pg_index
                 WHERE indrelid = '"public"."bridge_outbox"'::regclass AND indisreplident) THEN
    ALTER TABLE "public"."bridge_outbox" REPLICA IDENTITY USING INDEX "bridge_outbox_identity";
  END IF;
END
$bridge$;
CREATE INDEX IF NOT EXISTS "bridge_outbox_position" ON "public"."bridge_outbox" (txid, ordering);
CREATE OR REPLACE FUNCTION "public"."bridge_outbox_copy"() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $bridge$
DECLARE
  copy_id text; copy_nr bigint; copy_payload text; copy_tags text; copy_time bigint;
  copy_type text; copy_metadata text; copy_key bytea; copy_binary bytea; copy_place bigint;
BEGIN
  BEGIN
    IF NOT (true) THEN
      RETURN NULL;
    END IF;
    copy_id := (NEW."persistence_id"::text);
    copy_nr := NEW."sequence_nr"::bigint;
    copy_payload := NEW."payload"::text;
    copy_tags := NEW."tags"::text;
    copy_time := coalesce(NEW."timestamp"::bigint, 0);
    IF copy_id IS NULL OR copy_nr IS NULL OR octet_length(copy_id) > 2048 OR getdatabaseencoding() <> 'UTF8' THEN
      copy_id := (CASE WHEN (NEW."persistence_id"::text) IS NULL OR NEW."sequence_nr"::bigint IS NULL THEN 'bridge-invalid-key:' || encode(sha256(sha256(convert_to(json_build_array((NEW."persistence_id"::text), NEW."sequence_nr"::bigint, coalesce(NEW."timestamp"::bigint, 0))::text, getdatabaseencoding()) || coalesce(convert_to(NEW."payload"::text, getdatabaseencoding()), ''))), 'hex') ELSE CASE WHEN octet_length((NEW."persistence_id"::text)) > 2048 OR (getdatabaseencoding() <> 'UTF8'
 AND ((NEW."persistence_id"::text)) COLLATE "C" !~ ( E'{"SQL_ASCII": "^(?:[\\\\x01-\\\\x7f]|(?:[\\\\xc2-\\\\xdf]|\\\\xe0[\\\\xa0-\\\\xbf]|\\\\xed[\\\\x80-\\\\x9f]|(?:[\\\\xe1-\\\\xec\\\\xee\\\\xef]|\\\\xf0[\\\\x90-\\\\xbf]|[\\\\xf1-\\\\xf3][\\\\x80-\\\\xbf]|\\\\xf4[\\\\x80-\\\\x8f])[\\\\x80-\\\\xbf])[\\\\x80-\\\\xbf])*$", "LATIN3": "^[^\\\\xa5\\\\xae\\\\xbe\\\\xc3\\\\xd0\\\\xe3\\\\xf0]*$", "ISO_8859_6": "^[^\\\\xa1\\\\xa2\\\\xa3\\\\xa5\\\\xa6\\\\xa7\\\\xa8\\\\xa9\\\\xaa\\\\xab\\\\xae\\\\xaf\\\\xb0\\\\xb1\\\\xb2\\\\xb3\\\\xb4\\\\xb5\\\\xb6\\\\xb7\\\\xb8\\\\xb9\\\\xba\\\\xbc\\\\xbd\\\\xbe\\\\xc0\\\\xdb\\\\xdc\\\\xdd\\\\xde\\\\xdf\\\\xf3\\\\xf4\\\\xf5\\\\xf6\\\\xf7\\\\xf8\\\\xf9\\\\xfa\\\\xfb\\\\xfc\\\\xfd\\\\xfe\\\\xff]*$", "ISO_8859_7": "^[^\\\\xae\\\\xd2\\\\xff]*$", "ISO_8859_8": "^[^\\\\xa1\\\\xbf\\\\xc0\\\\xc1\\\\xc2\\\\xc3\\\\xc4\\\\xc5\\\\xc6\\\\xc7\\\\xc8\\\\xc9\\\\xca\\\\xcb\\\\xcc\\\\xcd\\\\xce\\\\xcf\\\\xd0\\\\xd1\\\\xd2\\\\xd3\\\\xd4\\\\xd5\\\\xd6\\\\xd7\\\\xd8\\\\xd9\\\\xda\\\\xdb\\\\xdc\\\\xdd\\\\xde\\\\xfb\\\\xfc\\\\xff]*$", "WIN874": "^[^\\\\x81\\\\x82\\\\x83\\\\x84\\\\x86\\\\x87\\\\x88\\\\x89\\\\x8a\\\\x8b\\\\x8c\\\\x8d\\\\x8e\\\\x8f\\\\x90\\\\x98\\\\x99\\\\x9a\\\\x9b\\\\x9c\\\\x9d\\\\x9e\\\\x9f\\\\xdb\\\\xdc\\\\xdd\\\\xde\\\\xfc\\\\xfd\\\\xfe\\\\xff]*$", "WIN1250": "^[^\\\\x81\\\\x83\\\\x88\\\\x90\\\\x98]*$", "WIN1251": "^[^\\\\x98]*$", "WIN1252": "^[^\\\\x81\\\\x8d\\\\x8f\\\\x90\\\\x9d]*$", "WIN1253": "^[^\\\\x81\\\\x88\\\\x8a\\\\x8c\\\\x8d\\\\x8e\\\\x8f\\\\x90\\\\x98\\\\x9a\\\\x9c\\\\x9d\\\\x9e\\\\x9f\\\\xaa\\\\xd2\\\\xff]*$", "WIN1254": "^[^\\\\x81\\\\x8d\\\\x8e\\\\x8f\\\\x90\\\\x9d\\\\x9e]*$", "WIN1255": "^[^\\\\x81\\\\x8a\\\\x8c\\\\x8d\\\\x8e\\\\x8f\\\\x90\\\\x9a\\\\x9c\\\\x9d\\\\x9e\\\\x9f\\\\xca\\\\xd9\\\\xda\\\\xdb\\\\xdc\\\\xdd\\\\xde\\\\xdf\\\\xfb\\\\xfc\\\\xff]*$", "WIN1257": "^[^\\\\x81\\\\x83\\\\x88\\\\x8a\\\\x8c\\\\x90\\\\x98\\\\x9a\\\\x9c\\\\x9f\\\\xa1\\\\xa5]*$", "WIN1258": "^[^\\\\x81\\\\x8a\\\\x8d\\\\x8e\\\\x8f\\\\x90\\\\x9a\\\\x9d\\\\x9e]*$"}'::jsonb ->> getdatabaseencoding()::text)) THEN 'bridge-invalid-key:' || encode(sha256(convert_to((NEW."persistence_id"::text), getdatabaseencoding())), 'hex') ELSE (NEW."persistence_id"::text) END END);
      copy_nr := coalesce(copy_nr, 0);
      IF starts_with(copy_id, 'bridge-invalid-key:') THEN
        copy_time := NULL;
      END IF;
    END IF;
  EXCEPTION WHEN OTHERS THEN
    INSERT INTO "public"."bridge_outbox"
      (persistence_id, sequence_nr, payload, event_type, metadata, txid, ordering)
    SELECT concat_ws(' ', 'bridge-invalid-key:uncopied', TG_RELID, NEW.ctid, NEW.xmin), place, NEW::text, SQLERRM,
           'raw:', pg_current_xact_id(), place
    FROM nextval('"public"."bridge_outbox_ordering_seq"'::regclass) AS place;
    RETURN NULL;
  END;
  copy_place := nextval('"public"."bridge_outbox_ordering_seq"'::regclass);
  INSERT INTO "public"."bridge_outbox" (persistence_id, sequence_nr, payload, tags, "timestamp", event_type, metadata, event_key,
binary_payload, txid, ordering)
  VALUES (copy_id, copy_nr, copy_payload, copy_tags, copy_time, copy_type, copy_metadata, copy_key,
          copy_binary, pg_current_xact_id(), copy_place)
  ON CONFLICT DO NOTHING;
  IF FOUND THEN
    RETURN NULL;
  END IF;
  PERFORM FROM "public"."bridge_outbox" WHERE persistence_id = copy_id AND sequence_nr = copy_nr
    AND (payload, event_type, metadata) IS DISTINCT FROM (copy_payload, copy_type, copy_metadata);
  IF NOT FOUND THEN
    RETURN NULL;
  END IF;
  INSERT INTO "public"."bridge_outbox" (persistence_id, sequence_nr, payload, tags, "timestamp", event_type, metadata, event_key,
binary_payload, txid, ordering)
  VALUES (concat_ws(' ', 'bridge-invalid-key:duplicate', copy_place, left(copy_id, 200)), copy_nr, copy_payload,
          copy_tags, NULL, copy_type, copy_metadata, NULL, copy_binary, pg_current_xact_id(),
          copy_place);
  RETURN NULL;
END
$bridge$;
REVOKE ALL ON FUNCTION "public"."bridge_outbox_copy"() FROM PUBLIC;
DO $bridge$
BEGIN
  IF NOT EXISTS (
    SELECT FROM pg_trigger WHERE tgrelid = '"public"."events"'::regclass AND tgname = 'bridge_outbox_copy'
      AND tgfoid = '"public"."bridge_outbox_copy"()'::regprocedure AND tginitdeferred = false
      AND tgtype = 5 AND tgqual IS NULL
  ) THEN
    IF EXISTS (SELECT FROM pg_trigger
               WHERE tgrelid = '"public"."events"'::regclass AND tgname = 'bridge_outbox_copy') THEN
      DROP TRIGGER "bridge_outbox_copy" ON "public"."events";
    END IF;
    CREATE TRIGGER "bridge_outbox_copy" AFTER INSERT ON "public"."events" 
      FOR EACH ROW EXECUTE FUNCTION "public"."bridge_outbox_copy"();
  END IF;
END
$bridge$;
ALTER TABLE "public"."events" ENABLE ALWAYS TRIGGER "bridge_outbox_copy";
INSERT INTO "public"."bridge_state" (app, journal, key, value) VALUES ('', 'events', 'install', '{"layout": "actor-ts", "install": "outbox", "table": "events"}')
ON CONFLICT DO NOTHING;
INSERT INTO "public"."bridge_state" (app, journal, key, value)
VALUES ('', 'events', 'installed_snapshot', pg_current_snapshot()::text)
ON CONFLICT DO NOTHING;
INSERT INTO "public"."bridge_state" (app, journal, key, value)
VALUES ('', 'events', 'format', json_build_object(
  'version', 2, 'mapping', '{"persistence_id": ["persistence_id"], "sequence_nr": "sequence_nr", "payload": ["payload", false, null], "tags": {"column": "tags", "format": "commas", "path": null}, "timestamp": ["timestamp", "ms"], "event_type": null, "headers": [], "metadata": null, "deleted": [], "id": null, "event_id": null}'::text, 'objects', (WITH ours AS (
   SELECT oid, xmin, tgparentid FROM pg_catalog.pg_trigger
   WHERE tgname = ANY ('{bridge_outbox_copy}'::name[]) AND tgrelid IN (
     SELECT to_regclass('"public"."events"')
     UNION SELECT relid FROM pg_catalog.pg_partition_tree(to_regclass('"public"."events"'))))
 SELECT json_build_object(
   'origin', (SELECT system_identifier FROM pg_catalog.pg_control_system())
             || ':' || '"public"."bridge_state"'::regclass::oid,
   'table', to_regclass('"public"."events"')::oid,
   'types', (SELECT json_object_agg(attname, typname)
             FROM pg_catalog.pg_attribute JOIN pg_catalog.pg_type AS t ON t.oid = atttypid
             WHERE attrelid = to_regclass('"public"."events"') AND attname = ANY ('{persistence_id,sequence_nr,payload,tags,timestamp}'::name[])),
   'functions', (SELECT json_object_agg(proname, encode(sha256(convert_to(
                          concat(prosrc, proconfig), getdatabaseencoding())), 'hex'))
                 FROM pg_catalog.pg_proc JOIN pg_catalog.pg_namespace AS n ON n.oid = pronamespace
                 WHERE nspname = 'public' AND proname = ANY ('{bridge_outbox_copy}'::name[])),
   'triggers', (SELECT json_object_agg(oid, xmin::text) FROM ours),
   'untouched', (SELECT json_agg(ours.oid) FROM ours WHERE tgparentid <> 0 AND EXISTS (
                   SELECT FROM pg_catalog.pg_depend AS d
                   WHERE classid = 'pg_catalog.pg_trigger'::regclass AND objid = ours.oid
                     AND d.xmin = ours.xmin)))))::text)
ON CONFLICT (app, journal, key) DO UPDATE SET value = excluded.value;
COMMIT;
BEGIN;
SET LOCAL lock_timeout = '100ms';
SET LOCAL search_path = pg_catalog, pg_temp;
SELECT pg_advisory_xact_lock(hashtextextended('bridge install', 0));
SET LOCAL bridge.renumbering = 'on';
DO $bridge$
BEGIN
  IF EXISTS (SELECT FROM "public"."bridge_outbox" WHERE ("txid" >= pg_snapshot_xmax(pg_current_snapshot())
 OR "txid" = ANY (ARRAY(SELECT pg_snapshot_xip(pg_current_snapshot()))))) THEN
    UPDATE "public"."bridge_outbox" SET "txid" = pg_current_xact_id() WHERE ("txid" >= pg_snapshot_xmax(pg_current_snapshot())
 OR "txid" = ANY (ARRAY(SELECT pg_snapshot_xip(pg_current_snapshot()))));
    DELETE FROM "public"."bridge_state" WHERE starts_with(key, 'witness');
  END IF;
END
$bridge$;
WITH kept AS MATERIALIZED (
  SELECT ctid AS kept_at, ordering AS place, string_to_array(persistence_id, ' ') AS parts
  FROM "public"."bridge_outbox" WHERE starts_with(persistence_id, 'bridge-invalid-key:uncopied')
), located AS MATERIALIZED (
  SELECT kept_at, place, parts[2]::oid AS relation, parts[3]::tid AS row_at
  FROM kept WHERE EXISTS (SELECT FROM "public"."events" WHERE tableoid = parts[2]::oid
                          AND ctid = parts[3]::tid AND xmin = parts[4]::xid OFFSET 0)
), gone AS (
  DELETE FROM "public"."bridge_outbox" WHERE ctid = ANY (ARRAY(SELECT kept_at FROM located))
)
INSERT INTO "public"."bridge_outbox" (persistence_id, sequence_nr, payload, tags, "timestamp", event_type, metadata, event_key,
binary_payload, txid, ordering)
SELECT persistence_id, nr, payload, tags, "timestamp", event_type, metadata, event_key,
       binary_payload, pg_current_xact_id(), place
FROM (SELECT source.*, place, sequence_nr AS nr FROM located,
 LATERAL (SELECT * FROM (SELECT CASE WHEN (raw."persistence_id"::text) IS NULL OR raw."sequence_nr"::bigint IS NULL THEN 'bridge-invalid-key:' || encode(sha256(sha256(convert_to(json_build_array((raw."persistence_id"::text), raw."sequence_nr"::bigint, coalesce(raw."timestamp"::bigint, 0))::text, getdatabaseencoding()) || coalesce(convert_to(raw."payload"::text, getdatabaseencoding()), ''))), 'hex') ELSE CASE WHEN octet_length((raw."persistence_id"::text)) > 2048 OR (getdatabaseencoding() <> 'UTF8'
 AND ((raw."persistence_id"::text)) COLLATE "C" !~ ( E'{"SQL_ASCII": "^(?:[\\\\x01-\\\\x7f]|(?:[\\\\xc2-\\\\xdf]|\\\\xe0[\\\\xa0-\\\\xbf]|\\\\xed[\\\\x80-\\\\x9f]|(?:[\\\\xe1-\\\\xec\\\\xee\\\\xef]|\\\\xf0[\\\\x90-\\\\xbf]|[\\\\xf1-\\\\xf3][\\\\x80-\\\\xbf]|\\\\xf4[\\\\x80-\\\\x8f])[\\\\x80-\\\\xbf])[\\\\x80-\\\\xbf])*$", "LATIN3": "^[^\\\\xa5\\\\xae\\\\xbe\\\\xc3\\\\xd0\\\\xe3\\\\xf0]*$", "ISO_8859_6": "^[^\\\\xa1\\\\xa2\\\\xa3\\\\xa5\\\\xa6\\\\xa7\\\\xa8\\\\xa9\\\\xaa\\\\xab\\\\xae\\\\xaf\\\\xb0\\\\xb1\\\\xb2\\\\xb3\\\\xb4\\\\xb5\\\\xb6\\\\xb7\\\\xb8\\\\xb9\\\\xba\\\\xbc\\\\xbd\\\\xbe\\\\xc0\\\\xdb\\\\xdc\\\\xdd\\\\xde\\\\xdf\\\\xf3\\\\xf4\\\\xf5\\\\xf6\\\\xf7\\\\xf8\\\\xf9\\\\xfa\\\\xfb\\\\xfc\\\\xfd\\\\xfe\\\\xff]*$", "ISO_8859_7": "^[^\\\\xae\\\\xd2\\\\xff]*$", "ISO_8859_8": "^[^\\\\xa1\\\\xbf\\\\xc0\\\\xc1\\\\xc2\\\\xc3\\\\xc4\\\\xc5\\\\xc6\\\\xc7\\\\xc8\\\\xc9\\\\xca\\\\xcb\\\\xcc\\\\xcd\\\\xce\\\\xcf\\\\xd0\\\\xd1\\\\xd2\\\\xd3\\\\xd4\\\\xd5\\\\xd6\\\\xd7\\\\xd8\\\\xd9\\\\xda\\\\xdb\\\\xdc\\\\xdd\\\\xde\\\\xfb\\\\xfc\\\\xff]*$", "WIN874": "^[^\\\\x81\\\\x82\\\\x83\\\\x84\\\\x86\\\\x87\\\\x88\\\\x89\\\\x8a\\\\x8b\\\\x8c\\\\x8d\\\\x8e\\\\x8f\\\\x90\\\\x98\\\\x99\\\\x9a\\\\x9b\\\\x9c\\\\x9d\\\\x9e\\\\x9f\\\\xdb\\\\xdc\\\\xdd\\\\xde\\\\xfc\\\\xfd\\\\xfe\\\\xff]*$", "WIN1250": "^[^\\\\x81\\\\x83\\\\x88\\\\x90\\\\x98]*$", "WIN1251": "^[^\\\\x98]*$", "WIN1252": "^[^\\\\x81\\\\x8d\\\\x8f\\\\x90\\\\x9d]*$", "WIN1253": "^[^\\\\x81\\\\x88\\\\x8a\\\\x8c\\\\x8d\\\\x8e\\\\x8f\\\\x90\\\\x98\\\\x9a\\\\x9c\\\\x9d\\\\x9e\\\\x9f\\\\xaa\\\\xd2\\\\xff]*$", "WIN1254": "^[^\\\\x81\\\\x8d\\\\x8e\\\\x8f\\\\x90\\\\x9d\\\\x9e]*$", "WIN1255": "^[^\\\\x81\\\\x8a\\\\x8c\\\\x8d\\\\x8e\\\\x8f\\\\x90\\\\x9a\\\\x9c\\\\x9d\\\\x9e\\\\x9f\\\\xca\\\\xd9\\\\xda\\\\xdb\\\\xdc\\\\xdd\\\\xde\\\\xdf\\\\xfb\\\\xfc\\\\xff]*$", "WIN1257": "^[^\\\\x81\\\\x83\\\\x88\\\\x8a\\\\x8c\\\\x90\\\\x98\\\\x9a\\\\x9c\\\\x9f\\\\xa1\\\\xa5]*$", "WIN1258": "^[^\\\\x81\\\\x8a\\\\x8d\\\\x8e\\\\x8f\\\\x90\\\\x9a\\\\x9d\\\\x9e]*$"}'::jsonb ->> getdatabaseencoding()::text)) THEN 'bridge-invalid-key:' || encode(sha256(convert_to((raw."persistence_id"::text), getdatabaseencoding())), 'hex') ELSE (raw."persistence_id"::text) END END AS "persistence_id", coalesce(raw."sequence_nr"::bigint, 0) AS "sequence_nr", raw."payload"::text AS "payload", raw."tags"::text AS "tags", coalesce(raw."timestamp"::bigint, 0) AS "timestamp", NULL::text AS "event_type", NULL::text AS "metadata", coalesce(coalesce(raw."timestamp"::bigint, 0), 0) AS "moment", (raw."persistence_id"::text) AS "stored_id", raw."sequence_nr"::bigint AS "stored_nr", NULL::bytea AS "event_key", NULL::bytea AS "binary_payload", raw."ctid" AS "location", raw."tableoid" AS "tableoid" FROM "public"."events" AS raw WHERE true) AS source
          WHERE tableoid = relation AND location = row_at OFFSET 0) AS source) AS found
ON CONFLICT DO NOTHING;
COMMIT;
