-- Outbox purging. {collation} compares byte by byte.

-- name: row_after
SELECT ordering FROM bridge_outbox FORCE INDEX (PRIMARY)
WHERE ordering > 0 ORDER BY ordering DESC LIMIT %(rows)s, 1

-- name: newest_to_go
-- The newest released row that is followed by at least as many rows as must be kept.
SELECT ordering FROM bridge_outbox FORCE INDEX (PRIMARY)
WHERE ordering <= %(highest)s ORDER BY ordering DESC LIMIT %(kept)s, 1

-- name: page
SELECT ordering, {read_id}, sequence_nr FROM bridge_outbox FORCE INDEX (PRIMARY)
WHERE ordering > %(after)s AND ordering <= %(last)s ORDER BY ordering LIMIT %(limit)s

-- name: note
-- Merges each range with the range that ends just before it. An event that was purged and then
-- reinserted is already in a range.
INSERT INTO bridge_purged (persistence_id, first_nr, last_nr)
SELECT runs.pid,
       COALESCE((SELECT MIN(earlier.first_nr) FROM bridge_purged AS earlier
                 WHERE earlier.persistence_id = runs.pid COLLATE {collation}
                   AND earlier.first_nr < runs.first_nr
                   AND earlier.last_nr = GREATEST(runs.first_nr, -9223372036854775807) - 1), runs.first_nr),
       runs.last_nr
FROM JSON_TABLE(%(runs)s, '$[*]' COLUMNS (pid VARCHAR(255) CHARACTER SET utf8mb4 PATH '$[0]',
                                          first_nr BIGINT PATH '$[1]',
                                          last_nr BIGINT PATH '$[2]')) AS runs
WHERE NOT EXISTS (SELECT 1 FROM bridge_purged AS noted
                  WHERE noted.persistence_id = runs.pid COLLATE {collation}
                    AND noted.first_nr <= runs.first_nr AND noted.last_nr >= runs.last_nr)
ON DUPLICATE KEY UPDATE last_nr = GREATEST(bridge_purged.last_nr, runs.last_nr)

-- name: delete
-- Deletes by primary key: a range scan would lock the gap into which writers insert.
DELETE copied
FROM JSON_TABLE(%(ids)s, '$[*]' COLUMNS (id BIGINT PATH '$')) AS gone
STRAIGHT_JOIN bridge_outbox AS copied FORCE INDEX (PRIMARY) ON copied.ordering = gone.id

-- name: tags_of
SELECT tagged.id
FROM JSON_TABLE(%(ids)s, '$[*]' COLUMNS (id BIGINT PATH '$')) AS gone
STRAIGHT_JOIN bridge_outbox AS copied FORCE INDEX (PRIMARY) ON copied.ordering = gone.id
STRAIGHT_JOIN bridge_tags AS tagged FORCE INDEX (bridge_tags_event) ON tagged.event = copied.tags

-- name: delete_tags
DELETE tagged
FROM JSON_TABLE(%(ids)s, '$[*]' COLUMNS (id BIGINT PATH '$')) AS gone
STRAIGHT_JOIN bridge_tags AS tagged FORCE INDEX (PRIMARY) ON tagged.id = gone.id

-- name: purged_up_to
-- The highest purged sequence number of each entity that has one.
SELECT persistence_id, MAX(last_nr) FROM bridge_purged
WHERE persistence_id IN %(pids)s GROUP BY persistence_id

-- name: purged_among
-- Selects those of the given events that are recorded as purged.
SELECT events.pid, events.nr
FROM JSON_TABLE(%(events)s, '$[*]' COLUMNS (pid VARCHAR(255) CHARACTER SET utf8mb4 PATH '$[0]',
                                            nr BIGINT PATH '$[1]')) AS events
WHERE EXISTS (SELECT 1 FROM bridge_purged AS noted
              WHERE noted.persistence_id = events.pid COLLATE {collation}
                AND events.nr BETWEEN noted.first_nr AND noted.last_nr)

-- name: digest
LEFT(SHA2(CONCAT_WS('/', {digests}), 256), 12)

-- name: digests_by_id
SELECT {read_id}, sequence_nr, {digest}, `timestamp`
FROM JSON_TABLE(%(ids)s, '$[*]' COLUMNS (id BIGINT PATH '$')) AS gone
STRAIGHT_JOIN bridge_outbox AS copied FORCE INDEX (PRIMARY) ON copied.ordering = gone.id
ORDER BY copied.ordering

-- name: digests
SELECT events.pid, events.nr, {digest}, `timestamp`
FROM JSON_TABLE(%(events)s, '$[*]' COLUMNS (pid VARCHAR(255) CHARACTER SET utf8mb4 PATH '$[0]',
                                            nr BIGINT PATH '$[1]')) AS events
STRAIGHT_JOIN bridge_outbox AS copied
  ON copied.persistence_id = events.pid COLLATE {collation} AND copied.sequence_nr = events.nr

-- name: may_forget
-- In a large table the counts spare the digests.
SELECT (SELECT COUNT(*) FROM {journal_table}) < GREATEST(%(small)s, (SELECT COUNT(*) FROM {notes}) - 1)

-- name: unneeded_keys
-- A key stays while a row or a copy has its first 12 bytes. Unlike an anti join, the grouping has no plan
-- that scans the journal once for each key.
SELECT known.number, known.event_key
FROM (SELECT stem FROM (
        SELECT LEFT(event_key, 12) AS stem, EXISTS (
                 SELECT 1 FROM bridge_outbox WHERE ordering = listed.number) AS is_needed
        FROM bridge_keys AS listed WHERE event_key IS NOT NULL
        UNION ALL
        SELECT LEFT(event_key, 12), TRUE FROM {sent_or_not} AS present) AS signs
      GROUP BY stem HAVING NOT MAX(is_needed) LIMIT %(limit)s) AS unneeded
JOIN (SELECT number, event_key, LEFT(event_key, 12) AS stem FROM bridge_keys LIMIT 18446744073709551615)
  AS known USING (stem)

-- name: unneeded_numbers
SELECT number FROM bridge_keys AS listed
WHERE event_key IS NULL AND number < %(last)s
  AND NOT EXISTS (SELECT 1 FROM bridge_outbox WHERE ordering = listed.number) LIMIT %(limit)s

-- name: last_key
SELECT COALESCE(MAX(number), 0) FROM bridge_keys

-- name: lock_keys
-- It waits for no writer: in a deadlock, the server might roll back the application.
SELECT number FROM bridge_keys FORCE INDEX (bridge_keys_event)
WHERE event_key IN %(keys)s FOR UPDATE SKIP LOCKED

-- name: repeated_keys
SELECT LEFT(payload, 12) FROM bridge_outbox WHERE persistence_id = %(repeated)s

-- name: delete_keys
DELETE known
FROM JSON_TABLE(%(numbers)s, '$[*]' COLUMNS (id BIGINT PATH '$')) AS gone
STRAIGHT_JOIN bridge_keys AS known FORCE INDEX (PRIMARY) ON known.number = gone.id

-- name: unneeded_ranges_by_key
SELECT persistence_id, first_nr, last_nr FROM bridge_purged AS noted
WHERE NOT EXISTS (SELECT 1 FROM bridge_keys WHERE number = noted.first_nr AND number <> %(gone)s)
  AND NOT EXISTS (SELECT 1 FROM bridge_keys WHERE number = noted.last_nr AND number <> %(gone)s)
LIMIT %(limit)s

-- name: unneeded_ranges_by_entity
-- Without keys, a range stays while its entity has a row. The last one stays, for its number.
SELECT persistence_id, first_nr, last_nr FROM bridge_purged AS noted
WHERE last_nr < (SELECT MAX(last_nr) FROM bridge_purged)
  AND persistence_id NOT IN (SELECT persistence_id FROM (
        SELECT DISTINCT persistence_id FROM {sent_or_not} AS present) AS entities) LIMIT %(limit)s

-- name: delete_ranges
DELETE noted
FROM JSON_TABLE(%(ranges)s, '$[*]' COLUMNS (pid VARCHAR(255) CHARACTER SET utf8mb4 PATH '$[0]',
                                            first_nr BIGINT PATH '$[1]')) AS gone
STRAIGHT_JOIN bridge_purged AS noted FORCE INDEX (PRIMARY)
WHERE noted.persistence_id = gone.pid COLLATE {collation} AND noted.first_nr = gone.first_nr
