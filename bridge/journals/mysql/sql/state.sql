-- Reads and writes `bridge_state`. Rows about the database itself have an empty app.

-- name: read
SELECT `key`, value FROM bridge_state WHERE app = %(app)s AND journal = %(journal)s

-- name: lock
SELECT value FROM bridge_state
WHERE app = '' AND journal = %(journal)s AND `key` = 'system' FOR UPDATE

-- name: write
INSERT INTO bridge_state (app, journal, `key`, value)
VALUES (%(app)s, %(journal)s, %(key)s, %(value)s)
ON DUPLICATE KEY UPDATE value = %(value)s

-- name: write_once
INSERT INTO bridge_state (app, journal, `key`, value)
VALUES (%(app)s, %(journal)s, %(key)s, %(value)s)
ON DUPLICATE KEY UPDATE value = bridge_state.value

-- name: get
SELECT value FROM bridge_state WHERE app = %(app)s AND journal = %(journal)s AND `key` = %(key)s

-- name: all_values
SELECT value FROM bridge_state WHERE `key` = %(key)s

-- name: compare_and_set
UPDATE bridge_state SET value = %(value)s
WHERE app = %(app)s AND journal = %(journal)s AND `key` = %(key)s AND value = %(before)s

-- name: was_purged
SELECT EXISTS (SELECT 1 FROM bridge_purged)
    OR EXISTS (SELECT 1 FROM bridge_state
               WHERE app = '' AND journal = 'bridge_outbox' AND `key` = 'purged_numbers')

-- name: forget
DELETE FROM bridge_state WHERE app = %(app)s AND journal = %(journal)s AND `key` = %(key)s

-- name: forget_witnesses
DELETE FROM bridge_state WHERE app = %(app)s AND journal = %(journal)s AND `key` LIKE 'witness%%'

-- name: is_empty
SELECT NOT EXISTS (SELECT 1 FROM bridge_state)

-- name: role_mariadb
SELECT @@GLOBAL.read_only, @@GLOBAL.innodb_read_only, @@GLOBAL.server_id

-- name: role_mysql
-- An Aurora reader has innodb_read_only, but not necessarily read_only.
SELECT @@GLOBAL.read_only, @@GLOBAL.innodb_read_only, @@GLOBAL.server_uuid

-- name: gtids_mariadb
-- A replica that executes statements again may give the rows other ids.
SELECT IF(@@GLOBAL.log_bin AND @@GLOBAL.binlog_format <> 'STATEMENT', @@GLOBAL.gtid_binlog_pos, '')

-- name: gtids_mysql
SELECT IF(@@GLOBAL.gtid_mode = 'ON' AND @@GLOBAL.binlog_format <> 'STATEMENT',
          @@GLOBAL.gtid_executed, '')

-- name: lacking_mysql
SELECT GTID_SUBTRACT(%(needed)s, @@GLOBAL.gtid_executed)

-- name: known_mariadb
-- The last GTID of each domain and server in the log, and the last that was applied as a replica.
SELECT @@GLOBAL.gtid_binlog_state, @@GLOBAL.gtid_slave_pos

-- name: replica_settings
SHOW GLOBAL VARIABLES WHERE Variable_name IN (
  'replica_parallel_workers', 'replica_preserve_commit_order',
  'slave_parallel_workers', 'slave_preserve_commit_order',
  'slave_parallel_threads', 'gtid_binlog_pos')
