-- Queries of `bridge verify`, independent of the relay's. They use keyset pagination, so that
-- several can be interleaved on one connection. {chosen} is a condition on persistence_id, or TRUE;
-- {chosen_rows} is the same condition for the journal.

-- name: text
-- Returns bytes, which no driver fails to decode. One extra byte reveals a value over the limit.
LEFT(CONVERT(CONVERT({value} USING utf8mb4) USING binary), {max_bytes} + 1)

-- name: digest
IF(payload IS NULL, '', IF(OCTET_LENGTH(payload) <= {max_bytes}, SHA2(payload, 256), NULL))

-- name: events
SELECT {read_id}, sequence_nr, {tag_bytes}, ordering, NULL, 0, 0, {digest}, {type_bytes}, {time}
FROM {read_table} FORCE INDEX (PRIMARY)
WHERE ordering > %(after)s AND {chosen} ORDER BY ordering LIMIT %(limit)s

-- name: after_key
(%(pid)s IS NULL OR {paged_id} > %(pid)s OR ({paged_id} = %(pid)s AND raw_nr > %(seq)s))

-- name: at_key
{paged_id} = %(pid)s AND raw_nr = %(seq)s

-- name: page_by_key
(SELECT persistence_id, sequence_nr, moment, {paged_id} AS paged_id, {tag_bytes} AS tags,
        {digest} AS digest, {type_bytes} AS event_type, {time} AS time_ms
 FROM {journal} AS source
 WHERE {keys} AND {chosen_rows} AND persistence_id NOT LIKE 'bridge-invalid-key:%%'
 ORDER BY {paged_id}, raw_nr LIMIT %(limit)s)

-- name: journal
SELECT {exact_id}, journal.sequence_nr, journal.tags, copied.ordering, journal.moment, 0,
       copied.ordering IS NULL AND {was_purged}, journal.digest, journal.event_type, journal.time_ms
FROM {page} AS journal
LEFT JOIN {read_table} AS copied
  ON copied.persistence_id = {exact_id} AND copied.sequence_nr = journal.sequence_nr
ORDER BY journal.paged_id, journal.sequence_nr

-- name: unnumbered
-- Rows without sequence numbers have no index to page by, so this is read as a stream.
SELECT {exact_id}, known.number, journal.tags, copied.ordering, known.number, 0,
       copied.ordering IS NULL AND known.number > {reserved}, journal.digest, journal.event_type, journal.time_ms,
       journal.event_key IS NULL
FROM (SELECT persistence_id, event_key, {variant_key} AS variant_key, {tag_bytes} AS tags, {digest} AS digest,
             {type_bytes} AS event_type, {time} AS time_ms
      FROM {waiting} AS source WHERE {chosen_rows}) AS journal
LEFT JOIN {keys_table} AS further ON further.event_key = journal.variant_key
LEFT JOIN {keys_table} AS known ON known.event_key = COALESCE(further.event_key, journal.event_key)
LEFT JOIN {read_table} AS copied
  ON copied.persistence_id = {exact_id} AND copied.sequence_nr = known.number

-- name: no_keys
(SELECT CAST(NULL AS BINARY) AS event_key, 0 AS number)

-- name: unnumbered_copies
-- Copies without a journal row. DISTINCT makes the server scan the journal once, not once per copy.
SELECT {read_id}, sequence_nr, {copied_tag_bytes}, ordering, NULL, 1, 0, NULL, NULL, NULL
FROM {read_table}
LEFT JOIN (SELECT DISTINCT known.number FROM {waiting} AS source
           LEFT JOIN {keys_table} AS further ON further.event_key = {variant_key}
           JOIN {keys_table} AS known ON known.event_key = COALESCE(further.event_key, source.event_key)
           WHERE {chosen_rows}) AS kept ON kept.number = ordering
WHERE ordering > 0 AND kept.number IS NULL AND {chosen}

-- name: copies
-- A copy without a journal row was committed too: the application deleted the row, perhaps before
-- it was relayed. {native_id} is compared in the journal's collation, so that its index is used.
SELECT copied.persistence_id, copied.sequence_nr,
       IF(journal.sequence_nr IS NULL, copied.copied_tags, {tag_bytes}), copied.ordering, NULL,
       journal.sequence_nr IS NULL, 0, {digest}, {type_bytes}, {time}
FROM (SELECT {read_id} AS persistence_id, sequence_nr, ordering, {copied_tag_bytes} AS copied_tags
      FROM {read_table} FORCE INDEX (PRIMARY)
      WHERE ordering > %(after)s AND {chosen} ORDER BY ordering LIMIT %(limit)s) AS copied
LEFT JOIN {journal} AS journal
  ON journal.raw_id = {native_id} AND journal.raw_nr = copied.sequence_nr
 AND {exact_id} = copied.persistence_id
ORDER BY copied.ordering

-- name: purged
SELECT persistence_id, first_nr, last_nr FROM bridge_purged WHERE {chosen}

-- name: purged_and_deleted
-- Purged events whose journal rows were deleted: between two rows of an entity, after its last row,
-- or the whole entity. `kept` covers deletions before the first row.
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
-- If only deletion markers remain of an entity, everything up to the highest marker was deleted.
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
-- Adds each row's commit position, if it was committed after the start of the listed binary log.
SELECT {exact_id}, journal.sequence_nr, journal.tags,
       CONCAT(listed.transactions, ' ', listed.number), journal.moment, 0, {is_backfill},
       journal.digest, journal.event_type, journal.time_ms
FROM {page} AS journal
LEFT JOIN bridge_listed AS listed
  ON listed.persistence_id = {stored_id} AND listed.sequence_nr = journal.sequence_nr
ORDER BY journal.paged_id, journal.sequence_nr

-- name: identified_rows
SELECT persistence_id, CONVERT(event_id USING binary), event_key, moment, age,
       {tag_bytes}, {digest}, {type_bytes}, {time}
FROM {waiting} AS source
