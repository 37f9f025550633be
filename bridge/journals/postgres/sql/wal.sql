-- Statements of the ordering `wal`. {table}, {before}, {state} and {row_type} are quoted identifiers,
-- {app}, {journal}, {slot} and {snapshot} quoted texts.

-- name: names
-- Slots belong to the whole server, so the database is a part of their names.
SELECT oid::text FROM pg_catalog.pg_database WHERE datname = pg_catalog.current_database()

-- name: look
-- Places in the log as numbers of bytes. What identifies the publication changes with each change of
-- it, even one that was taken back.
SELECT (pg_current_wal_flush_lsn() - '0/0')::bigint AS flushed,
       slot.wal_status AS kept,
       (slot.confirmed_flush_lsn - '0/0')::bigint AS confirmed,
       (pg_current_wal_insert_lsn() - slot.restart_lsn)::bigint AS retained,
       slot.safe_wal_size AS left,
       (SELECT string_agg(concat_ws(':', p.oid, p.xmin, r.oid, r.xmin, r.prrelid), ',' ORDER BY r.oid)
        FROM pg_catalog.pg_publication AS p
        LEFT JOIN pg_catalog.pg_publication_rel AS r ON r.prpubid = p.oid
        WHERE p.pubname = {slot}) AS publication,
       -- Generated columns are not in the log.
       ARRAY(SELECT CASE WHEN attgenerated::text = '' THEN attname::text END
             FROM pg_catalog.pg_attribute
             WHERE attrelid = to_regclass({table_text}) AND attnum > 0 AND NOT attisdropped
             ORDER BY attnum) AS columns
FROM (SELECT) AS always
LEFT JOIN pg_catalog.pg_replication_slots AS slot
  ON slot.slot_name = {slot} AND slot.database = pg_catalog.current_database()

-- name: streamed
-- Rows as the log has them, read by the same expressions as those of the table.
SELECT {columns}, ordinality
FROM {logged} AS journal WHERE NOT {is_history} ORDER BY ordinality

-- name: streamed_keys
SELECT persistence_id::text, sequence_nr
FROM {logged} AS journal ORDER BY ordinality

-- name: count
SELECT count(*), false, min({time}), max({time})
FROM {logged} AS journal WHERE NOT {is_history}

-- name: create_before
CREATE TABLE IF NOT EXISTS {before} (
  app text NOT NULL,
  journal text NOT NULL,
  persistence_id text COLLATE "C" NOT NULL,
  first_nr bigint NOT NULL,
  last_nr bigint NOT NULL,
  PRIMARY KEY (app, journal, persistence_id, first_nr)
)

-- name: grant_before
GRANT SELECT, INSERT, DELETE ON TABLE {before} TO {role}

-- name: create_publication
CREATE PUBLICATION {slot_id} FOR TABLE {table}
WITH (publish = 'insert', publish_via_partition_root = true)

-- name: drop_publication
DROP PUBLICATION IF EXISTS {slot_id}

-- name: create_slot
CREATE_REPLICATION_SLOT {slot_id} LOGICAL pgoutput EXPORT_SNAPSHOT

-- name: drop_slot
SELECT pg_drop_replication_slot(slot_name) FROM pg_catalog.pg_replication_slots
WHERE slot_name = {slot}

-- name: begin_as_of
BEGIN ISOLATION LEVEL REPEATABLE READ

-- name: as_of
SET TRANSACTION SNAPSHOT {snapshot}

-- name: committing
-- Transactions that the snapshot takes for ended and that still hold their own lock. Locks name
-- them by 32 bits: it is the id that lies nearest to the snapshot.
SELECT l.transactionid::text
FROM pg_catalog.pg_locks AS l,
     pg_catalog.pg_current_snapshot() AS seen,
     LATERAL (SELECT pg_catalog.pg_snapshot_xmax(seen)::text::bigint - 2147483648) AS far (back)
WHERE l.locktype = 'transactionid' AND l.mode = 'ExclusiveLock' AND l.granted
  AND pg_catalog.pg_visible_in_snapshot(
        (back + ((l.transactionid::text::bigint - back) & 4294967295))::text::xid8, seen)

-- name: forget_before
DELETE FROM {before} WHERE app = {app} AND journal = {journal}

-- name: note_before
-- Runs of numbers: one for each entity, if none is left out.
INSERT INTO {before}
SELECT {app}, {journal}, persistence_id::text, min(sequence_nr), max(sequence_nr)
FROM (SELECT persistence_id, sequence_nr,
             sequence_nr - row_number() OVER (PARTITION BY persistence_id ORDER BY sequence_nr) AS run
      FROM {source} AS journal) AS numbered
GROUP BY persistence_id, run

-- An entity whose first events were gone by then, among some.
-- name: cut_before
SELECT persistence_id, min(first_nr)
FROM (SELECT persistence_id, first_nr FROM {before} WHERE app = {app} AND journal = {journal}
      ORDER BY persistence_id, first_nr LIMIT {limit}) AS looked_at
GROUP BY persistence_id HAVING min(first_nr) > 1 LIMIT 1

-- name: slot
SELECT value FROM {state} WHERE app = {app} AND journal = {journal} AND key = 'slot'

-- name: note_slot
INSERT INTO {state} (app, journal, key, value) VALUES ({app}, {journal}, 'slot', {value})
ON CONFLICT (app, journal, key) DO UPDATE SET value = excluded.value

-- name: forget_witnesses
-- Cursors from before know nothing of what was written between two slots.
DELETE FROM {state} WHERE app = {app} AND journal = {journal} AND starts_with(key, 'witness')

-- name: drop_before
DO $bridge$
BEGIN
  IF to_regclass({before_text}) IS NOT NULL THEN
    DELETE FROM {before} WHERE app = {app} AND journal = {journal};
    IF NOT EXISTS (SELECT FROM {before}) THEN
      DROP TABLE {before};
    END IF;
  END IF;
END
$bridge$

-- name: advance
SELECT pg_replication_slot_advance({slot}, {lsn})

-- name: server
SELECT current_setting('wal_level'),
       pg_size_bytes(nullif(current_setting('max_slot_wal_keep_size'), '-1')),
       (SELECT rolreplication OR rolsuper FROM pg_catalog.pg_roles WHERE rolname = current_user)
         OR EXISTS (SELECT FROM pg_catalog.pg_roles
                    WHERE rolname = 'rds_replication' AND pg_has_role(oid, 'USAGE')),
       current_setting('max_replication_slots')::int
         - (SELECT count(*) FROM pg_catalog.pg_replication_slots)
