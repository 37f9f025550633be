-- Catalog queries about the server and the tables.

-- name: variables
SHOW GLOBAL VARIABLES WHERE variable_name IN (
  'version', 'server_id', 'read_only', 'wsrep_on', 'auto_increment_increment',
  'innodb_flush_log_at_trx_commit')

-- name: flushed
-- The redo log's current LSN and its flushed LSN.
SHOW GLOBAL STATUS WHERE variable_name IN ('Innodb_lsn_current', 'Innodb_lsn_flushed')

-- name: columns
SELECT column_name, data_type, collation_name, extra, column_key, column_type, character_maximum_length
FROM information_schema.columns
WHERE table_schema = DATABASE() AND table_name = %(table)s

-- name: engine
SELECT engine FROM information_schema.tables
WHERE table_schema = DATABASE() AND table_name = %(table)s
  AND table_type IN ('BASE TABLE', 'SYSTEM VERSIONED')

-- name: is_versioned
SELECT EXISTS (SELECT 1 FROM information_schema.tables
               WHERE table_schema = DATABASE() AND table_name = %(table)s AND table_type = 'SYSTEM VERSIONED')

-- name: in_use
-- MySQL only: whether an open transaction has touched the table.
SELECT EXISTS (SELECT 1 FROM performance_schema.metadata_locks
               WHERE object_type = 'TABLE' AND object_schema = DATABASE() AND object_name = %(table)s)

-- name: unique_keys
SELECT index_name, column_name FROM information_schema.statistics
WHERE table_schema = DATABASE() AND table_name = %(table)s AND non_unique = 0

-- name: blockers
-- Open transactions that have changed rows in any table. A prepared transaction has no session.
-- InnoDB shows their start in the zone of the server's machine.
SELECT trx.trx_id, NULLIF(trx.trx_mysql_thread_id, 0), session.user, session.command,
       TIMESTAMPDIFF(MICROSECOND, trx.trx_started, CONVERT_TZ(NOW(6), '+00:00', 'SYSTEM')) / 1000000.0
FROM information_schema.innodb_trx AS trx
LEFT JOIN information_schema.processlist AS session ON session.id = trx.trx_mysql_thread_id
WHERE trx.trx_rows_modified > 0 ORDER BY trx.trx_started LIMIT 100

-- name: cut_entity
-- Samples entities for one whose first events were deleted. One index lookup per entity.
SELECT CONVERT(CONVERT(persistence_id USING utf16) USING utf8mb4), first_nr
FROM (SELECT persistence_id, MIN(sequence_nr) AS first_nr FROM {journal}
      GROUP BY persistence_id LIMIT %(limit)s) AS heads
WHERE first_nr > 1 LIMIT 1

-- name: objects
SELECT CONCAT('table ', table_name) FROM information_schema.tables
WHERE table_schema = DATABASE() AND LEFT(table_name, 7) = 'bridge_'
UNION ALL
SELECT CONCAT('trigger ', trigger_name) FROM information_schema.triggers
WHERE trigger_schema = DATABASE() AND LEFT(trigger_name, 7) = 'bridge_'
  AND (%(uses_triggers)s OR event_object_table = %(table)s)
UNION ALL
SELECT CONCAT('procedure ', routine_name) FROM information_schema.routines
WHERE routine_schema = DATABASE() AND routine_name = 'bridge_probe'
