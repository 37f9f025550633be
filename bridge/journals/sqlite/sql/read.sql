-- The relay's queries. {journal} and {read_table} are tables; the other names in braces are the
-- fragments below. A length in bytes needs the cast: on text, length() counts characters.

-- name: utf8
-- The condition is constant: it is true unless the file is in UTF-16.
CASE WHEN length(CAST('a' AS BLOB)) = 1 OR typeof({value}) = 'blob' THEN CAST({value} AS BLOB)
     ELSE bridge_utf8(CAST({value} AS BLOB), CAST('a' AS BLOB)) END

-- name: key
-- The id that is published. Short ids in printable ASCII need no call into Python.
CASE WHEN typeof(persistence_id) = 'text' AND typeof(sequence_nr) = 'integer'
      AND length(CAST(persistence_id AS BLOB)) = min(length(persistence_id), 255)
      AND persistence_id NOT GLOB '*[^ -~]*' AND persistence_id NOT GLOB 'bridge-invalid-key:*'
     THEN persistence_id
     ELSE bridge_key({id_bytes}, typeof(persistence_id),
                     CASE WHEN typeof(sequence_nr) <> 'integer' THEN hex(sequence_nr) END) END

-- name: number
CASE typeof(sequence_nr) WHEN 'integer' THEN sequence_nr ELSE 0 END

-- name: columns
{key}, {number}, {payload},
length(CAST(persistence_id AS BLOB)) + coalesce(length(CAST(payload AS BLOB)), 0)
  + coalesce(length(CAST(tags AS BLOB)), 0) + coalesce(length(CAST(event_type AS BLOB)), 0)
  + coalesce(length(CAST({content_type} AS BLOB)), 0) + coalesce(length(CAST(metadata AS BLOB)), 0),
CAST(tags AS TEXT), {time}, CAST(event_type AS TEXT), CAST({content_type} AS TEXT),
nullif(CAST(metadata AS TEXT), '{{}}')

-- name: columns_withheld
{key}, {number}, NULL, 0, NULL, {time}, NULL, NULL, NULL

-- name: has_no_copy
NOT EXISTS (SELECT 1 FROM {read_table} AS copied
            WHERE copied.persistence_id = journal.persistence_id
              AND copied.sequence_nr = journal.sequence_nr)

-- name: is_repeat
-- The trigger's note of a row with the key of a purged event: this prefix, 16 digits and the id.
(typeof(persistence_id) = 'blob' AND CAST(persistence_id AS TEXT) GLOB 'bridge-invalid-key:repeated/*')

-- name: digest
bridge_digest({values})

-- name: repeats
SELECT ordering, substr(CAST(persistence_id AS TEXT), 45), {number}, {digest} FROM {read_table}
WHERE ordering > :after AND ordering <= :last AND {is_repeat}

-- name: page
SELECT {selected}, ordering FROM {read_table}
WHERE ordering > :after ORDER BY ordering LIMIT :limit

-- name: entity
SELECT {selected}, ordering FROM {read_table}
WHERE {of_entity} ORDER BY sequence_nr LIMIT :limit

-- name: entity_outbox
-- Rows from before the installation exist only in the journal.
SELECT {selected}, ordering FROM {read_table} WHERE {of_entity}
UNION ALL
SELECT {selected}, NULL FROM {journal} AS journal WHERE {rows_of_entity} AND {has_no_copy}
ORDER BY 2 LIMIT :limit

-- name: of_entity
persistence_id = :pid AND sequence_nr BETWEEN :first AND :last AND {key} = :pid

-- name: of_stand_in
-- No index has stand-in ids.
{key} = :pid AND {number} BETWEEN :first AND :last

-- name: by_index
-- Lets an index of the application's table find the entity, whichever type its ids have.
-- Sequence numbers that are stored as strings sort after all others.
(raw_0 IN (:pid, :raw_id, CAST(:pid AS REAL)) AND raw_1 BETWEEN :first AND :last
 OR raw_0 IN (:pid, :raw_id, CAST(:pid AS REAL)) AND raw_1 >= '')

-- name: size
SELECT coalesce(length(CAST({column} AS BLOB)), 0) FROM {row} LIMIT 1

-- name: row_id
SELECT row_id FROM {row} LIMIT 1

-- name: payload
SELECT {payload} FROM {row} LIMIT 1

-- name: texts
SELECT CAST(tags AS TEXT), CAST(event_type AS TEXT), CAST({content_type} AS TEXT),
       CAST(metadata AS TEXT)
FROM {row} LIMIT 1

-- name: recent
-- Events published last, newest first.
SELECT {key}, {number} FROM {read_table}
WHERE ordering <= :after ORDER BY ordering DESC LIMIT :limit

-- name: highest
-- The highest id assigned so far, or 0 if the journal never had a row.
SELECT max(coalesce((SELECT seq FROM sqlite_sequence WHERE name = :read_table), 0),
           coalesce((SELECT max(ordering) FROM {read_table}), 0))

-- name: newest
-- Stored witnesses have the sequence number as a string.
SELECT ordering, {key}, CAST({number} AS TEXT) FROM {read_table} ORDER BY ordering DESC LIMIT :limit

-- name: with_ids
SELECT ordering, {key}, CAST({number} AS TEXT) FROM {read_table}
WHERE ordering IN (SELECT value FROM json_each(:ids))

-- name: backfill_table
-- The backfill's keys are sorted into a temporary table once per attachment.
CREATE TEMP TABLE bridge_backfill (number INTEGER PRIMARY KEY, time, id_bytes, nr, pid, {raw_key})

-- name: backfill_table_drop
DROP TABLE IF EXISTS temp.bridge_backfill

-- name: backfill_sort
INSERT INTO temp.bridge_backfill (time, id_bytes, nr, pid, {raw_key})
SELECT moment AS time, {key_bytes} AS id_bytes, sequence_nr AS nr, persistence_id, {raw_key}
FROM {journal} AS journal WHERE {has_no_copy} ORDER BY {order}

-- name: backfill_count_before
-- Counts the sorted backfill rows at or before a sort key.
SELECT coalesce(max(number), 0) FROM temp.bridge_backfill WHERE ({order}) <= ({sort_key})

-- name: backfill_page
-- Skips rows that were deleted meanwhile. A reinserted row is read from the outbox instead.
SELECT {selected}, NULL, backfill.number, backfill.time
FROM temp.bridge_backfill AS backfill
CROSS JOIN {journal} AS journal ON {same_raw_key} AND journal.persistence_id = backfill.pid
WHERE backfill.number > :after AND {has_no_copy}
ORDER BY backfill.number LIMIT :limit

-- name: times_go_back
SELECT EXISTS (
  SELECT 1 FROM (
    SELECT moment < lag(moment) OVER (PARTITION BY persistence_id ORDER BY sequence_nr)
           AS back
    FROM {journal} AS journal WHERE {has_no_copy}
  ) WHERE back)
