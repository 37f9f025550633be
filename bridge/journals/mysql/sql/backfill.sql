-- The backfill: journal rows from before the installation, which have no copy in the outbox. Their
-- keys are sorted into a temporary table once per connection.

-- name: is_backfill
-- Ignores the copy of a row that was reinserted after a purge, as the relay does. Purged events are
-- part of the backfill, because a relay with a new cursor needs them too.
NOT EXISTS (SELECT 1 FROM {read_table} AS copied
            WHERE copied.persistence_id = {exact_id}
              AND copied.sequence_nr = journal.sequence_nr
              AND NOT EXISTS (SELECT 1 FROM bridge_purged AS noted
                              WHERE noted.persistence_id = copied.persistence_id
                                AND copied.sequence_nr BETWEEN noted.first_nr AND noted.last_nr))

-- name: is_before
-- With ordering `binlog`, the backfill is the rows that existed at the start position.
EXISTS (SELECT 1 FROM bridge_before AS earlier
        WHERE earlier.app = '{app}' AND earlier.journal = '{reader}'
          AND earlier.persistence_id = {stored_id}
          AND earlier.sequence_nr = journal.sequence_nr)

-- name: join_keys
-- These two give rows without sequence numbers the numbers under which they are listed.
LEFT JOIN bridge_keys AS further ON further.event_key = {variant_key}
STRAIGHT_JOIN bridge_keys AS known ON known.event_key = COALESCE(further.event_key, {key})

-- name: join_before
STRAIGHT_JOIN bridge_before AS known
ON known.app = '{app}' AND known.journal = '{reader}' AND known.persistence_id = {key}

-- name: count_keys
SELECT COUNT(event_key) FROM bridge_keys WHERE number > %(after)s AND number <= %(last)s

-- name: count_listed
SELECT COUNT(*) FROM bridge_before
WHERE app = '{app}' AND journal = '{reader}' AND sequence_nr > %(after)s AND sequence_nr <= %(last)s

-- name: count_found
SELECT COUNT(DISTINCT sequence_nr) FROM {journal} AS journal
WHERE sequence_nr > %(after)s AND sequence_nr <= %(last)s

-- name: was_purged
EXISTS (SELECT 1 FROM bridge_purged AS noted
        WHERE noted.persistence_id = {exact_id}
          AND journal.sequence_nr BETWEEN noted.first_nr AND noted.last_nr)

-- name: drop
DROP TEMPORARY TABLE IF EXISTS bridge_backfill

-- name: sort
-- `found_by` keeps the type and collation of the journal's column, so that its index can be used.
CREATE TEMPORARY TABLE bridge_backfill (number BIGINT NOT NULL AUTO_INCREMENT PRIMARY KEY)
SELECT journal.moment AS time, {exact_id} AS exact_pid, journal.sequence_nr AS nr,
       journal.row_key AS found_by, journal.row_nr AS found_by_nr
FROM {journal} AS journal WHERE {is_backfill} ORDER BY {order}

-- name: count_before
-- Counts the sorted backfill rows at or before a sort key.
SELECT COALESCE(MAX(number), 0) FROM bridge_backfill WHERE {order} <= {sort_key}

-- name: rows
bridge_backfill AS backfill
STRAIGHT_JOIN {journal} AS journal
ON journal.row_key <=> backfill.found_by AND journal.row_nr <=> backfill.found_by_nr
   AND {exact_id} = backfill.exact_pid AND journal.sequence_nr = backfill.nr

-- name: page
-- Skips rows that were deleted meanwhile. A reinserted row is read from the outbox instead.
SELECT {backfill_columns}, NULL, backfill.number, backfill.time FROM {backfill_rows}
WHERE backfill.number > %(after)s AND {is_backfill}
ORDER BY backfill.number LIMIT %(limit)s

-- name: content
SELECT {backfill_content} FROM {backfill_rows} WHERE backfill.number = %(number)s LIMIT 1

-- name: times_go_back
SELECT EXISTS (
  SELECT 1 FROM (
    SELECT journal.moment < LAG(journal.moment)
             OVER (PARTITION BY {exact_id} ORDER BY journal.sequence_nr) AS back
    FROM {journal} AS journal WHERE {is_backfill}) AS steps
  WHERE back)
