-- Binary log settings and positions, and the list of rows that predate the start position.

-- name: settings
SHOW GLOBAL VARIABLES WHERE variable_name IN (
  'log_bin', 'binlog_format', 'binlog_row_image', 'binlog_row_metadata', 'sync_binlog',
  'innodb_flush_log_at_trx_commit', 'gtid_mode', 'binlog_order_commits', 'basedir',
  'binlog_expire_logs_seconds', 'binlog_expire_logs_auto_purge')

-- name: rds_retention
SELECT value FROM mysql.rds_configuration WHERE name = 'binlog retention hours'

-- name: extent_mariadb
-- Returns the executed GTIDs, the purged GTIDs, and whether GTIDs are enabled.
SELECT @@GLOBAL.gtid_binlog_pos, '', 'ON'

-- name: extent_mysql
SELECT @@GLOBAL.gtid_executed, @@GLOBAL.gtid_purged, @@GLOBAL.gtid_mode

-- name: committing
-- MySQL: transactions that have a GTID but are not yet in gtid_executed, as uuid:number#session:….
SELECT @@GLOBAL.gtid_owned

-- name: status
-- Returns the file, the offset in it, and the included and excluded databases.
SHOW BINARY LOG STATUS

-- name: master_status
-- The same on MariaDB, and on MySQL before 8.2.
SHOW MASTER STATUS

-- name: files
SHOW BINARY LOGS

-- name: event
-- Returns the event at a file offset. Fails if no event starts there.
SHOW BINLOG EVENTS IN %(file)s FROM {offset} LIMIT 1

-- name: stored_name
-- The table's name as the server writes it to the binary log.
SELECT table_schema, table_name FROM information_schema.tables
WHERE table_schema = DATABASE() AND table_name = %(table)s

-- name: collations
-- From 10.10 on, MariaDB lists the ids of some collations in the second table only.
SELECT id, character_set_name FROM information_schema.collations WHERE id IS NOT NULL
/*M!101000 UNION SELECT id, character_set_name
           FROM information_schema.collation_character_set_applicability */

-- name: snapshot
-- The binary log position of a consistent snapshot.
SHOW STATUS WHERE variable_name IN ('Binlog_snapshot_file', 'Binlog_snapshot_position')

-- name: gtids_at
SELECT BINLOG_GTID_POS(%(file)s, %(offset)s)

-- name: keys
SELECT {stored_id}, sequence_nr FROM {journal} AS journal

-- name: forget_before
DELETE FROM bridge_before WHERE app = %(app)s AND journal = %(journal)s LIMIT 10000

-- name: add_before
INSERT INTO bridge_before (app, journal, persistence_id, sequence_nr)
SELECT %(app)s, %(journal)s, events.pid, events.nr
FROM JSON_TABLE(%(keys)s, '$[*]' COLUMNS (pid VARCHAR(255) CHARACTER SET utf8mb4 PATH '$[0]',
                                          nr BIGINT PATH '$[1]')) AS events
ON DUPLICATE KEY UPDATE sequence_nr = bridge_before.sequence_nr

-- name: before_is_empty
SELECT NOT EXISTS (SELECT 1 FROM bridge_before)

-- name: drop_before
DROP TABLE IF EXISTS bridge_before

-- name: lag_backfill
SELECT COUNT(*), MIN(time), MAX(time) FROM (
  SELECT journal.{time} AS time FROM {journal} AS journal
  WHERE {is_backfill} AND {unpublished} LIMIT %(limit)s) AS waiting

-- name: create_listed
CREATE TEMPORARY TABLE bridge_listed (
  persistence_id VARCHAR(255) NOT NULL,
  sequence_nr    BIGINT       NOT NULL,
  transactions   BIGINT       NOT NULL,
  number         BIGINT       NOT NULL,
  PRIMARY KEY (persistence_id, sequence_nr)
) ENGINE = InnoDB, CHARACTER SET utf8mb4, COLLATE {collation}

-- name: list
REPLACE INTO bridge_listed (persistence_id, sequence_nr, transactions, number)
SELECT events.pid, events.nr, events.transactions, events.number
FROM JSON_TABLE(%(rows)s, '$[*]' COLUMNS (pid VARCHAR(255) CHARACTER SET utf8mb4 PATH '$[0]',
                                          nr BIGINT PATH '$[1]',
                                          transactions BIGINT PATH '$[2]',
                                          number BIGINT PATH '$[3]')) AS events

-- name: logged_rows
-- The limit makes the server decode each value once, and not in each expression that reads it.
(SELECT bridge_row, {selected}
 FROM JSON_TABLE('{rows}', '$[*]' COLUMNS (bridge_row FOR ORDINALITY, {declared})) AS sent
 LIMIT {count})

-- name: evaluate
-- Returns strings as bytes, which no driver fails to decode.
SELECT {is_event}, CONVERT({persistence_id} USING binary), COALESCE({number}, 0), {time},
       CONVERT({payload} USING binary), CONVERT({tags} USING binary),
       CONVERT({event_type} USING binary), CONVERT({metadata} USING binary)
FROM {source} AS raw ORDER BY raw.bridge_row

-- name: clock_us
SELECT TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))

-- name: floor
SELECT MAX(age) FROM {waiting} AS waiting

-- name: remove_before
DELETE FROM bridge_before
WHERE app = %(app)s AND journal = %(journal)s AND persistence_id IN %(keys)s

-- name: has_before
SELECT EXISTS (SELECT 1 FROM bridge_before WHERE app = %(app)s AND journal = %(journal)s)

-- name: highest_before
SELECT persistence_id, MAX(sequence_nr) FROM bridge_before
WHERE app = %(app)s AND journal = %(journal)s AND persistence_id IN %(ids)s GROUP BY persistence_id

-- name: remove_before_events
DELETE FROM bridge_before
WHERE app = %(app)s AND journal = %(journal)s AND (persistence_id, sequence_nr) IN %(keys)s

-- name: kept_keys
SELECT event_key FROM {waiting} AS waiting WHERE event_key IN %(keys)s

-- name: kept_events
SELECT persistence_id, sequence_nr FROM {journal} AS journal WHERE (raw_id, raw_nr) IN %(keys)s

-- name: grants
SHOW GRANTS

-- name: is_base_table
SELECT EXISTS (SELECT 1 FROM information_schema.tables
               WHERE table_schema = %(database)s AND table_name = %(table)s AND table_type <> 'VIEW')

-- name: trigger_bodies
SELECT action_statement, event_manipulation FROM information_schema.triggers
WHERE event_object_schema = %(database)s AND event_object_table = %(table)s

-- name: sum_old_rows
SELECT COUNT(*), COALESCE(SUM(CRC32(event_key)), 0)
FROM (SELECT event_key FROM {waiting} AS waiting
      WHERE COALESCE(age, 0) = 0 OR age <= {floor} LIMIT {limit}) AS old_rows
