-- Statements on the application's outbox table {journal_table}. Most other placeholders are the layout's
-- expressions on the row `raw`. {event_key} is the row's digest, and {key} the same in hex. {number} is
-- `copied_number` with a trigger, else `backfill_number`. LIMIT 1 keeps a subquery an index lookup.

-- name: delete_logged_rows
-- Only this statement and the next delete the application's rows. The digest distinguishes a listed row
-- from one that has got its primary key since. {deleted_from} is one of the two statements after these.
DELETE raw FROM {deleted_from}
WHERE ({primary_key}) IN %(primary_keys)s AND {key} IN %(keys)s

-- name: delete_copied_rows
-- The trigger does not copy a row that repeats a digest, and records {repeat_key}. Such a row stays.
DELETE raw FROM {deleted_from}
WHERE ({primary_key}) IN %(primary_keys)s AND {key} IN %(keys)s
  AND ({is_sent}
       OR (SELECT TRUE FROM bridge_keys AS repeated WHERE repeated.event_key = {repeat_key} LIMIT 1) IS NULL)

-- name: table_by_key
-- MariaDB fails at once at a locked row, because `no_lock_wait` allows no wait.
{journal_table} AS raw FORCE INDEX ({key_index})

-- name: table_locked_first
-- MySQL would wait for a locked row while it holds the others. If the application then needs one of those,
-- the server may end the deadlock by rolling back the application. So all rows are locked first, without a
-- wait. LIMIT keeps that a step of its own.
(SELECT {primary_key} FROM {journal_table} AS raw FORCE INDEX ({key_index})
 WHERE ({primary_key}) IN %(primary_keys)s LIMIT 1000000 FOR UPDATE NOWAIT) AS locked
STRAIGHT_JOIN {journal_table} AS raw FORCE INDEX ({key_index}) ON ({primary_key}) = ({locked_key})

-- name: marks
SELECT COUNT(IF(is_sent, 1, NULL)), COUNT(IF(is_sent, NULL, 1)),
       COALESCE(MAX(IF(is_sent, moment, NULL)), 0),
       MAX(IF(is_sent OR mark REGEXP {unmarked}, NULL, mark)), MIN(IF(is_sent, NULL, moment))
FROM (SELECT {is_sent} AS is_sent, {moment} AS moment, {mark} AS mark
      FROM {journal_table} AS raw) AS marked

-- name: overtaken
SELECT CONVERT({id} USING binary), CONVERT({tags} USING binary) FROM {journal_table} AS raw
GROUP BY 1, 2 HAVING MAX(IF({is_sent}, {moment}, NULL)) > MIN(IF({is_sent}, NULL, {moment}))

-- name: tag_lists
SELECT DISTINCT tag_list FROM (SELECT LEFT(CONVERT({tags} USING binary), 65536) AS tag_list
                               FROM {journal_table} AS raw LIMIT %(limit)s) AS chosen LIMIT 1000

-- name: older_time
-- These three compare the bare column, so that an index on it is used. The session is in UTC.
{column} < NOW(6) + INTERVAL {east_h} HOUR - INTERVAL %(age_ms)s * 1000 MICROSECOND
AND {column} > '1970-01-02' AND {time} < UNIX_TIMESTAMP(NOW(6)) * 1000 - %(age_ms)s

-- name: older_ms
{column} < UNIX_TIMESTAMP() * 1000 - %(age_ms)s

-- name: older_s
{column} < UNIX_TIMESTAMP() - %(age_ms)s / 1000

-- name: older_text
{time} BETWEEN 1 AND UNIX_TIMESTAMP() * 1000 - %(age_ms)s

-- name: row_without_time
SELECT TRUE FROM {journal_table} AS raw WHERE {time_column} IS NULL AND {is_event} LIMIT 1

-- name: old_logged_rows
-- A payload that is NULL or JSON's null may be a tombstone.
SELECT {primary_key}, NULL, {key}, CONVERT(LEFT({event_id}, 100) USING binary),
       CONVERT({id} USING binary), LEFT(CONVERT({tags} USING binary), 65536), {is_sent},
       COALESCE(CONVERT({payload} USING binary) = 'null', TRUE),
       COALESCE((SELECT GROUP_CONCAT(-noted.sequence_nr) FROM bridge_before AS noted
                 WHERE noted.app = %(app)s AND noted.journal = %(journal)s
                   AND noted.persistence_id = CONCAT(%(receipt)s, {key}) COLLATE {collation}), {number})
FROM {journal_table} AS raw WHERE {is_event} AND {is_old} LIMIT %(limit)s

-- name: old_copied_rows
-- A copy's id is its key's number. Without a copy, a row is published or part of the backfill.
-- A repeated row gets no number. Up to the number `unchecked`, repeats left no trace.
SELECT {primary_key}, copied.ordering, {key}, CONVERT(LEFT({event_id}, 100) USING binary),
       CONVERT({id} USING binary), LEFT(CONVERT({tags} USING binary), 65536), {is_sent},
       COALESCE(CONVERT({payload} USING binary) = 'null', TRUE),
       IF((SELECT TRUE FROM bridge_keys AS repeated WHERE repeated.event_key = {repeat_key} LIMIT 1) IS NULL
          AND (known.number > %(unchecked)s OR CONVERT({event_id} USING utf8mb4) REGEXP %(uuid)s),
          known.number, NULL)
FROM {journal_table} AS raw
LEFT JOIN bridge_keys AS further ON further.event_key = {variant_key}
LEFT JOIN bridge_keys AS known ON known.event_key = COALESCE(further.event_key, {event_key})
LEFT JOIN bridge_outbox AS copied ON copied.ordering = known.number
WHERE {is_event} AND {is_old} LIMIT %(limit)s

-- name: copied_number
COALESCE((SELECT known.number FROM bridge_keys AS known WHERE known.event_key = {variant_key} LIMIT 1),
         (SELECT known.number FROM bridge_keys AS known WHERE known.event_key = {event_key} LIMIT 1))

-- name: backfill_number
(SELECT noted.sequence_nr FROM bridge_before AS noted
 WHERE noted.app = %(app)s AND noted.journal = %(journal)s
   AND noted.persistence_id = {key} COLLATE {collation} LIMIT 1)

-- name: receipts
-- The numbers of each digest: from its receipts, or else from the backfill.
SELECT listed.digest, COALESCE(
  (SELECT GROUP_CONCAT(-sequence_nr) FROM bridge_before WHERE app = %(app)s AND journal = %(journal)s
   AND persistence_id = CONCAT(%(receipt)s, listed.digest) COLLATE {collation}),
  (SELECT sequence_nr FROM bridge_before WHERE app = %(app)s AND journal = %(journal)s
   AND persistence_id = listed.digest COLLATE {collation} LIMIT 1))
FROM JSON_TABLE(%(keys)s, '$[*]'
                COLUMNS (n FOR ORDINALITY, digest CHAR(32) CHARACTER SET utf8mb4 PATH '$')) AS listed

-- name: shared_numbers
-- The digest compares ids byte by byte, whatever their type and collation. MySQL 9.6 has only SHA2.
SELECT number
FROM (SELECT {number} AS number FROM {journal_table} AS raw
      JOIN (SELECT SHA2({event_id}, 256) AS id FROM {journal_table} AS raw
            GROUP BY 1 HAVING COUNT(*) > 1) AS repeated_ids
      ON repeated_ids.id = SHA2({event_id}, 256)) AS numbered
WHERE number IS NOT NULL GROUP BY number HAVING COUNT(*) > 1 ORDER BY number

-- name: highest_copied
SELECT known.number FROM bridge_keys AS known
WHERE NOT EXISTS (SELECT 1 FROM bridge_outbox WHERE ordering = known.number AND ordering > %(read)s)
ORDER BY known.number DESC LIMIT 1

-- name: sent
-- Events of the binary log. `digest` is that of the payload.
JSON_TABLE(CONVERT(FROM_BASE64('{events}') USING utf8mb4), '$[*]' COLUMNS (
  event_id LONGTEXT CHARACTER SET utf8mb4 PATH '$[0]', id TEXT CHARACTER SET utf8mb4 PATH '$[1]',
  digest VARCHAR(64) CHARACTER SET utf8mb4 PATH '$[2]', number BIGINT PATH '$[3]'))

-- name: add_receipts
-- `bridge.journals.shared.outbox_table` explains the prefix and the negated number.
INSERT IGNORE INTO bridge_before (app, journal, persistence_id, sequence_nr)
SELECT %(app)s, %(journal)s, CONCAT(%(receipt)s, HEX({sent_key})), -sent.number FROM {sent} AS sent

-- name: add_bundles
-- Six digests fill the column. LIMIT computes them before the sort.
INSERT IGNORE INTO bridge_before (app, journal, persistence_id, sequence_nr)
SELECT %(app)s, %(journal)s,
       CONCAT_WS(' ', %(prefix)s, MIN(number), GROUP_CONCAT(HEX(event_key) ORDER BY number SEPARATOR ' ')),
       -MIN(number)
FROM (SELECT number, {sent_key} AS event_key FROM {sent} AS sent LIMIT 1000000) AS keyed GROUP BY number DIV 6

-- name: bundles
-- Those that are due by the database's clock, which also decides the age of the rows.
SELECT persistence_id FROM bridge_before
WHERE app = %(app)s AND journal = %(journal)s AND persistence_id > %(after)s AND sequence_nr < 0
  AND persistence_id < CONCAT('reads', LPAD(LEAST(UNIX_TIMESTAMP() + %(ahead_s)s, %(max_s)s), 10, '0'))
                       COLLATE {collation}
ORDER BY persistence_id LIMIT %(limit)s

-- name: add_receipts_by_key
INSERT IGNORE INTO bridge_before (app, journal, persistence_id, sequence_nr)
SELECT %(app)s, %(journal)s, CONCAT(%(receipt)s, digest), -number
FROM JSON_TABLE(%(receipts)s, '$[*]' COLUMNS (number BIGINT PATH '$[0]',
                                              digest CHAR(32) CHARACTER SET utf8mb4 PATH '$[1]')) AS sent

-- name: first_of_backfill
-- A bare digest sorts before all receipts.
SELECT persistence_id FROM bridge_before
WHERE app = %(app)s AND journal = %(journal)s AND persistence_id < %(receipt)s LIMIT 1

-- name: delete_receipts
-- With an IN list, MariaDB may scan all receipts, and fail at one that is being written.
DELETE noted
FROM JSON_TABLE(%(entries)s, '$[*]' COLUMNS (entry VARCHAR(255) CHARACTER SET utf8mb4 PATH '$')) AS listed
STRAIGHT_JOIN bridge_before AS noted FORCE INDEX (PRIMARY)
WHERE noted.app = %(app)s AND noted.journal = %(journal)s AND noted.persistence_id = listed.entry COLLATE {collation}

-- name: has_orphans
-- A receipt or a bundle has one digest for each 33 characters.
SELECT SUM(LENGTH(persistence_id) DIV 33) > (SELECT COUNT(*) FROM {journal_table})
FROM (SELECT DISTINCT persistence_id FROM bridge_before
      WHERE app = %(app)s AND journal = %(journal)s AND persistence_id > %(receipt)s) AS entries

-- name: orphans
-- Unlike an anti join, this has no plan that scans the table once for each receipt.
SELECT digest
FROM (SELECT RIGHT(persistence_id, 32) AS digest, TRUE AS is_receipt FROM bridge_before
      WHERE app = %(app)s AND journal = %(journal)s AND persistence_id > %(receipt)s
        AND persistence_id < 'reads' AND -sequence_nr <= %(up_to)s
      UNION ALL SELECT {key} COLLATE {collation}, FALSE FROM {journal_table} AS raw) AS digests
GROUP BY digest HAVING MIN(is_receipt) LIMIT %(limit)s

-- name: cascades_mariadb
-- InnoDB lists the foreign keys of all databases, but only to a user with PROCESS. Its names are file names.
SELECT SUBSTRING(id, LOCATE('/', id) + 1), REPLACE(for_name, '/', '.'), IF(type & 1, 'CASCADE', 'SET NULL')
FROM information_schema.innodb_sys_foreign
WHERE type & 3 AND LOWER(ref_name) = LOWER(CONCAT(
  CONVERT(CAST(CONVERT(DATABASE() USING filename) AS BINARY) USING utf8mb3), '/',
  CONVERT(CAST(CONVERT(%(table)s USING filename) AS BINARY) USING utf8mb3)))

-- name: cascades_mysql
SELECT SUBSTRING(id, LOCATE('/', id) + 1), REPLACE(for_name, '/', '.'), IF(type & 1, 'CASCADE', 'SET NULL')
FROM information_schema.innodb_foreign
WHERE type & 3 AND LOWER(ref_name) = LOWER(CONCAT(DATABASE(), '/', %(table)s))

-- name: try_process_privilege
SELECT 1 FROM information_schema.innodb_metrics LIMIT 1

-- name: visible_cascades
-- It lists only the tables on which the user has a privilege. InnoDB never acts on SET DEFAULT.
SELECT constraint_name, table_name, delete_rule FROM information_schema.referential_constraints
WHERE constraint_schema = DATABASE() AND unique_constraint_schema = DATABASE()
  AND referenced_table_name = %(table)s AND delete_rule IN ('CASCADE', 'SET NULL')

-- name: try_database_privilege
-- The server refuses it before it looks for the table, unless the user may delete in the whole database.
DELETE FROM bridge_no_such_table WHERE FALSE

-- name: no_lock_wait
-- MySQL raises the wait to 1 s.
SET SESSION innodb_lock_wait_timeout = 0

-- name: logs_statements
SELECT @@log_bin AND @@binlog_format = 'STATEMENT'

-- name: no_gap_locks
SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED
