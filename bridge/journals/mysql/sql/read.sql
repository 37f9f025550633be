-- The relay's queries. {columns} and {content} are the fragments below for the table that is read
-- by id, {backfill_columns} and {backfill_content} for the journal.

-- name: columns
-- A payload of more than {inline} bytes is withheld, and a longer string is cut. A condition on the sum
-- of their sizes would repeat the subquery for tags.
{id}, sequence_nr, IF(OCTET_LENGTH(payload) <= {inline}, CONVERT(payload USING binary), NULL),
COALESCE(OCTET_LENGTH(payload), 0),
LEFT(CONVERT(CONVERT({tags} USING utf8mb4) USING binary), {inline} + 1), {time},
LEFT(CONVERT(CONVERT(event_type USING utf8mb4) USING binary), {inline} + 1),
LEFT(CONVERT(CONVERT({content_type} USING utf8mb4) USING binary), {inline} + 1),
LEFT(CONVERT(CONVERT(metadata USING utf8mb4) USING binary), {inline} + 1)

-- name: content
COALESCE(OCTET_LENGTH(payload), 0),
COALESCE(OCTET_LENGTH({tags}), 0) + COALESCE(OCTET_LENGTH(event_type), 0)
  + COALESCE(OCTET_LENGTH({content_type}), 0) + COALESCE(OCTET_LENGTH(metadata), 0),
IF(OCTET_LENGTH(payload) <= %(payload_limit)s, CONVERT(payload USING binary), NULL),
IF(OCTET_LENGTH({tags}) <= %(text_limit)s,
   CONVERT(CONVERT({tags} USING utf8mb4) USING binary), NULL),
IF(OCTET_LENGTH(event_type) <= %(text_limit)s,
   CONVERT(CONVERT(event_type USING utf8mb4) USING binary), NULL),
IF(OCTET_LENGTH({content_type}) <= %(text_limit)s,
   CONVERT(CONVERT({content_type} USING utf8mb4) USING binary), NULL),
IF(OCTET_LENGTH(metadata) <= %(text_limit)s,
   CONVERT(CONVERT(metadata USING utf8mb4) USING binary), NULL)

-- name: of_entity
persistence_id = %(pid)s AND sequence_nr BETWEEN %(first)s AND %(last)s

-- name: of_stand_in
-- No index covers the stand-in for an id that is stored with invalid bytes.
{read_id} = %(pid)s AND sequence_nr BETWEEN %(first)s AND %(last)s

-- name: rows_of_entity
raw_id = %(raw_id)s AND raw_nr BETWEEN %(first)s AND %(last)s AND persistence_id = %(pid)s

-- name: rows_of_stand_in
persistence_id = %(pid)s AND sequence_nr BETWEEN %(first)s AND %(last)s

-- name: page
-- Forces the index, because the statistics of a fast-growing table are out of date.
SELECT {columns}, ordering FROM {read_table} FORCE INDEX (PRIMARY)
WHERE {wanted} ORDER BY ordering LIMIT %(limit)s

-- name: stored
-- In the order in which `bridge init` numbers the rows of a backfill.
SELECT {backfill_columns}, 0 FROM {sent_or_not} AS journal WHERE {is_wanted}
ORDER BY journal.moment, journal.row_key

-- name: probe
SELECT 1 FROM {read_table} FORCE INDEX (PRIMARY) WHERE {wanted} LIMIT 1

-- name: after_page
-- All that a page's checks can ask in one round trip, starting with an earlier page's last event.
-- Beside an aggregate function, MariaDB 10.11 would show `read_only` as 0 while it is on.
SELECT (SELECT {read_id} FROM {read_table} WHERE ordering = %(id)s),
       (SELECT sequence_nr FROM {read_table} WHERE ordering = %(id)s), {has_uncopied}, {gtids},
       @@GLOBAL.log_bin AND @@GLOBAL.innodb_flush_log_at_trx_commit = 1, {role}

-- name: page_of_many
-- Thousands of ranges in a condition take minutes to plan, or become a scan of the table.
SELECT {columns}, ordering
FROM (
  (SELECT ordering AS id FROM {read_table} FORCE INDEX (PRIMARY)
   WHERE ordering > %(above)s ORDER BY ordering LIMIT %(limit)s)
  UNION ALL
  (SELECT ordering AS id
   FROM JSON_TABLE(%(ranges)s, '$[*]' COLUMNS (first_id BIGINT PATH '$[0]',
                                               last_id BIGINT PATH '$[1]')) AS missing
   STRAIGHT_JOIN {read_table} FORCE INDEX (PRIMARY)
   ON ordering BETWEEN missing.first_id AND missing.last_id
   ORDER BY ordering LIMIT %(limit)s)
  ORDER BY id LIMIT %(limit)s) AS found
STRAIGHT_JOIN {read_table} ON ordering = found.id
ORDER BY found.id

-- name: content_by_id
SELECT {content} FROM {read_table} WHERE ordering = %(id)s

-- name: content_by_key
SELECT {backfill_content} FROM {journal} AS journal WHERE {rows_of_entity} LIMIT 1

-- name: entity
SELECT {columns}, ordering FROM {read_table} WHERE {of_entity} ORDER BY sequence_nr LIMIT %(limit)s

-- name: entity_outbox
-- Rows from before the installation exist only in the journal. Where a row has a copy, the copy
-- wins: an operator may have corrected it.
(SELECT {columns}, ordering FROM {read_table} WHERE {of_entity} ORDER BY sequence_nr LIMIT %(limit)s)
UNION ALL
(SELECT {backfill_columns}, NULL FROM {journal} AS journal
 WHERE {rows_of_entity}
   AND NOT EXISTS (SELECT 1 FROM {read_table} AS copied
                   WHERE copied.persistence_id = %(pid)s AND copied.sequence_nr = journal.sequence_nr)
 ORDER BY raw_nr LIMIT %(limit)s)
ORDER BY 2 LIMIT %(limit)s

-- name: entity_journal
SELECT {backfill_columns}, NULL FROM {journal} AS journal WHERE {rows_of_entity}
ORDER BY raw_nr LIMIT %(limit)s

-- name: entity_lacks_copies
-- Whether copies were purged, or the numbers are among those of rows that `bridge init` only listed.
SELECT EXISTS (SELECT 1 FROM bridge_purged
               WHERE persistence_id = %(pid)s AND first_nr <= %(last)s AND last_nr >= %(first)s)
    OR EXISTS (SELECT 1 FROM bridge_state
               WHERE app = '' AND `key` = 'reserved' AND CAST(value AS SIGNED) > %(first)s)

-- name: recent
SELECT ordering, {read_id}, sequence_nr FROM {read_table}
WHERE ordering BETWEEN 1 AND %(up_to)s ORDER BY ordering DESC LIMIT %(limit)s

-- name: repeated
-- For outbox rows that stand for repeated rows: the key of the earlier event.
SELECT copied.ordering, copied.event_type, known.number
FROM JSON_TABLE(%(ids)s, '$[*]' COLUMNS (id BIGINT PATH '$')) AS wanted
STRAIGHT_JOIN bridge_outbox AS copied FORCE INDEX (PRIMARY) ON copied.ordering = wanted.id
STRAIGHT_JOIN bridge_keys AS known ON known.event_key = LEFT(copied.payload, 16)
ORDER BY copied.ordering

-- name: highest_row
SELECT COALESCE(MAX(ordering), 0) FROM {read_table}

-- name: definition
SHOW CREATE TABLE {read_table}

-- name: newest_gaps
SELECT below + 1, id - 1
FROM (SELECT id, COALESCE(LAG(id) OVER (ORDER BY id), 0) AS below
      FROM (SELECT ordering AS id FROM {read_table} WHERE ordering BETWEEN 1 AND %(up_to)s
            UNION ALL SELECT %(up_to)s + 1) AS ids) AS pairs
WHERE id > below + 1 ORDER BY id DESC LIMIT %(limit)s

-- name: newest
SELECT ordering, {read_id}, sequence_nr FROM {read_table} ORDER BY ordering DESC LIMIT %(limit)s

-- name: with_ids
SELECT ordering, {read_id}, sequence_nr FROM {read_table}
WHERE ordering IN (SELECT id FROM JSON_TABLE(%(ids)s, '$[*]' COLUMNS (id BIGINT PATH '$')) AS ids)
