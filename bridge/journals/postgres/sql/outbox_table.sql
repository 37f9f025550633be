-- Statements on the application's outbox table. {journal} is its quoted name.

-- name: marks
SELECT count(*) FILTER (WHERE is_sent), count(*) FILTER (WHERE NOT is_sent),
       coalesce(max(moment) FILTER (WHERE is_sent), 0)::bigint,
       max(mark) FILTER (WHERE NOT is_sent AND mark !~ {unmarked})
FROM (SELECT {is_sent} AS is_sent, {moment} AS moment, {mark}::text COLLATE "C" AS mark
      FROM {rows} AS raw) AS marked

-- name: tag_lists
SELECT DISTINCT tag_list FROM (SELECT {tags} AS tag_list FROM {rows} AS raw LIMIT {limit}) AS chosen
WHERE octet_length(tag_list) <= 65536 AND ({invalid}) IS NOT TRUE LIMIT 1000

-- name: may_go
{is_event} AND {is_old} AND {was_seen}
AND ({id}) COLLATE "C" <> ALL (%(parked)s::text[])
AND NOT (%(stand_ins)s AND starts_with(({id}) COLLATE "C", %(stand_in)s))

-- name: older_time
-- These three compare the bare column, so that an index on it is used.
{column} < now() - %(age_ms)s * interval '1 ms'

-- name: older_ms
{column} < (extract(epoch FROM now()) * 1000)::bigint - %(age_ms)s

-- name: older_s
{column} < floor(extract(epoch FROM now()) - %(age_ms)s / 1000.0)::bigint

-- name: older_text
{time} BETWEEN 1 AND (extract(epoch FROM now()) * 1000)::bigint - %(age_ms)s

-- name: was_copied
-- A row may be unpublished if its key was repeated. Then the key is in both tables, or starts a longer
-- purged key. OFFSET keeps these index lookups.
(SELECT NOT (is_copied AND is_purged) AND (is_copied OR is_purged OR {is_sent})
        AND NOT EXISTS (SELECT FROM {purged} WHERE purged_key > own_key
                                               AND purged_key < own_key || decode('80', 'hex') OFFSET 0)
 FROM (SELECT own_key,
              EXISTS (SELECT FROM {outbox} WHERE event_key = own_key OFFSET 0) AS is_copied,
              EXISTS (SELECT FROM {purged} WHERE purged_key = own_key OFFSET 0) AS is_purged
       FROM (SELECT {key} AS own_key OFFSET 0) AS keyed OFFSET 0) AS known)

-- name: is_no_repeat
-- A key's first number tells whether the trigger has seen every later row with that key.
({is_sent} OR {event_id} COLLATE "C" ~ %(uuid)s
 OR (SELECT coalesce((SELECT min(first_nr) FROM {purged} WHERE purged_key = own_key),
                     (SELECT sequence_nr FROM {outbox} WHERE event_key = own_key)) > %(unchecked)s
     FROM (SELECT {key} AS own_key OFFSET 0) AS keyed))

-- name: was_read
-- Two equalities, because IN would compute the digest again for each of the reader's entries.
({is_sent}
 OR EXISTS (SELECT FROM {before} AS noted
            WHERE noted.app = {app} AND noted.journal = {reader}
              AND noted.persistence_id = (SELECT %(receipt)s || {key}) OFFSET 0)
 OR EXISTS (SELECT FROM {before} AS noted
            WHERE noted.app = {app} AND noted.journal = {reader}
              AND noted.persistence_id = (SELECT {key})
              AND noted.first_nr <= %(last_number)s OFFSET 0))

-- name: add_receipts
WITH added AS (
  INSERT INTO {before}
  SELECT {app}, {reader}, {receipt} || encode(event_key, 'hex'), hour, hour
  FROM {logged} AS journal, (SELECT -(extract(epoch FROM now())::bigint / 3600)) AS clock (hour)
  ON CONFLICT DO NOTHING)
SELECT 1

-- name: old_receipts
-- The margin is for a row that is in the WAL before it is visible.
SELECT substr(persistence_id, length(%(receipt)s) + 1) FROM {before}
WHERE app = {app} AND journal = {reader} AND starts_with(persistence_id, %(receipt)s)
  AND -first_nr < (extract(epoch FROM now()) - %(age_ms)s / 1000.0) / 3600 - 2

-- name: orphans
-- Unlike an anti join, this has no plan that scans the table once for each receipt.
{old_receipts} EXCEPT SELECT {key} FROM {journal} AS raw WHERE EXISTS ({old_receipts})
LIMIT %(limit)s

-- name: delete_receipts
DELETE FROM {before}
WHERE app = {app} AND journal = {reader} AND persistence_id = ANY (%(receipts)s::text[])

-- name: old_rows
SELECT raw.tableoid::bigint, raw.ctid::text, raw.xmin::text
FROM {journal} AS raw WHERE {may_go} LIMIT %(limit)s

-- name: old_read_rows
SELECT raw.tableoid::bigint, raw.ctid::text, raw.xmin::text
FROM {journal} AS raw WHERE {may_go} AND {was_read} LIMIT %(limit)s

-- name: snapshot
SELECT pg_current_snapshot()::text

-- name: wal_end
SELECT (pg_current_wal_insert_lsn() - '0/0')::bigint

-- name: settings
-- No writer waits long for a row that this transaction has deleted, even if the relay freezes.
SELECT set_config('lock_timeout', '100ms', true), set_config('synchronous_commit', 'off', true),
       set_config('idle_in_transaction_session_timeout', '10s', true)

-- name: is_listed
-- A vacuum hands a ctid out again, so the inserting transaction must match too.
raw.ctid = ANY (%(locations)s::tid[])
  AND (raw.tableoid::bigint, raw.ctid::text, raw.xmin::text)
      IN (SELECT * FROM unnest(%(tables)s::bigint[], %(locations)s::text[], %(xmins)s::text[]))

-- name: confirm
SELECT raw.tableoid::bigint, raw.ctid::text, raw.xmin::text, {key}, left({event_id}, 100), {was_read}
FROM {journal} AS raw WHERE {is_listed} AND {may_go}

-- name: delete
DELETE FROM {journal} AS raw WHERE {is_listed} AND {may_go}
