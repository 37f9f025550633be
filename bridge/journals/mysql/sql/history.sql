-- The rows from before the installation: those of the journal without a copy in the outbox. They are
-- sorted once per connection, keys only, into a temporary table.

-- name: is_history
-- The copy of a row that was inserted anew after a purge does not count: the relay leaves it out. And
-- purged events are among the history, for whoever begins anew wants those, too.
NOT EXISTS (SELECT 1 FROM {read_table} AS copied
            WHERE copied.persistence_id = {exact_id}
              AND copied.sequence_nr = journal.sequence_nr
              AND NOT EXISTS (SELECT 1 FROM bridge_purged AS noted
                              WHERE noted.persistence_id = copied.persistence_id
                                AND copied.sequence_nr BETWEEN noted.first_nr AND noted.last_nr))

-- name: is_before
-- For whom the binary log is read from a place on: what was there when that was chosen.
EXISTS (SELECT 1 FROM bridge_before AS earlier
        WHERE earlier.app = '{app}' AND earlier.journal = '{reader}'
          AND earlier.persistence_id = {stored_id}
          AND earlier.sequence_nr = journal.sequence_nr)

-- name: was_purged
EXISTS (SELECT 1 FROM bridge_purged AS noted
        WHERE noted.persistence_id = {exact_id}
          AND journal.sequence_nr BETWEEN noted.first_nr AND noted.last_nr)

-- name: drop
DROP TEMPORARY TABLE IF EXISTS bridge_history

-- name: sort
-- `found_by` keeps the type and collation of the journal's column, so that its index finds the row again.
CREATE TEMPORARY TABLE bridge_history (number BIGINT NOT NULL AUTO_INCREMENT PRIMARY KEY)
SELECT journal.moment AS time, {exact_id} AS exact_pid, journal.sequence_nr AS nr,
       journal.row_key AS found_by, journal.row_nr AS found_by_nr
FROM {journal} AS journal WHERE {is_history} ORDER BY {order}

-- name: behind
-- How many rows of the sorted history lie at or before a place.
SELECT COALESCE(MAX(number), 0) FROM bridge_history WHERE {order} <= {place}

-- name: rows
bridge_history AS history
STRAIGHT_JOIN {journal} AS journal
ON journal.row_key <=> history.found_by AND journal.row_nr <=> history.found_by_nr
   AND {exact_id} = history.exact_pid AND journal.sequence_nr = history.nr

-- name: page
-- A row deleted meanwhile is gone; one that was inserted again is in the outbox.
SELECT {history_columns}, NULL, history.number, history.time FROM {history_rows}
WHERE history.number > %(after)s AND {is_history}
ORDER BY history.number LIMIT %(limit)s

-- name: content
SELECT {history_content} FROM {history_rows} WHERE history.number = %(number)s LIMIT 1

-- name: times_go_back
SELECT EXISTS (
  SELECT 1 FROM (
    SELECT journal.moment < LAG(journal.moment)
             OVER (PARTITION BY {exact_id} ORDER BY journal.sequence_nr) AS back
    FROM {journal} AS journal WHERE {is_history}) AS steps
  WHERE back)
