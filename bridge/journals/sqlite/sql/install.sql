-- Statements that install and uninstall. `bridge.sql` has the tables of layout `bridge`.

-- name: create_outbox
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
)

-- name: create_purged
-- Ranges of sequence numbers whose outbox rows were purged.
CREATE TABLE IF NOT EXISTS bridge_purged (
  persistence_id TEXT    NOT NULL,
  first_nr       INTEGER NOT NULL,
  last_nr        INTEGER NOT NULL,
  PRIMARY KEY (persistence_id, first_nr)
) WITHOUT ROWID

-- name: create_trigger
-- A row that is deleted and reinserted stays one event, also with OR REPLACE and after its copy was
-- purged. A row without a usable key, or with another event's key, gets a stand-in id. That id is a
-- blob, which equals no event's id.
-- A row with the key of a purged event may be another event. It leaves a note, which relays drop if it
-- has the purged event's digest, and park otherwise.
-- The installed trigger is compared with this text, so a change to it needs a new format.
CREATE TRIGGER bridge_outbox_copy AFTER INSERT ON {journal_table}
WHEN {is_event}
BEGIN /* format 4 */
  INSERT INTO bridge_outbox
    (persistence_id, sequence_nr, payload, tags, "timestamp", event_type, metadata)
  VALUES (
    CASE WHEN {persistence_id} IS NULL OR {sequence_nr} IS NULL
         THEN CAST({stand_in} || CASE WHEN EXISTS (
                SELECT 1 FROM bridge_outbox AS copied
                WHERE copied.persistence_id = CAST({stand_in} AS BLOB))
              THEN hex(randomblob(8)) ELSE '' END AS BLOB)
         WHEN EXISTS (
  SELECT 1 FROM bridge_purged AS noted
  WHERE noted.persistence_id = {persistence_id}
    AND {sequence_nr} BETWEEN noted.first_nr AND noted.last_nr)
         THEN CAST('bridge-invalid-key:repeated/' || hex(randomblob(8)) || {persistence_id} AS BLOB)
         WHEN EXISTS (
                SELECT 1 FROM bridge_outbox AS copied
                WHERE copied.persistence_id = {persistence_id} AND copied.sequence_nr = {sequence_nr}
                  AND CAST(copied.payload AS BLOB) IS NOT CAST({payload} AS BLOB))
         THEN CAST({stand_in} || '/duplicate' || hex(randomblob(8)) AS BLOB)
         ELSE {persistence_id} END,
    coalesce({sequence_nr}, 0), {payload}, {tags}, {timestamp}, {event_type}, {metadata})
  ON CONFLICT (persistence_id, sequence_nr) DO NOTHING;
END

-- name: drop_trigger
DROP TRIGGER IF EXISTS bridge_outbox_copy

-- name: drop_read_table
DROP TABLE IF EXISTS {read_table}

-- name: drop_purged
DROP TABLE IF EXISTS bridge_purged

-- name: delete_checkpoints
DELETE FROM bridge_state WHERE key = 'outbox' OR (app, journal) = ('', 'bridge_outbox')

-- name: drop_state
DROP TABLE IF EXISTS bridge_state

-- name: objects
SELECT type || ' ' || name FROM sqlite_master
WHERE type IN ('table', 'trigger') AND name GLOB 'bridge_*'

-- name: last_rowid
SELECT coalesce(max(rowid), 0) FROM {journal_table}

-- name: bypassed
SELECT count(*) FROM (
  SELECT 1 FROM {journal_with_rowid} AS journal
  WHERE row_id > :installed AND {has_no_copy}
    AND NOT EXISTS (SELECT 1 FROM bridge_purged AS noted
                    WHERE noted.persistence_id = journal.persistence_id
                      AND journal.sequence_nr BETWEEN noted.first_nr AND noted.last_nr)
  LIMIT :limit)

-- name: duplicate_key
SELECT persistence_id, sequence_nr FROM {journal} AS journal
GROUP BY persistence_id, sequence_nr HAVING count(*) > 1 LIMIT 1

-- name: has_rows
SELECT EXISTS (SELECT 1 FROM {read_table})
