-- Statements on the application's outbox table {journal}. {before}, {outbox} and {purged} are bridge's.
-- Most other placeholders are the layout's expressions on the row `raw`. {event_key} is the row's
-- digest, and {key} the same in hex. {number} is `copied_number` with a trigger, else `backfill_number`.
-- The column names of {before} do not fit receipts: journals/shared/outbox_table.py has their format.

-- name: delete
-- The only statement that deletes the application's rows. It takes the locations from a listing.
-- A vacuum hands a ctid out again, so the inserting transaction must match too.
DELETE FROM {journal} AS raw
WHERE raw.ctid = ANY (%(ctids)s::tid[])
  AND (raw.tableoid::bigint, raw.ctid::text, raw.xmin::text)
      IN (SELECT * FROM unnest(%(table_oids)s::bigint[], %(ctids)s::text[], %(xmins)s::text[]))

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
       min(moment) FILTER (WHERE NOT is_sent)::bigint
FROM (SELECT {is_sent} AS is_sent, {moment} AS moment, {mark}::text COLLATE "C" AS mark
      FROM {rows} AS raw) AS marked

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

-- name: old_copied_rows
-- A payload that is NULL or JSON's null may be a tombstone. Its size spares reading the large ones.
SELECT raw.tableoid::bigint, raw.ctid::text, raw.xmin::text, {key}, left({event_id}, 100), {id},
       CASE WHEN octet_length({tags}) <= 65536 AND ({invalid_tags}) IS NOT TRUE THEN {tags} END,
       {is_sent},
       CASE WHEN pg_column_size({payload}) > 64 THEN false
            ELSE coalesce({payload}::text IN ('null', 'null'::bytea::text), true) END,
       {number}
FROM {journal} AS raw WHERE {is_event} AND {is_old} LIMIT %(limit)s

-- name: old_logged_rows
-- The innermost SELECT computes the digest once, and not for each of the reader's entries.
SELECT raw.tableoid::bigint, raw.ctid::text, raw.xmin::text, {key}, left({event_id}, 100), {id},
       CASE WHEN octet_length({tags}) <= 65536 AND ({invalid_tags}) IS NOT TRUE THEN {tags} END,
       {is_sent},
       CASE WHEN pg_column_size({payload}) > 64 THEN false
            ELSE coalesce({payload}::text IN ('null', 'null'::bytea::text), true) END,
       coalesce((SELECT string_agg((-first_nr)::text, ',') FROM {before} AS noted
                 WHERE noted.app = {app} AND noted.journal = {reader}
                   AND noted.persistence_id = (SELECT {receipt} || {key})), {number}::text)
FROM {journal} AS raw WHERE {is_event} AND {is_old} LIMIT %(limit)s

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

-- name: receipts
-- The numbers of each digest: from its receipts, or else from the backfill.
SELECT digest, coalesce(
  (SELECT string_agg((-first_nr)::text, ',') FROM {before}
   WHERE app = {app} AND journal = {reader} AND persistence_id = (SELECT {receipt} || digest)),
  (SELECT min(first_nr) FROM {before}
   WHERE app = {app} AND journal = {reader} AND persistence_id = (SELECT digest))::text)
FROM unnest(%(keys)s::text[]) AS listed (digest)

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

-- name: sent
-- Events of the WAL, whose strings come in UTF-8. OFFSET keeps the payloads out of a sort.
-- A crash must not lose receipts that a cursor has passed, even on a server that commits asynchronously.
(SELECT number, encode({key}, 'hex') AS digest
 FROM (SELECT unnest(%(event_ids)b) AS event_id, unnest(%(ids)b) AS id,
              unnest(%(payloads)b) AS payload, unnest(%(numbers)s::bigint[]) AS number) AS events
 WHERE (SELECT CASE current_setting('synchronous_commit')
               WHEN 'off' THEN set_config('synchronous_commit', 'local', true) ELSE '' END) IS NOT NULL
 OFFSET 0)

-- name: add_receipts
-- `bridge.journals.shared.outbox_table` explains the prefix and the negated number.
INSERT INTO {before} SELECT {app}, {reader}, {receipt} || digest, -number, -number FROM {sent} AS sent
ON CONFLICT DO NOTHING

-- name: add_bundles
-- `_bundle_size` explains the width. Padding is only worth its space among full bundles.
INSERT INTO {before}
SELECT {app}, {reader},
       rpad(bundle, greatest(length(bundle), CASE WHEN %(count)s >= 200 THEN {width} END)), -first, -first
FROM (SELECT concat_ws(' ', %(prefix)s::text, min(number), string_agg(digest, ' ' ORDER BY number)) AS bundle,
             min(number) AS first
      FROM {sent} AS sent GROUP BY (number - %(first)s) / {digests} ORDER BY first) AS bundles
ON CONFLICT DO NOTHING

-- name: bundles
-- Those that are due by the database's clock, which also decides the age of the rows.
SELECT persistence_id FROM {before}
WHERE app = {app} AND journal = {reader} AND persistence_id > %(after)s AND first_nr < 0
  AND persistence_id < (SELECT 'reads' || lpad(least(extract(epoch FROM now())::bigint + %(ahead_s)s,
                                                     %(max_s)s)::text, 10, '0'))
ORDER BY persistence_id LIMIT %(limit)s

-- name: add_receipts_by_key
INSERT INTO {before}
SELECT {app}, {reader}, {receipt} || (pair ->> 1), -(pair ->> 0)::bigint, -(pair ->> 0)::bigint
FROM jsonb_array_elements(%(receipts)s::jsonb) AS pair ON CONFLICT DO NOTHING

-- name: first_of_backfill
-- A bare digest sorts before all receipts.
SELECT persistence_id FROM {before} WHERE app = {app} AND journal = {reader} AND persistence_id < {receipt}
ORDER BY persistence_id LIMIT 1

-- name: delete_receipts
DELETE FROM {before}
WHERE app = {app} AND journal = {reader} AND persistence_id = ANY (%(entries)s::text[])

-- name: orphans
-- The counts spare the digests; a bundle has one for each 33 characters. Unlike an anti join, EXCEPT has
-- no plan that scans the table once for each receipt.
WITH receipts AS (
  SELECT right(persistence_id, 32) AS digest, -first_nr AS number FROM {before}
  WHERE app = {app} AND journal = {reader} AND starts_with(persistence_id, {receipt}))
SELECT digest
FROM (SELECT digest FROM receipts WHERE number <= %(up_to)s
      EXCEPT SELECT {key} FROM {journal} AS raw) AS orphans
WHERE (SELECT count(DISTINCT digest) FROM receipts)
      + (SELECT coalesce(sum(length(rtrim(persistence_id)) / 33), 0) FROM {before}
         WHERE app = {app} AND journal = {reader} AND persistence_id > 'reads' AND first_nr < 0)
      > (SELECT count(*) FROM {journal})
LIMIT %(limit)s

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
