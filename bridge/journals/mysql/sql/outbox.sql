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
