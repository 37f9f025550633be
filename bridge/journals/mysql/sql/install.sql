-- Statements that install and uninstall. `bridge.sql` has the tables, `trigger.sql` the triggers.

-- name: lock
-- Blocks writers while the triggers are replaced. Existing events without sequence numbers must
-- reach the outbox before any that the trigger copies.
LOCK TABLES {journal_table} AS raw WRITE, bridge_outbox WRITE, bridge_state WRITE,
  bridge_purged READ{more}

-- name: unlock
UNLOCK TABLES

-- name: write_state
REPLACE INTO bridge_state (app, journal, `key`, value) VALUES ('', {table}, {key}, {value})

-- name: empty_table
-- Without the trigger, no relay has read the table: it is left from an interrupted installation.
DELETE FROM {table}

-- name: last_number
-- Scans `bridge_purged` only if the outbox is empty.
SET @bridge_last = GREATEST(0, {known}, COALESCE(
  (SELECT MAX(ordering) FROM bridge_outbox WHERE ordering > 0),
  (SELECT MAX(last_nr) FROM bridge_purged), 0))

-- name: last_known
(SELECT COALESCE(MAX(number), 0) FROM bridge_keys)

-- name: keep_last_number
INSERT IGNORE INTO bridge_keys (number) SELECT @bridge_last FROM DUAL WHERE @bridge_last > 0

-- name: note_unchecked
-- Up to this number, an event may have been repeated by a row that left no trace.
REPLACE INTO bridge_state (app, journal, `key`, value) VALUES ('', {table}, {key}, @bridge_last)

-- name: is_unknown
waiting.event_key IS NOT NULL
AND NOT EXISTS (SELECT 1 FROM bridge_keys AS known WHERE known.event_key = waiting.event_key)

-- name: has_unknown
SELECT EXISTS (SELECT 1 FROM {waiting} AS waiting WHERE {wanted})

-- name: copy_waiting
INSERT INTO bridge_outbox
  (ordering, sequence_nr, persistence_id, payload, tags, `timestamp`, event_type, metadata)
SELECT @bridge_last + ROW_NUMBER() OVER in_order, @bridge_last + ROW_NUMBER() OVER in_order,
       persistence_id, payload, tags, `timestamp`, event_type, metadata
FROM {waiting} AS waiting WHERE {wanted} WINDOW in_order AS (ORDER BY moment, event_key, {variant})

-- name: record_copied
-- Runs under the journal's lock, so every event with a higher number is committed later.
REPLACE INTO bridge_state (app, journal, `key`, value)
SELECT '', {table}, 'copied_by_init', COALESCE(MAX(sequence_nr), 0) FROM bridge_outbox

-- name: add_keys_of_waiting
-- Of two rows with the same key and variant, the second is stored without a key, so its number stays
-- reserved.
INSERT INTO bridge_keys (number, event_key, variant)
SELECT @bridge_last + ROW_NUMBER() OVER (ORDER BY moment, event_key, variant),
       CASE WHEN ROW_NUMBER() OVER (PARTITION BY event_key ORDER BY moment, variant) = 1 THEN event_key
            WHEN ROW_NUMBER() OVER (PARTITION BY event_key, variant ORDER BY moment) = 1
            THEN variant_key END, variant
FROM {waiting} AS waiting WHERE {wanted}

-- name: add_variants
ALTER TABLE bridge_keys ADD variant BINARY(4)

-- name: count_waiting
SELECT COUNT(*) FROM (SELECT 1 FROM {waiting} AS waiting WHERE {wanted} LIMIT %(limit)s) AS found

-- name: without_order
-- Finds an entity with two events whose order cannot be determined. One event's rows need none.
SELECT persistence_id FROM {waiting} AS waiting WHERE {wanted}
GROUP BY persistence_id, moment
HAVING COUNT(*) > 1 AND (COUNT(DISTINCT event_key) <> 1 OR COUNT(event_key) < COUNT(*)) LIMIT 1

-- name: keys_in_order
SELECT event_key FROM {waiting} AS waiting WHERE {wanted}
GROUP BY event_key ORDER BY MIN(moment), MIN(row_key)

-- name: variants_in_order
SELECT IF(ROW_NUMBER() OVER (PARTITION BY event_key ORDER BY moment, variant) = 1,
          event_key, variant_key), variant
FROM (SELECT event_key, variant, variant_key, MIN(moment) AS moment, MIN(row_key) AS row_key
      FROM {waiting} AS waiting WHERE {wanted} GROUP BY event_key, variant, variant_key) AS events
ORDER BY moment, row_key

-- name: has_unidentified
SELECT EXISTS (SELECT 1 FROM {waiting} AS waiting WHERE event_key IS NULL)

-- name: last_listed
SELECT COALESCE(MAX(number), 0) FROM bridge_keys WHERE number < %(reserved)s

-- name: add_keys
-- The trigger has listed a key first if its event was inserted again meanwhile.
INSERT IGNORE INTO bridge_keys (number, event_key, variant) VALUES {values}

-- name: forget_listing
DELETE FROM bridge_state WHERE app = '' AND journal = {table}
  AND `key` IN ('reserved', 'unlisted', 'listed_by')

-- name: drop_trigger
DROP TRIGGER IF EXISTS {trigger}

-- name: drop_read_table
DROP TABLE IF EXISTS {read_table}

-- name: drop_purged
DROP TABLE IF EXISTS bridge_purged

-- name: drop_tags
DROP TABLE IF EXISTS bridge_tags

-- name: drop_keys
DROP TABLE IF EXISTS bridge_keys

-- name: drop_state
DROP TABLE IF EXISTS bridge_state

-- name: newest_time
SELECT COALESCE(MAX(`timestamp`), -9223372036854775808) FROM {journal} AS source

-- name: bypassed
SELECT COUNT(*) FROM (
  SELECT 1 FROM {journal} AS journal
  WHERE journal.`timestamp` > %(installed)s
    AND NOT EXISTS (SELECT 1 FROM {read_table} AS copied
                    WHERE copied.persistence_id = {exact_id}
                      AND copied.sequence_nr = journal.sequence_nr)
    AND NOT {was_purged}
  LIMIT %(limit)s) AS found

-- name: duplicate_key
SELECT persistence_id, sequence_nr FROM {journal} AS journal
GROUP BY persistence_id, sequence_nr HAVING COUNT(*) > 1 LIMIT 1

-- name: has_rows
SELECT EXISTS (SELECT 1 FROM {read_table})
