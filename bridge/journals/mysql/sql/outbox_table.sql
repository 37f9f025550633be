-- Statements on the application's outbox table {journal_table}. Most other placeholders are the layout's
-- expressions on the row `raw`. {event_key} is the row's digest, and {key} the same in hex. {number} is
-- `copied_number` with a trigger, else `backfill_number`. LIMIT 1 keeps a subquery an index lookup.
-- {listed} is the fragment of that name.

-- name: delete_logged_rows
-- Only this statement and the next two change the application's rows. The digest distinguishes a listed row
-- from one that has got its primary key since. {changed} is `table_by_key` or `table_locked_first`.
DELETE raw FROM {changed}
WHERE ({primary_key}) IN %(primary_keys)s AND {key} IN %(keys)s

-- name: delete_copied_rows
-- The trigger does not copy a row that repeats a digest, and records {repeat_key}. Such a row stays.
DELETE raw FROM {changed}
WHERE ({primary_key}) IN %(primary_keys)s AND {key} IN %(keys)s
  AND ({is_sent}
       OR (SELECT TRUE FROM bridge_keys AS repeated WHERE repeated.event_key = {repeat_key} LIMIT 1) IS NULL)

-- name: mark_logged_rows
UPDATE {changed} SET {mark_column} = %(mark)s
WHERE ({primary_key}) IN %(primary_keys)s AND {key} IN %(keys)s

-- name: still_unmarked
-- bridge's sessions are not strict, so the server cuts a mark that does not fit, or stores an empty one.
SELECT 1 FROM {journal_table} AS raw
WHERE ({primary_key}) IN %(primary_keys)s AND {key} IN %(keys)s AND NOT ({is_sent}) LIMIT 1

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
       MAX(IF(is_sent OR mark REGEXP {unmarked}, NULL, mark)), MIN(IF(is_sent, NULL, moment)),
       COALESCE(MAX(IF(is_sent, time_ms, NULL)), 0), COALESCE(MIN(IF(is_sent, NULL, time_ms)), 0)
FROM (SELECT {is_sent} AS is_sent, {moment} AS moment, COALESCE({time}, 0) AS time_ms, {mark} AS mark
      FROM {journal_table} AS raw) AS marked

-- name: any_mark
SELECT {mark} FROM {journal_table} AS raw WHERE {is_sent} LIMIT 1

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

-- name: listed
-- A payload that is NULL or JSON's null may be a tombstone.
{key}, CONVERT(LEFT({event_id}, 100) USING binary),
CONVERT({id} USING binary), LEFT(CONVERT({tags} USING binary), 65536), {is_sent},
COALESCE(CONVERT({payload} USING binary) = 'null', TRUE), {time}, {is_old}

-- name: old_logged_rows
SELECT {primary_key}, NULL, {listed}, {number}
FROM {journal_table} AS raw WHERE {is_wanted} AND {is_old} LIMIT %(limit)s

-- name: rows_by_id
SELECT {primary_key}, NULL, {listed}, NULL
FROM {journal_table} AS raw WHERE {id_column} IN %(ids)s AND {is_wanted}

-- name: rows_by_id_text
SELECT {primary_key}, NULL, {listed}, NULL
FROM {journal_table} AS raw WHERE CONVERT(LEFT({event_id}, 100) USING binary) IN %(ids)s AND {is_wanted}

-- name: indexed_columns
SELECT column_name FROM information_schema.statistics
WHERE table_schema = DATABASE() AND table_name = %(table)s AND seq_in_index = 1 AND index_type <> 'FULLTEXT'

-- name: old_copied_rows
-- A copy's id is its key's number. Without a copy, a row is published or part of the backfill.
-- A repeated row gets no number. Up to the number `unchecked`, repeats left no trace.
SELECT {primary_key}, copied.ordering, {listed},
       IF((SELECT TRUE FROM bridge_keys AS repeated WHERE repeated.event_key = {repeat_key} LIMIT 1) IS NULL
          AND (known.number > %(unchecked)s OR CONVERT({event_id} USING utf8mb4) REGEXP %(uuid)s),
          known.number, NULL)
FROM {journal_table} AS raw
LEFT JOIN bridge_keys AS further ON further.event_key = {variant_key}
LEFT JOIN bridge_keys AS known ON known.event_key = COALESCE(further.event_key, {event_key})
LEFT JOIN bridge_outbox AS copied ON copied.ordering = known.number
WHERE {is_wanted} AND {is_old} LIMIT %(limit)s

-- name: copied_number
COALESCE((SELECT known.number FROM bridge_keys AS known WHERE known.event_key = {variant_key} LIMIT 1),
         (SELECT known.number FROM bridge_keys AS known WHERE known.event_key = {event_key} LIMIT 1))

-- name: backfill_number
(SELECT noted.sequence_nr FROM bridge_before AS noted
 WHERE noted.app = %(app)s AND noted.journal = %(journal)s
   AND noted.persistence_id = {key} COLLATE {collation} LIMIT 1)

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

-- name: forget_queue
DELETE FROM bridge_queue WHERE app = %(app)s AND journal = %(journal)s LIMIT 100

-- name: queue_is_empty
SELECT NOT EXISTS (SELECT 1 FROM bridge_queue)

-- name: drop_queue
DROP TABLE IF EXISTS bridge_queue

-- name: enqueue
INSERT IGNORE INTO bridge_queue (app, journal, time_ms, id, entries)
VALUES (%(app)s, %(journal)s, %(time_ms)s, %(id)s, %(text)s)

-- name: store_durably
-- No log is released by this value. If a crash undoes it, the events are only read once more.
INSERT INTO bridge_state (app, journal, `key`, value) VALUES (%(app)s, %(journal)s, %(key)s, %(value)s)
ON DUPLICATE KEY UPDATE value = %(value)s

-- name: bundles
SELECT time_ms, id, entries FROM bridge_queue
WHERE app = %(app)s AND journal = %(journal)s AND time_ms >= %(time_ms)s AND (time_ms > %(time_ms)s OR id > %(id)s)
ORDER BY time_ms, id LIMIT %(limit)s

-- name: due_bundles
-- By the database's clock, which also decides the age of the rows.
SELECT time_ms, id, entries FROM bridge_queue
WHERE app = %(app)s AND journal = %(journal)s AND time_ms >= %(time_ms)s AND (time_ms > %(time_ms)s OR id > %(id)s)
  AND time_ms < CAST(UNIX_TIMESTAMP(NOW(6)) * 1000 AS SIGNED) - %(age_ms)s
ORDER BY time_ms, id LIMIT %(limit)s

-- name: dequeue
DELETE FROM bridge_queue WHERE app = %(app)s AND journal = %(journal)s AND time_ms IN %(times_ms)s AND id IN %(ids)s

-- name: listed_after
SELECT persistence_id, sequence_nr FROM bridge_before
WHERE app = %(app)s AND journal = %(journal)s AND persistence_id >= %(after)s
  AND (persistence_id > %(after)s OR sequence_nr > %(number)s)
ORDER BY persistence_id, sequence_nr LIMIT %(limit)s

-- name: unlist
-- With an IN list, MariaDB may scan all entries, and fail at one that is being written.
DELETE noted
FROM JSON_TABLE(%(entries)s, '$[*]' COLUMNS (entry VARCHAR(255) CHARACTER SET utf8mb4 PATH '$')) AS listed
STRAIGHT_JOIN bridge_before AS noted FORCE INDEX (PRIMARY)
WHERE noted.app = %(app)s AND noted.journal = %(journal)s AND noted.persistence_id = listed.entry COLLATE {collation}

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
