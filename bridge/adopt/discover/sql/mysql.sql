-- name: begin
SET SESSION lock_wait_timeout = {seconds};
START TRANSACTION READ ONLY

-- name: limit_mariadb
SET SESSION max_statement_time = {seconds}

-- name: limit_mysql
SET SESSION max_execution_time = {seconds}000

-- name: executed_gtids
-- SHOW VARIABLES cuts a long value.
SELECT @@GLOBAL.gtid_executed

-- name: columns
-- MariaDB prints a missing default as 'NULL'.
SELECT table_schema, table_name, column_name,
       IF(column_type IN ('binary(16)', 'tinyint(1)'), column_type, data_type),
       is_nullable = 'YES', extra = 'auto_increment', COALESCE(column_default, 'NULL') <> 'NULL',
       column_type, COALESCE(column_default, 'NULL') <> 'NULL'
FROM information_schema.columns WHERE {wanted}
ORDER BY 1, 2, ordinal_position

-- name: readable
table_schema = DATABASE() AND table_name IN (
  SELECT table_name FROM information_schema.tables
  WHERE table_schema = DATABASE() AND table_type <> 'VIEW')

-- name: matching
LOWER(table_schema) LIKE LOWER(:schema) AND LOWER(table_name) LIKE LOWER(:table)

-- name: unique_keys
SELECT '', table_name, index_name, column_name FROM information_schema.statistics
WHERE table_schema = DATABASE() AND non_unique = 0
ORDER BY index_name <> 'PRIMARY', index_name

-- name: text
LEFT(CONVERT({column} USING utf8mb4), {limit})

-- name: boolean
-- As a string, bit(1) is the byte 0 or 1.
CAST({column} + 0 AS CHAR)

-- name: bytes
LEFT({column}, {limit})

-- name: local_clock
SELECT @@global.time_zone, RIGHT(CONCAT('+', TIME_FORMAT(TIMEDIFF(CONVERT_TZ(NOW(), '+00:00',
  @@global.time_zone), NOW()), '%H:%i')), 6), column_default REGEXP '^(?i)(current_timestamp|now)'
FROM information_schema.columns WHERE data_type <> 'timestamp'
  AND table_schema = DATABASE() AND table_name = :table AND column_name = :column

-- name: session
SELECT CURRENT_USER(), DATABASE(), engine FROM information_schema.tables
WHERE table_schema = DATABASE() AND table_name = :table
