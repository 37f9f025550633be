-- Statements of `bridge verify`, which share nothing with those of the relay. Rows are read page by page,
-- each from its place on, so that several can be read side by side over one connection. {chosen} is a
-- condition on persistence_id, or TRUE; {chosen_rows} is the same for the journal.

-- name: events
SELECT {read_id}, sequence_nr, CONVERT(CONVERT(tags USING utf16) USING utf8mb4), ordering,
       NULL, 0, 0
FROM {read_table} FORCE INDEX (PRIMARY)
WHERE ordering > %(after)s AND {chosen} ORDER BY ordering LIMIT %(limit)s

-- name: journal
SELECT {exact_id}, journal.sequence_nr, CONVERT(CONVERT(journal.tags USING utf16) USING utf8mb4),
       copied.ordering, journal.moment, 0, copied.ordering IS NULL AND {was_purged}
FROM (SELECT persistence_id, sequence_nr, tags, moment, {paged_id} AS paged_id FROM {journal} AS source
      WHERE (%(pid)s IS NULL OR {paged_id} > %(pid)s OR ({paged_id} = %(pid)s AND raw_nr > %(seq)s))
        AND {chosen_rows} AND persistence_id NOT LIKE 'bridge-invalid-key:%%'
      ORDER BY {paged_id}, raw_nr LIMIT %(limit)s) AS journal
LEFT JOIN {read_table} AS copied
  ON copied.persistence_id = {exact_id} AND copied.sequence_nr = journal.sequence_nr
ORDER BY journal.paged_id, journal.sequence_nr

-- name: copies
-- A copy without the journal's row was committed, too: its owner deleted it, perhaps before it was
-- relayed. {native_id} is compared as the journal does it, by its index.
SELECT copied.persistence_id, copied.sequence_nr, copied.tags, copied.ordering, NULL,
       journal.sequence_nr IS NULL, 0
FROM (SELECT {read_id} AS persistence_id, sequence_nr, ordering,
             CONVERT(CONVERT({copied_tags} USING utf16) USING utf8mb4) AS tags
      FROM {read_table} FORCE INDEX (PRIMARY)
      WHERE ordering > %(after)s AND {chosen} ORDER BY ordering LIMIT %(limit)s) AS copied
LEFT JOIN {journal} AS journal
  ON journal.raw_id = {native_id} AND journal.raw_nr = copied.sequence_nr
 AND {exact_id} = copied.persistence_id
ORDER BY copied.ordering

-- name: purged
SELECT persistence_id, first_nr, last_nr FROM bridge_purged WHERE {chosen}

-- name: purged_and_deleted
-- Purged events without a row: between two rows of their entity, behind its last one, or all of it.
-- What lies before its first row is told by `kept`.
WITH noted AS (SELECT * FROM bridge_purged WHERE {chosen}),
     kept AS (SELECT {exact_id} AS pid, journal.sequence_nr AS nr FROM {journal} AS journal
              WHERE {chosen_rows}),
     gaps AS (
  SELECT pid, nr + 1 AS first_nr,
         COALESCE(LEAD(nr) OVER (PARTITION BY pid ORDER BY nr) - 1, 9223372036854775807) AS last_nr
  FROM kept
)
SELECT noted.persistence_id, GREATEST(noted.first_nr, gaps.first_nr),
       LEAST(noted.last_nr, gaps.last_nr)
FROM noted JOIN gaps ON gaps.pid = noted.persistence_id
                    AND gaps.first_nr <= noted.last_nr AND gaps.last_nr >= noted.first_nr
WHERE gaps.first_nr <= gaps.last_nr
UNION ALL
SELECT persistence_id, first_nr, last_nr FROM noted
WHERE NOT EXISTS (SELECT 1 FROM kept WHERE kept.pid = noted.persistence_id)

-- name: kept
SELECT {exact_id}, MIN(journal.sequence_nr) FROM {journal} AS journal
WHERE {chosen_rows} GROUP BY {exact_id}

-- name: kept_with_marks
-- An entity of which only marks are left has lost everything up to the highest of them.
SELECT {exact_id}, COALESCE(MIN(IF(journal.is_event, journal.sequence_nr, NULL)),
                            MAX(journal.sequence_nr) + 1)
FROM {marked} AS journal WHERE {chosen_rows} GROUP BY {exact_id}

-- name: kept_with_meta
SELECT {exact_id}, MAX(journal.first_nr)
FROM (SELECT persistence_id, MIN(sequence_nr) AS first_nr FROM {journal} AS source
      WHERE {chosen_rows} GROUP BY persistence_id
      UNION ALL SELECT CONVERT(persistence_id USING utf8mb4) COLLATE {collation}, deleted_to + 1
      FROM {meta} WHERE {chosen}) AS journal
GROUP BY {exact_id}

-- name: listed_events
-- When each row was committed, if that is behind the place in the binary log that was listed from.
SELECT {exact_id}, journal.sequence_nr, CONVERT(CONVERT(journal.tags USING utf16) USING utf8mb4),
       CONCAT(listed.transactions, ' ', listed.number), journal.moment, 0, {is_history}
FROM (SELECT persistence_id, sequence_nr, tags, moment, {paged_id} AS paged_id FROM {journal} AS source
      WHERE (%(pid)s IS NULL OR {paged_id} > %(pid)s OR ({paged_id} = %(pid)s AND raw_nr > %(seq)s))
        AND {chosen_rows} AND persistence_id NOT LIKE 'bridge-invalid-key:%%'
      ORDER BY {paged_id}, raw_nr LIMIT %(limit)s) AS journal
LEFT JOIN bridge_listed AS listed
  ON listed.persistence_id = {stored_id} AND listed.sequence_nr = journal.sequence_nr
ORDER BY journal.paged_id, journal.sequence_nr
