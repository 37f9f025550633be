-- Outbox purging. Rows to delete are collected in temporary tables; Python sees only their keys.

-- name: row_after
SELECT 1 FROM bridge_outbox ORDER BY ordering DESC LIMIT 1 OFFSET :rows

-- name: page_table
CREATE TEMP TABLE IF NOT EXISTS bridge_page (
  ordering INTEGER PRIMARY KEY, persistence_id TEXT, sequence_nr INTEGER,
  published_id TEXT, published_nr INTEGER)

-- name: waiting_table
CREATE TEMP TABLE IF NOT EXISTS bridge_waiting (
  persistence_id TEXT, first_nr INTEGER, last_nr INTEGER,
  PRIMARY KEY (persistence_id, first_nr, last_nr))

-- name: forget_page
DELETE FROM temp.bridge_page

-- name: forget_waiting
DELETE FROM temp.bridge_waiting

-- name: add_waiting
INSERT INTO temp.bridge_waiting VALUES (?, ?, ?)

-- name: page
INSERT INTO temp.bridge_page
SELECT ordering, persistence_id, sequence_nr, {key}, {number} FROM bridge_outbox
WHERE ordering > :after AND ordering <= :last ORDER BY ordering LIMIT :limit

-- name: page_end
SELECT count(*), max(ordering) FROM temp.bridge_page

-- name: leave_waiting
DELETE FROM temp.bridge_page AS page
WHERE EXISTS (SELECT 1 FROM temp.bridge_waiting AS waiting
              WHERE waiting.persistence_id = page.published_id
                AND page.published_nr BETWEEN waiting.first_nr AND waiting.last_nr)

-- name: note
-- Merges each event into the range that ends just before it.
INSERT INTO bridge_purged (persistence_id, first_nr, last_nr)
SELECT persistence_id,
       coalesce((SELECT min(earlier.first_nr) FROM bridge_purged AS earlier
                 WHERE earlier.persistence_id = runs.persistence_id
                   AND earlier.first_nr < runs.first_nr
                   AND earlier.last_nr = runs.first_nr - 1), runs.first_nr),
       last_nr
FROM (SELECT persistence_id, min(sequence_nr) AS first_nr, max(sequence_nr) AS last_nr
      FROM (SELECT persistence_id, sequence_nr, sequence_nr - row_number()
                   OVER (PARTITION BY persistence_id ORDER BY sequence_nr) AS run
            FROM temp.bridge_page WHERE NOT {is_repeat})
      GROUP BY persistence_id, run) AS runs
WHERE true
ON CONFLICT (persistence_id, first_nr) DO UPDATE SET last_nr = excluded.last_nr

-- name: page_keys
SELECT published_id, published_nr FROM temp.bridge_page ORDER BY ordering

-- name: page_digests
SELECT CAST(persistence_id AS TEXT), {number}, {digest}, NULL FROM bridge_outbox
WHERE ordering IN (SELECT ordering FROM temp.bridge_page) AND NOT {is_repeat} ORDER BY ordering

-- name: delete
DELETE FROM bridge_outbox WHERE ordering IN (SELECT ordering FROM temp.bridge_page)
