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
-- OFFSET keeps these index lookups.
({is_sent} OR EXISTS (SELECT FROM {purged} WHERE purged_key = {key} OFFSET 0)
           OR EXISTS (SELECT FROM {outbox} AS copied WHERE copied.event_key = {key} OFFSET 0))

-- name: old_rows
SELECT raw.tableoid::bigint, raw.ctid::text, raw.xmin::text
FROM {journal} AS raw WHERE {may_go} LIMIT %(limit)s

-- name: snapshot
SELECT pg_current_snapshot()::text

-- name: wal_end
SELECT (pg_current_wal_insert_lsn() - '0/0')::bigint

-- name: settings
-- No writer waits long for a row that this transaction has deleted, even if the relay freezes.
SELECT set_config('lock_timeout', '100ms', true), set_config('synchronous_commit', 'off', true),
       set_config('idle_in_transaction_session_timeout', '10s', true)

-- name: delete
-- A vacuum hands a ctid out again, so the inserting transaction must match too.
DELETE FROM {journal} AS raw
WHERE raw.ctid = ANY (%(locations)s::tid[])
  AND (raw.tableoid::bigint, raw.ctid::text, raw.xmin::text)
      IN (SELECT * FROM unnest(%(tables)s::bigint[], %(locations)s::text[], %(xmins)s::text[]))
  AND {may_go}
