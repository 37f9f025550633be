-- A SQLite journal as bridge left it in format 1; format_1.json holds its topics.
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
INSERT INTO "bridge_outbox" VALUES(1,'a',2,'{}','red',1700000000000,NULL,NULL);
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
CREATE TABLE bridge_state (
  app     TEXT NOT NULL,
  journal TEXT NOT NULL,
  key     TEXT NOT NULL,
  value   TEXT NOT NULL,
  PRIMARY KEY (app, journal, key)
);
INSERT INTO "bridge_state" VALUES('','events','install','{"layout": "actor-ts", "install": "outbox", "table": "events"}');
INSERT INTO "bridge_state" VALUES('','events','system','884d28cdb53aec883a8b70a141e63e3e');
INSERT INTO "bridge_state" VALUES('','events','installed_rowid','1');
INSERT INTO "bridge_state" VALUES('format1-app0','orders','witness','7cf86e443bca352013d3f6f8f848aeeb');
INSERT INTO "bridge_state" VALUES('format1-app0','orders','outbox','{"life": "707f1f1ba5b866ee9fd9ca745d295985", "system": "884d28cdb53aec883a8b70a141e63e3e", "released": null, "waiting": [], "later": null, "later_at_ms": 0}');
CREATE TABLE events (persistence_id TEXT NOT NULL, sequence_nr INTEGER NOT NULL, payload TEXT, tags TEXT, timestamp INTEGER NOT NULL, PRIMARY KEY (persistence_id, sequence_nr));
INSERT INTO "events" VALUES('a',1,'{}','red',1700000000000);
INSERT INTO "events" VALUES('a',2,'{}','red',1700000000000);
INSERT INTO "events" VALUES('parked',1,NULL,'red',1700000000000);
INSERT INTO "events" VALUES('parked',2,'{}','red',1700000000000);
INSERT INTO "events" VALUES('a',3,'{}','red',1700000000000);
INSERT INTO "events" VALUES('parked',3,'{}','red',1700000000000);
INSERT INTO "events" VALUES('b',1,'{}','red',1700000000000);
CREATE TRIGGER bridge_outbox_copy AFTER INSERT ON "events" BEGIN
  INSERT INTO bridge_outbox
    (persistence_id, sequence_nr, payload, tags, "timestamp", event_type, metadata)
  SELECT persistence_id, sequence_nr, payload, tags, "timestamp", event_type, metadata
  FROM (SELECT NEW."persistence_id" AS "persistence_id", NEW."sequence_nr" AS "sequence_nr", NEW."payload" AS "payload", NEW."tags" AS "tags", NEW."timestamp" AS "timestamp", NULL AS "event_type", NULL AS "metadata", NEW."timestamp" AS "moment"  WHERE 1 AND 1) AS inserted
  WHERE NOT EXISTS (SELECT 1 FROM bridge_purged AS noted
                    WHERE noted.persistence_id = inserted.persistence_id
                      AND inserted.sequence_nr BETWEEN noted.first_nr AND noted.last_nr)
  ON CONFLICT (persistence_id, sequence_nr) DO NOTHING;
END;
DELETE FROM "sqlite_sequence";
INSERT INTO "sqlite_sequence" VALUES('bridge_outbox',6);
COMMIT;
