-- What `bridge init` created in format 1. Never change this file.

CREATE TABLE IF NOT EXISTS bridge_state (
  app     TEXT NOT NULL,
  journal TEXT NOT NULL,
  key     TEXT NOT NULL,
  value   TEXT NOT NULL,
  PRIMARY KEY (app, journal, key)
);

CREATE TABLE IF NOT EXISTS bridge_outbox (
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

CREATE TABLE IF NOT EXISTS bridge_purged (
  persistence_id TEXT    NOT NULL,
  first_nr       INTEGER NOT NULL,
  last_nr        INTEGER NOT NULL,
  PRIMARY KEY (persistence_id, first_nr)
) WITHOUT ROWID;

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

INSERT INTO bridge_state VALUES ('', 'events', 'system', '0123456789abcdef0123456789abcdef'),
  ('', 'events', 'install', '{"layout": "actor-ts", "install": "outbox", "table": "events"}');
