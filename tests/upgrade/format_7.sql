BEGIN TRANSACTION;
CREATE TABLE bridge_outbox (
  -- AUTOINCREMENT: a plain rowid is handed out again once the highest row is purged.
  ordering       INTEGER PRIMARY KEY AUTOINCREMENT,
  persistence_id TEXT    NOT NULL,
  sequence_nr    INTEGER NOT NULL,
  payload        TEXT,
  tags           TEXT,
  "timestamp"    INTEGER,
  event_type     TEXT,
  metadata       TEXT,
  UNIQUE (persistence_id, sequence_nr)
);
INSERT INTO "bridge_outbox" VALUES(2,'parked',1,NULL,'red',1700000000000,NULL,NULL);
INSERT INTO "bridge_outbox" VALUES(3,'parked',2,'{}','red',1700000000000,NULL,NULL);
INSERT INTO "bridge_outbox" VALUES(4,'a',3,'{}','red',1700000000000,NULL,NULL);
INSERT INTO "bridge_outbox" VALUES(5,'parked',3,'{}','red',1700000000000,NULL,NULL);
INSERT INTO "bridge_outbox" VALUES(6,'b',1,'{}','red',1700000000000,NULL,NULL);
CREATE TABLE bridge_purged (
  persistence_id TEXT    NOT NULL,
  first_nr       INTEGER NOT NULL,
  last_nr        INTEGER NOT NULL,
  PRIMARY KEY (persistence_id, first_nr)
) WITHOUT ROWID;
INSERT INTO "bridge_purged" VALUES('a',2,2);
CREATE TABLE bridge_state (
  app     TEXT NOT NULL,
  journal TEXT NOT NULL,
  key     TEXT NOT NULL,
  value   TEXT NOT NULL,
  PRIMARY KEY (app, journal, key)
);
INSERT INTO "bridge_state" VALUES('','events','install','{"layout": "actor-ts", "install": "outbox", "table": "events"}');
INSERT INTO "bridge_state" VALUES('','events','system','71fb7559acdc1d1a73aaec37117d71a1');
INSERT INTO "bridge_state" VALUES('','events','installed_rowid','1');
INSERT INTO "bridge_state" VALUES('','events','audited','5 4');
INSERT INTO "bridge_state" VALUES('format7-app0','orders','witness','c3fd82b0d4a736456926203e4c6fdbc6');
INSERT INTO "bridge_state" VALUES('format7-app0','orders','outbox','{"life": "3bf5274acd2cd5408f9d304de21513f2", "system": "71fb7559acdc1d1a73aaec37117d71a1", "released": "3", "waiting": [["parked", 1, 2]], "later": null, "later_at_ms": 0}');
INSERT INTO "bridge_state" VALUES('format7-app0','orders','numbering','{"handed_out": null, "events": [[3, "parked", "2"], [2, "parked", "1"], [1, "a", "2"]]}');
INSERT INTO "bridge_state" VALUES('format7-app0','orders','witness_previous','d7f2b33049245eec136bd6beac81c224');
INSERT INTO "bridge_state" VALUES('','bridge_outbox','keys','1');
INSERT INTO "bridge_state" VALUES('','bridge_outbox','keys 0','[["a",2]]');
CREATE TABLE events (persistence_id TEXT NOT NULL, sequence_nr INTEGER NOT NULL, payload TEXT, tags TEXT, timestamp INTEGER NOT NULL, PRIMARY KEY (persistence_id, sequence_nr));
INSERT INTO "events" VALUES('a',1,'{}','red',1700000000000);
INSERT INTO "events" VALUES('a',2,'{}','red',1700000000000);
INSERT INTO "events" VALUES('parked',1,NULL,'red',1700000000000);
INSERT INTO "events" VALUES('parked',2,'{}','red',1700000000000);
INSERT INTO "events" VALUES('a',3,'{}','red',1700000000000);
INSERT INTO "events" VALUES('parked',3,'{}','red',1700000000000);
INSERT INTO "events" VALUES('b',1,'{}','red',1700000000000);
CREATE TRIGGER bridge_outbox_copy AFTER INSERT ON "events"
WHEN 1
BEGIN /* format 4 */
  INSERT INTO bridge_outbox
    (persistence_id, sequence_nr, payload, tags, "timestamp", event_type, metadata)
  VALUES (
    CASE WHEN CASE typeof(NEW."persistence_id") WHEN 'blob' THEN CASE length(NEW."persistence_id") WHEN 16 THEN lower(hex(substr(NEW."persistence_id", 1, 4)) || '-' || hex(substr(NEW."persistence_id", 5, 2)) || '-' ||
      hex(substr(NEW."persistence_id", 7, 2)) || '-' || hex(substr(NEW."persistence_id", 9, 2)) || '-' ||
      hex(substr(NEW."persistence_id", 11))) END
     ELSE CAST(NEW."persistence_id" AS TEXT) END IS NULL OR CASE WHEN CAST(NEW."sequence_nr" AS INTEGER) = NEW."sequence_nr" THEN CAST(NEW."sequence_nr" AS INTEGER) END IS NULL
         THEN CAST('bridge-invalid-key:' || hex(NEW."persistence_id") || '/' || hex(NEW."sequence_nr") || '/' || hex(NEW."timestamp") || '/' || coalesce(length(CAST(NEW."payload" AS BLOB)), '') || '/' ||
hex(substr(CAST(NEW."payload" AS BLOB), 1, 128)) || hex(substr(CAST(NEW."payload" AS BLOB), -128)) || CASE WHEN EXISTS (
                SELECT 1 FROM bridge_outbox AS copied
                WHERE copied.persistence_id = CAST('bridge-invalid-key:' || hex(NEW."persistence_id") || '/' || hex(NEW."sequence_nr") || '/' || hex(NEW."timestamp") || '/' || coalesce(length(CAST(NEW."payload" AS BLOB)), '') || '/' ||
hex(substr(CAST(NEW."payload" AS BLOB), 1, 128)) || hex(substr(CAST(NEW."payload" AS BLOB), -128)) AS BLOB))
              THEN hex(randomblob(8)) ELSE '' END AS BLOB)
         WHEN EXISTS (
  SELECT 1 FROM bridge_purged AS noted
  WHERE noted.persistence_id = CASE typeof(NEW."persistence_id") WHEN 'blob' THEN CASE length(NEW."persistence_id") WHEN 16 THEN lower(hex(substr(NEW."persistence_id", 1, 4)) || '-' || hex(substr(NEW."persistence_id", 5, 2)) || '-' ||
      hex(substr(NEW."persistence_id", 7, 2)) || '-' || hex(substr(NEW."persistence_id", 9, 2)) || '-' ||
      hex(substr(NEW."persistence_id", 11))) END
     ELSE CAST(NEW."persistence_id" AS TEXT) END
    AND CASE WHEN CAST(NEW."sequence_nr" AS INTEGER) = NEW."sequence_nr" THEN CAST(NEW."sequence_nr" AS INTEGER) END BETWEEN noted.first_nr AND noted.last_nr)
         THEN CAST('bridge-invalid-key:repeated/' || hex(randomblob(8)) || CASE typeof(NEW."persistence_id") WHEN 'blob' THEN CASE length(NEW."persistence_id") WHEN 16 THEN lower(hex(substr(NEW."persistence_id", 1, 4)) || '-' || hex(substr(NEW."persistence_id", 5, 2)) || '-' ||
      hex(substr(NEW."persistence_id", 7, 2)) || '-' || hex(substr(NEW."persistence_id", 9, 2)) || '-' ||
      hex(substr(NEW."persistence_id", 11))) END
     ELSE CAST(NEW."persistence_id" AS TEXT) END AS BLOB)
         WHEN EXISTS (
                SELECT 1 FROM bridge_outbox AS copied
                WHERE copied.persistence_id = CASE typeof(NEW."persistence_id") WHEN 'blob' THEN CASE length(NEW."persistence_id") WHEN 16 THEN lower(hex(substr(NEW."persistence_id", 1, 4)) || '-' || hex(substr(NEW."persistence_id", 5, 2)) || '-' ||
      hex(substr(NEW."persistence_id", 7, 2)) || '-' || hex(substr(NEW."persistence_id", 9, 2)) || '-' ||
      hex(substr(NEW."persistence_id", 11))) END
     ELSE CAST(NEW."persistence_id" AS TEXT) END AND copied.sequence_nr = CASE WHEN CAST(NEW."sequence_nr" AS INTEGER) = NEW."sequence_nr" THEN CAST(NEW."sequence_nr" AS INTEGER) END
                  AND CAST(copied.payload AS BLOB) IS NOT CAST(NEW."payload" AS BLOB))
         THEN CAST('bridge-invalid-key:' || hex(NEW."persistence_id") || '/' || hex(NEW."sequence_nr") || '/' || hex(NEW."timestamp") || '/' || coalesce(length(CAST(NEW."payload" AS BLOB)), '') || '/' ||
hex(substr(CAST(NEW."payload" AS BLOB), 1, 128)) || hex(substr(CAST(NEW."payload" AS BLOB), -128)) || '/duplicate' || hex(randomblob(8)) AS BLOB)
         ELSE CASE typeof(NEW."persistence_id") WHEN 'blob' THEN CASE length(NEW."persistence_id") WHEN 16 THEN lower(hex(substr(NEW."persistence_id", 1, 4)) || '-' || hex(substr(NEW."persistence_id", 5, 2)) || '-' ||
      hex(substr(NEW."persistence_id", 7, 2)) || '-' || hex(substr(NEW."persistence_id", 9, 2)) || '-' ||
      hex(substr(NEW."persistence_id", 11))) END
     ELSE CAST(NEW."persistence_id" AS TEXT) END END,
    coalesce(CASE WHEN CAST(NEW."sequence_nr" AS INTEGER) = NEW."sequence_nr" THEN CAST(NEW."sequence_nr" AS INTEGER) END, 0), NEW."payload", CAST(NEW."tags" AS TEXT), CASE WHEN CAST(NEW."timestamp" AS INTEGER) = NEW."timestamp" THEN CAST(NEW."timestamp" AS INTEGER)
     WHEN NEW."timestamp" IS NULL THEN 0
     WHEN CAST(NEW."timestamp" AS REAL) = NEW."timestamp" AND abs(CAST(NEW."timestamp" AS REAL)) < 9e18
     THEN CAST(NEW."timestamp" AS INTEGER) - (CAST(NEW."timestamp" AS REAL) < 0) END, NULL, NULL)
  ON CONFLICT (persistence_id, sequence_nr) DO NOTHING;
END;
DELETE FROM "sqlite_sequence";
INSERT INTO "sqlite_sequence" VALUES('bridge_outbox',6);
COMMIT;
