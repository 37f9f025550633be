-- The relay's queries. {table}, {outbox}, {txid} and {ordering} are quoted identifiers; {columns}
-- and {keyset} are other fragments of this file.

-- name: content
-- Joined to a source. With OFFSET 0 as {once}, each value is converted once, however often a statement
-- names it.
LATERAL (SELECT {payload} AS payload_value, {tags} AS tags_value, {event_type} AS type_value,
                {content_type} AS media_value, {metadata} AS metadata_value,
                {id_size} AS id_size {once}) AS content

-- name: payload_size
coalesce(octet_length({payload}), 0)::bigint

-- name: metadata_size
(coalesce(octet_length({tags}), 0)::bigint + coalesce(octet_length({event_type}), 0)
 + coalesce(octet_length({content_type}), 0) + coalesce(octet_length({metadata}), 0))

-- name: size
({payload_size} + {metadata_size} + {id_size})

-- name: raw_row
-- A large row has its location in place of the content type, for the query that fetches it.
persistence_id, sequence_nr,
CASE WHEN {size} <= %(inline_bytes)s THEN {payload_bytes} END,
{size},
CASE WHEN {metadata_size} <= %(inline_bytes)s THEN {tags} END,
{time},
CASE WHEN {metadata_size} <= %(inline_bytes)s THEN {event_type} END,
CASE WHEN {size} <= %(inline_bytes)s THEN {content_type} ELSE {location} END,
CASE WHEN {metadata_size} <= %(inline_bytes)s THEN {metadata} END

-- name: large_row
SELECT {payload_size}, {metadata_size},
       CASE WHEN {payload_size} <= %(max_payload)s THEN {payload_bytes} END,
       CASE WHEN {metadata_size} <= %(max_metadata)s THEN {tags} END,
       CASE WHEN {metadata_size} <= %(max_metadata)s THEN {event_type} END,
       CASE WHEN {metadata_size} <= %(max_metadata)s THEN {content_type} END,
       CASE WHEN {metadata_size} <= %(max_metadata)s THEN {metadata} END
FROM {table} AS source, {content}
WHERE {found}

-- name: at_location
-- Needs no index, and distinguishes two rows with the same key.
location = %(location)s::tid AND persistence_id COLLATE "C" = %(pid)s AND sequence_nr = %(first)s

-- name: of_entity
-- The column's own collation lets the index be used; "C" excludes ids that differ in case.
stored_id = %(pid)s AND persistence_id COLLATE "C" = %(pid)s
AND stored_nr BETWEEN %(first)s AND %(last)s

-- name: of_stand_in
persistence_id COLLATE "C" = %(pid)s AND sequence_nr BETWEEN %(first)s AND %(last)s

-- name: entity
SELECT {columns}, sequence_nr FROM {table} AS source, {content}
WHERE {entity}
ORDER BY stored_nr

-- name: entity_outbox
-- Rows from before the installation exist only in the journal.
SELECT {columns}, sequence_nr FROM {table} AS copied, {content}
WHERE {entity} {once}
UNION ALL
SELECT {columns}, sequence_nr FROM {journal} AS journal, {content}
WHERE {entity} AND {is_backfill}
ORDER BY 2

-- name: stored
-- In the order in which `bridge init` numbers the rows of a backfill.
SELECT {columns}, 0 FROM {table} AS source, {content}
ORDER BY source.moment, age(source.xmin) DESC, source.cmin::text::bigint, source.location

-- name: in_window
-- The row is visible in the new snapshot but not in the old one. `lowest` only limits the range of
-- the index for a plan that does not know the values.
({txid} >= %(old_xmax)s::xid8 OR {txid} = ANY (%(old_xip)s::xid8[]))
AND {txid} >= %(lowest)s::xid8 AND {txid} < %(new_xmax)s::xid8
AND pg_visible_in_snapshot({txid}, %(new)s::pg_snapshot)

-- name: window
SELECT {columns}, {ordering}, persistence_id::text, sequence_nr
FROM {table} AS source, {content}
WHERE {in_window} {keyset}
ORDER BY {ordering}, persistence_id, sequence_nr

-- name: window_keys
SELECT {ordering}, persistence_id::text, sequence_nr, location::text
FROM {table} AS source
WHERE {in_window} {keyset}
ORDER BY {ordering}, persistence_id, sequence_nr

-- name: window_rows
-- OFFSET makes this one lookup per location, whatever the statistics say. Each partition has its own
-- locations, so the other conditions are needed to select the rows of the page.
SELECT {columns}, {ordering}, persistence_id::text, sequence_nr
FROM unnest(%(locations)s::tid[]) AS wanted (bridge_location),
     LATERAL (SELECT * FROM {table} AS source WHERE location = bridge_location OFFSET 0) AS source,
     {content}
WHERE {in_window} {keyset}
  AND ({ordering}, persistence_id, sequence_nr) <= (%(last_0)s, %(last_1)s, %(last_2)s)
ORDER BY {ordering}, persistence_id, sequence_nr

-- name: window_keyset
AND ({ordering}, persistence_id, sequence_nr) > (%(after_0)s, %(after_1)s, %(after_2)s)

-- name: window_resumed
-- Already published events of the current window, newest first.
SELECT persistence_id::text, sequence_nr FROM {table} AS source
WHERE {in_window}
  AND ({ordering}, persistence_id, sequence_nr) <= (%(after_0)s, %(after_1)s, %(after_2)s)
ORDER BY {ordering} DESC LIMIT %(limit)s

-- name: window_repeats
-- The window's copies that are skipped because their key is purged, each with the number of its
-- event's first copy, and their count.
SELECT {published_id},
       coalesce((SELECT first_nr FROM {purged} WHERE purged_key = first_key),
                (SELECT sequence_nr FROM {outbox} WHERE event_key = first_key), own_nr),
       total
FROM (SELECT persistence_id AS own_id, sequence_nr AS own_nr, ordering AS own_ordering,
             substring(event_key FOR 16) AS first_key, count(*) OVER () AS total
      FROM {outbox}
      WHERE {in_window} AND EXISTS (SELECT FROM {purged} WHERE purged_key = event_key OFFSET 0)
      ORDER BY ordering LIMIT {limit}) AS skipped
ORDER BY own_ordering

-- name: probe
-- Only a transaction that has ended since the last probe can have changed the catalog.
SELECT coalesce(({rows}), CASE WHEN snapshot <> %s THEN {capture} <> %s END, false), snapshot
FROM (SELECT pg_current_snapshot()::text) AS now (snapshot)

-- name: any_row
-- Without the order, the server would expect a scan of the table to find a row soon.
SELECT true FROM {table} WHERE {column} >= %s::{type} ORDER BY {column} LIMIT 1

-- name: any_row_in_ranges
(SELECT true FROM {table} WHERE {column} >= %s::{type} ORDER BY {column} LIMIT 1)
UNION ALL
SELECT true FROM unnest(%s::{type}[], %s::{type}[]) AS missing (first, last),
LATERAL (SELECT FROM {table} AS source WHERE source.{column} BETWEEN missing.first AND missing.last
         ORDER BY source.{column} LIMIT 1) AS found
LIMIT 1

-- name: above_id
SELECT * FROM (
  SELECT {columns}, {ordering} AS id FROM {table} AS source, {content}
  WHERE {ordering} > %(above)s ORDER BY {ordering} LIMIT {limit}) AS above

-- name: among_ids
-- One index lookup per range. A plain join might scan the table.
SELECT found.* FROM unnest(%(firsts)s::bigint[], %(lasts)s::bigint[]) AS missing(first, last),
LATERAL (
  SELECT {columns}, {ordering} AS id FROM {table} AS source, {content}
  WHERE {ordering} BETWEEN missing.first AND missing.last ORDER BY {ordering} LIMIT {limit}) AS found
ORDER BY id LIMIT {limit}

-- name: recent
-- Events published by earlier windows, newest first.
SELECT persistence_id::text, sequence_nr FROM {table} AS source
WHERE {txid} < %(old_xmax)s::xid8 AND pg_visible_in_snapshot({txid}, %(old)s::pg_snapshot)
ORDER BY {txid} DESC, {ordering} DESC LIMIT %(limit)s

-- name: backfill_by_time
-- The last sort key separates ids that their collation treats as equal.
SELECT {columns}, moment, persistence_id::text, sequence_nr
FROM {table} AS journal, {content}
WHERE {is_backfill} {keyset}
ORDER BY moment, persistence_id, sequence_nr, persistence_id COLLATE "C"

-- name: backfill_by_time_keyset
AND (moment, persistence_id, sequence_nr, persistence_id COLLATE "C")
    > (%(after_0)s, %(after_1)s, %(after_2)s, %(after_1)s)

-- name: backfill_by_entity
SELECT {columns}, persistence_id::text, sequence_nr
FROM {table} AS journal, {content}
WHERE {is_backfill} {keyset}
ORDER BY persistence_id, sequence_nr, persistence_id COLLATE "C"

-- name: backfill_by_entity_keyset
AND (persistence_id, sequence_nr, persistence_id COLLATE "C")
    > (%(after_0)s, %(after_1)s, %(after_0)s)

-- name: once_outbox
-- An event whose earlier copy was purged is not new: its row was moved or reinserted. A snapshot
-- that sees the second copy also sees the purge record, because the insert waited for that commit.
AND NOT EXISTS (SELECT FROM {purged} AS noted
                WHERE noted.persistence_id = copied.persistence_id
                  AND copied.sequence_nr BETWEEN noted.first_nr AND noted.last_nr)

-- name: purged_up_to
-- The highest purged sequence number of each entity that has one.
SELECT persistence_id::text, max(last_nr) FROM {purged}
WHERE persistence_id = ANY (%(pids)s::text[]) GROUP BY persistence_id

-- name: purged_before
-- Selects those of the given events that are recorded as purged.
SELECT asked.persistence_id, asked.sequence_nr
FROM unnest(%(pids)s::text[], %(numbers)s::bigint[]) AS asked (persistence_id, sequence_nr)
WHERE EXISTS (SELECT FROM {purged} AS noted
              WHERE noted.persistence_id = asked.persistence_id
                AND asked.sequence_nr BETWEEN noted.first_nr AND noted.last_nr)

-- name: is_backfill_outbox
-- Includes purged events, because a relay with a new cursor needs them too.
NOT EXISTS (SELECT FROM {outbox} AS copied
            WHERE copied.persistence_id = journal.persistence_id
              AND copied.persistence_id = journal.persistence_id COLLATE "C"
              AND copied.sequence_nr = journal.sequence_nr {once})

-- name: is_backfill_columns
{txid} IS NULL

-- name: is_backfill_wal
EXISTS (SELECT FROM {before} AS noted
        WHERE noted.app = {app} AND noted.journal = {journal}
          AND noted.persistence_id = journal.persistence_id::text COLLATE "C"
          AND journal.sequence_nr BETWEEN noted.first_nr AND noted.last_nr)

-- name: times_go_back
-- A row whose `moment` is NULL would have no sort key.
SELECT EXISTS (
  SELECT FROM (
    SELECT moment IS NULL
           OR moment < lag(moment) OVER (PARTITION BY persistence_id COLLATE "C" ORDER BY sequence_nr)
           AS back
    FROM {table} AS journal WHERE {is_backfill}
  ) AS steps WHERE back)

-- name: force_flush
-- A commit flushes the WAL only if its transaction has written some, and a message needs no table.
-- But other readers of the log must not get it: Debezium would send it to a topic of its own, and
-- stall if that does not exist. So the exception rolls the message back, and the rest commits.
DO $bridge$ BEGIN
  PERFORM pg_logical_emit_message(true, 'bridge', '');
  RAISE SQLSTATE 'BR001';
EXCEPTION WHEN SQLSTATE 'BR001' THEN
  NULL;
END $bridge$
