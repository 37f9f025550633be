-- Statements on the application's outbox table {journal}. {before}, {queue}, {state}, {outbox} and
-- {purged} are bridge's.
-- Most other placeholders are the layout's expressions on the row `raw`. {event_key} is the row's
-- digest, and {key} the same in hex. {number} is `copied_number` with a trigger, else `backfill_number`.
-- {listed} and {located} are the fragments of those names.

-- name: delete
-- Only this statement and the next change the application's rows.
DELETE FROM {journal} AS raw WHERE {located}

-- name: mark
UPDATE {journal} AS raw SET {mark_column} = %(mark)s WHERE {located}

-- name: located
-- The locations of a listing. A vacuum hands a ctid out again, so the inserting transaction must match too.
raw.ctid = ANY (%(ctids)s::tid[])
AND (raw.tableoid, raw.ctid, raw.xmin::text)
    IN (SELECT * FROM unnest(%(table_oids)s::oid[], %(ctids)s::tid[], %(xmins)s::text[]))

-- name: cascades
-- The foreign keys that act on a deletion from the table, or from a partition or child of it.
WITH RECURSIVE tables (oid) AS (
  SELECT c.oid FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
  WHERE n.nspname = %(schema)s AND c.relname = %(table)s
  UNION SELECT inhrelid FROM pg_catalog.pg_inherits JOIN tables ON inhparent = tables.oid)
SELECT quote_ident(conname), conrelid::regclass::text,
       CASE confdeltype WHEN 'c' THEN 'CASCADE' WHEN 'n' THEN 'SET NULL' ELSE 'SET DEFAULT' END
FROM pg_catalog.pg_constraint
WHERE contype = 'f' AND confdeltype IN ('c', 'n', 'd') AND confrelid IN (SELECT oid FROM tables)
ORDER BY conparentid, 2, 1

-- name: marks
SELECT count(*) FILTER (WHERE is_sent), count(*) FILTER (WHERE NOT is_sent),
       coalesce(max(moment) FILTER (WHERE is_sent), 0)::bigint,
       max(mark) FILTER (WHERE NOT is_sent AND mark !~ {unmarked}),
       min(moment) FILTER (WHERE NOT is_sent)::bigint,
       coalesce(max(time_ms) FILTER (WHERE is_sent), 0)::bigint,
       coalesce(min(time_ms) FILTER (WHERE NOT is_sent), 0)::bigint
FROM (SELECT {is_sent} AS is_sent, {moment} AS moment, coalesce({time}, 0) AS time_ms,
             {mark}::text COLLATE "C" AS mark
      FROM {rows} AS raw) AS marked

-- name: any_mark
SELECT raw.{mark_column}::text FROM {journal} AS raw WHERE {is_sent} LIMIT 1

-- name: overtaken
SELECT {id}, {tags} FROM {rows} AS raw GROUP BY 1, 2
HAVING max({moment}) FILTER (WHERE {is_sent}) > min({moment}) FILTER (WHERE NOT {is_sent})

-- name: tag_lists
SELECT DISTINCT tag_list FROM (SELECT {tags} AS tag_list FROM {rows} AS raw LIMIT {limit}) AS chosen
WHERE octet_length(tag_list) <= 65536 AND ({invalid}) IS NOT TRUE LIMIT 1000

-- name: older_time
-- These three compare the bare column, so that an index on it is used.
{column} < now() + interval '{east_h} h' - %(age_ms)s * interval '1 ms'
AND {time} < extract(epoch FROM now()) * 1000 - %(age_ms)s

-- name: older_ms
{column} < (extract(epoch FROM now()) * 1000)::bigint - %(age_ms)s

-- name: older_s
{column} < floor(extract(epoch FROM now()) - %(age_ms)s / 1000.0)::bigint

-- name: older_text
{time} BETWEEN 1 AND (extract(epoch FROM now()) * 1000)::bigint - %(age_ms)s

-- name: row_without_time
SELECT true FROM {journal} AS raw WHERE {time_column} IS NULL AND {is_event} LIMIT 1

-- name: listed
-- A payload that is NULL or JSON's null may be a tombstone. Its size spares reading the large ones.
raw.tableoid::text, raw.ctid::text, raw.xmin::text, {key}, left({event_id}, 100), {id},
CASE WHEN octet_length({tags}) <= 65536 AND ({invalid_tags}) IS NOT TRUE THEN {tags} END,
{is_sent},
CASE WHEN pg_column_size({payload}) > 64 THEN false
     ELSE coalesce({payload}::text IN ('null', 'null'::bytea::text), true) END,
{time}, {is_old}

-- name: old_copied_rows
SELECT {listed}, {number} FROM {journal} AS raw WHERE {is_wanted} AND {is_old} LIMIT %(limit)s

-- name: old_logged_rows
SELECT {listed}, {number} FROM {journal} AS raw WHERE {is_wanted} AND {is_old} LIMIT %(limit)s

-- name: rows_by_id
-- The array has no type, so it takes that of the column.
SELECT {listed}, NULL FROM {journal} AS raw WHERE {id_column} = ANY (%(ids)s) AND {is_wanted}

-- name: rows_by_id_text
SELECT {listed}, NULL FROM {journal} AS raw
WHERE left({event_id}, 100) = ANY (%(ids)s::text[]) AND {is_wanted}

-- name: column_type
-- A column's type, or the base of its domain, and whether an index begins with the column.
SELECT coalesce(nullif(typbasetype, 0), atttypid)::regtype::text,
       EXISTS (SELECT FROM pg_catalog.pg_index
               WHERE indrelid = attrelid AND indkey[0] = attnum AND indisvalid AND indpred IS NULL)
FROM pg_catalog.pg_attribute JOIN pg_catalog.pg_type ON pg_type.oid = atttypid
WHERE attrelid = %(table)s::regclass AND attname = %(column)s::name

-- name: copied_number
-- The trigger's number of a row. It has none if it may have been taken for a repeat: then its key is
-- in both tables, or starts a longer purged key. Up to the number `unchecked`, repeats left no trace.
-- OFFSET keeps these index lookups.
(SELECT coalesce(copied, purged)
 FROM (SELECT own_key, (SELECT sequence_nr FROM {outbox} WHERE event_key = own_key) AS copied,
              (SELECT min(first_nr) FROM {purged} WHERE purged_key = own_key) AS purged
       FROM (SELECT {event_key} AS own_key OFFSET 0) AS keyed OFFSET 0) AS known
 WHERE (copied IS NULL OR purged IS NULL)
   AND NOT EXISTS (SELECT FROM {purged} WHERE purged_key > own_key
                                          AND purged_key < own_key || decode('80', 'hex') OFFSET 0)
   AND (coalesce(copied, purged) > %(unchecked)s OR {event_id} COLLATE "C" ~ %(uuid)s))

-- name: backfill_number
(SELECT min(first_nr) FROM {before} AS noted
 WHERE noted.app = {app} AND noted.journal = {reader} AND noted.persistence_id = (SELECT {key}))

-- name: shared_numbers
-- A unique event id spares both scans.
SELECT number
FROM (SELECT {number} AS number FROM {journal} AS raw
      WHERE {event_id} IN (SELECT {event_id} FROM {journal} AS raw GROUP BY 1 HAVING count(*) > 1)
        AND NOT EXISTS (SELECT FROM pg_catalog.pg_index
                        JOIN pg_catalog.pg_attribute ON attrelid = indrelid AND attnum = indkey[0]
                        WHERE indrelid = %(table)s::regclass AND attname = %(identity)s::name
                          AND indisunique AND indisvalid AND indnkeyatts = 1 AND indpred IS NULL)
      OFFSET 0) AS numbered
WHERE number IS NOT NULL GROUP BY number HAVING count(*) > 1 ORDER BY number

-- name: highest_copied
-- In the backfill there is no snapshot, and no copy has been read.
SELECT greatest(0, (SELECT max(first_nr) FROM {purged}),
                (SELECT max(sequence_nr) FROM {outbox}
                 WHERE pg_visible_in_snapshot(txid, %(seen)s::pg_snapshot)))

-- name: create_queue
-- Digests do not shrink, so the server need not try to compress them.
DO $bridge$
BEGIN
  IF to_regclass({queue_text}) IS NULL THEN
    CREATE TABLE {queue} (
      app text NOT NULL,
      journal text NOT NULL,
      time_ms bigint NOT NULL,
      id text COLLATE "C" NOT NULL,
      entries text NOT NULL,
      PRIMARY KEY (app, journal, time_ms, id)
    );
    ALTER TABLE {queue} ALTER entries SET STORAGE EXTERNAL;
  END IF;
END
$bridge$

-- name: grant_queue
GRANT SELECT, INSERT, DELETE ON TABLE {queue} TO {role}

-- name: forget_queue
-- A relay may list a new backfill before `bridge init` has created the table.
DO $bridge$
BEGIN
  IF to_regclass({queue_text}) IS NOT NULL THEN
    DELETE FROM {queue} WHERE app = {app} AND journal = {reader};
  END IF;
END
$bridge$

-- name: drop_queue
DO $bridge$
BEGIN
  IF to_regclass({queue_text}) IS NOT NULL THEN
    DELETE FROM {queue} WHERE app = {app} AND journal = {reader};
    IF NOT EXISTS (SELECT FROM {queue}) THEN
      DROP TABLE {queue};
    END IF;
  END IF;
END
$bridge$

-- name: enqueue
INSERT INTO {queue} VALUES ({app}, {reader}, %(time_ms)s, %(id)s, %(text)s) ON CONFLICT DO NOTHING

-- name: store_durably
-- The slot follows this value. So a crash must not undo it, even on a server that commits asynchronously.
INSERT INTO {state} (app, journal, key, value)
SELECT {app}, {reader}, %(key)s, %(value)s WHERE set_config('synchronous_commit', 'local', true) IS NOT NULL
ON CONFLICT (app, journal, key) DO UPDATE SET value = excluded.value

-- name: bundles
SELECT time_ms, id, entries FROM {queue}
WHERE app = {app} AND journal = {reader} AND (time_ms, id) > (%(time_ms)s, %(id)s)
ORDER BY time_ms, id LIMIT %(limit)s

-- name: due_bundles
-- By the database's clock, which also decides the age of the rows.
SELECT time_ms, id, entries FROM {queue}
WHERE app = {app} AND journal = {reader} AND (time_ms, id) > (%(time_ms)s, %(id)s)
  AND time_ms < (extract(epoch FROM now()) * 1000)::bigint - %(age_ms)s
ORDER BY time_ms, id LIMIT %(limit)s

-- name: dequeue
DELETE FROM {queue}
WHERE app = {app} AND journal = {reader}
  AND (time_ms, id) IN (SELECT * FROM unnest(%(times_ms)s::bigint[], %(ids)s::text[]))

-- name: listed_after
SELECT persistence_id, first_nr FROM {before}
WHERE app = {app} AND journal = {reader} AND (persistence_id, first_nr) > (%(after)s, %(number)s)
ORDER BY persistence_id, first_nr LIMIT %(limit)s

-- name: unlist
DELETE FROM {before}
WHERE app = {app} AND journal = {reader} AND persistence_id = ANY (%(entries)s::text[])

-- name: snapshot
SELECT pg_current_snapshot()::text

-- name: wal_end
SELECT (pg_current_wal_insert_lsn() - '0/0')::bigint

-- name: settings
-- No writer waits long for a row that this transaction has deleted, even if the relay freezes.
-- The rows were just read, so their pages are cached. Else the planner would scan a table for each batch.
SELECT set_config('lock_timeout', '100ms', true), set_config('synchronous_commit', 'off', true),
       set_config('idle_in_transaction_session_timeout', '10s', true),
       set_config('random_page_cost', '0.1', true)
