-- Statements on the application's outbox table. {journal_table} is its quoted name.

-- name: marks
SELECT COUNT(IF(is_sent, 1, NULL)), COUNT(IF(is_sent, NULL, 1)),
       COALESCE(MAX(IF(is_sent, moment, NULL)), 0),
       MAX(IF(is_sent OR mark REGEXP {unmarked}, NULL, mark))
FROM (SELECT {is_sent} AS is_sent, {moment} AS moment, {mark} AS mark
      FROM {journal_table} AS raw) AS marked

-- name: tag_lists
SELECT DISTINCT tag_list FROM (SELECT LEFT(CONVERT({tags} USING binary), 65536) AS tag_list
                               FROM {journal_table} AS raw LIMIT %(limit)s) AS chosen LIMIT 1000

-- name: may_go
{is_event} AND {is_old} AND CONVERT({id} USING binary) NOT IN %(parked)s
AND NOT (%(stand_ins)s AND LOCATE(%(stand_in)s, CONVERT({id} USING binary)) = 1)

-- name: not_repeated
-- A row may be unpublished if its key was repeated. LIMIT keeps this an index lookup.
(SELECT TRUE FROM bridge_keys AS repeated WHERE repeated.event_key = {repeat_key} LIMIT 1) IS NULL

-- name: older_datetime
-- These four compare the bare column, so that an index on it is used.
{column} > '1970-01-02' AND {column} < UTC_TIMESTAMP(6) - INTERVAL %(age_ms)s * 1000 MICROSECOND

-- name: older_timestamp
{column} > '1970-01-02' AND {column} < NOW(6) - INTERVAL %(age_ms)s * 1000 MICROSECOND

-- name: older_ms
{column} < UNIX_TIMESTAMP() * 1000 - %(age_ms)s

-- name: older_s
{column} < UNIX_TIMESTAMP() - %(age_ms)s / 1000

-- name: older_text
{time} BETWEEN 1 AND UNIX_TIMESTAMP() * 1000 - %(age_ms)s

-- name: old_rows
SELECT {primary_key}, {key}, NULL FROM {journal_table} AS raw WHERE {may_go} LIMIT %(limit)s

-- name: is_no_repeat
-- A key's number tells whether the trigger has seen every later row with that key.
({is_sent} OR CONVERT({event_id} USING utf8mb4) REGEXP %(uuid)s
 OR (SELECT earliest.number > %(unchecked)s FROM bridge_keys AS earliest
     WHERE earliest.event_key = {event_key} LIMIT 1))

-- name: was_read
-- LIMIT keeps these index lookups.
({is_sent}
 OR (SELECT TRUE FROM bridge_before AS noted
     WHERE noted.app = %(app)s AND noted.journal = %(journal)s
       AND noted.persistence_id = CONCAT(%(receipt)s, {key}) COLLATE {collation} LIMIT 1)
 OR (SELECT TRUE FROM bridge_before AS noted
     WHERE noted.app = %(app)s AND noted.journal = %(journal)s
       AND noted.persistence_id = {key} COLLATE {collation}
       AND noted.sequence_nr <= %(last_number)s LIMIT 1))

-- name: old_read_rows
SELECT {primary_key}, {key}, NULL FROM {journal_table} AS raw
WHERE {may_go} AND {was_read} LIMIT %(limit)s

-- name: confirm
SELECT {primary_key}, {key}, NULL, {key}, CONVERT(LEFT({event_id}, 100) USING binary), {was_read}
FROM {journal_table} AS raw FORCE INDEX (PRIMARY)
WHERE ({primary_key}) IN %(primary_keys)s AND {key} IN %(keys)s AND {may_go}

-- name: add_receipts
INSERT IGNORE INTO bridge_before (app, journal, persistence_id, sequence_nr)
SELECT %(app)s, %(journal)s, CONCAT(%(receipt)s, sent.digest), -(UNIX_TIMESTAMP() DIV 3600)
FROM JSON_TABLE(%(keys)s, '$[*]' COLUMNS (digest CHAR(32) CHARACTER SET utf8mb4 PATH '$')) AS sent

-- name: old_receipts
-- The margin is for a row that is in the log before it is visible.
SELECT RIGHT(persistence_id, 32) AS digest, TRUE AS is_receipt FROM bridge_before
WHERE app = %(app)s AND journal = %(journal)s AND persistence_id > %(receipt)s
  AND -sequence_nr < (UNIX_TIMESTAMP() - %(age_ms)s / 1000) / 3600 - 2

-- name: orphans
-- Unlike an anti join, this has no plan that scans the table once for each receipt.
SELECT digest FROM ({old_receipts} UNION ALL
                    SELECT {key} COLLATE {collation}, FALSE FROM {journal_table} AS raw) AS digests
GROUP BY digest HAVING MIN(is_receipt) LIMIT %(limit)s

-- name: delete_receipts
DELETE noted FROM bridge_before AS noted FORCE INDEX (PRIMARY)
WHERE noted.app = %(app)s AND noted.journal = %(journal)s AND noted.persistence_id IN %(receipts)s

-- name: copied_rows
-- A copy's id is its key's number. Without a copy, a row is published or part of the backfill.
SELECT {primary_key}, {key}, copied.ordering FROM {journal_table} AS raw
LEFT JOIN bridge_keys AS known ON known.event_key = {event_key}
LEFT JOIN bridge_outbox AS copied ON copied.ordering = known.number
WHERE {may_go} AND (known.number IS NOT NULL OR {is_sent})

-- name: old_copied_rows
{copied_rows} LIMIT %(limit)s

-- name: old_unrepeated_rows
{copied_rows} AND {was_read} LIMIT %(limit)s

-- name: settings
-- MySQL raises the wait to 1 s. In UTC no hour occurs twice.
SET SESSION innodb_lock_wait_timeout = 0, time_zone = '+00:00'

-- name: logs_statements
SELECT @@log_bin AND @@binlog_format = 'STATEMENT'

-- name: no_gap_locks
SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED

-- name: delete
-- The digest tells a listed row from one that has got its primary key since.
DELETE raw FROM {journal_table} AS raw FORCE INDEX (PRIMARY)
WHERE ({primary_key}) IN %(primary_keys)s AND {key} IN %(keys)s AND {may_go}
