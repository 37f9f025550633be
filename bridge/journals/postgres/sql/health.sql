-- Queries of `bridge status` and `bridge check`. {table} is the table that the relay reads,
-- {journal} the one that applications write to. {rows}, {is_backfill}, {backfill_keyset} and
-- {published} are fragments.

-- name: lag
-- {rows} selects the event times of the rows that are committed in this statement's snapshot.
SELECT count(*), min(time), max(time) FROM (SELECT time FROM ({rows}) AS behind LIMIT {limit}) AS c

-- name: every_row
SELECT {time} AS time FROM {table} AS source WHERE {txid} IS NOT NULL

-- name: rows_after_snapshot
SELECT {time} AS time FROM {table} AS source
WHERE ({txid} >= %(old_xmax)s::xid8 OR {txid} = ANY (%(old_xip)s::xid8[])) {published}

-- name: rows_not_taken
SELECT {time} AS time FROM {table} AS source WHERE {ordering} > %(above)s
UNION ALL
SELECT found.time FROM unnest(%(firsts)s::bigint[], %(lasts)s::bigint[]) AS missing(first, last),
LATERAL (SELECT {time} AS time FROM {table} AS source
         WHERE {ordering} BETWEEN missing.first AND missing.last ORDER BY {ordering}) AS found

-- name: not_published
-- Excludes the already published part of the current window.
AND NOT (pg_visible_in_snapshot({txid}, %(new)s::pg_snapshot)
         AND ({ordering}, persistence_id, sequence_nr) <= (%(after_0)s, %(after_1)s, %(after_2)s))

-- name: backfill
SELECT {time} AS time FROM {journal} AS journal WHERE {is_backfill} {backfill_keyset}

-- name: blockers
-- A writer holds RowExclusiveLock on the table, and a lock on its transaction id, until it ends. A
-- prepared transaction has no pid. Purges are excluded, because they add no rows.
WITH writers AS (
  SELECT DISTINCT virtualtransaction, pid FROM pg_locks
  WHERE locktype = 'relation' AND granted AND mode = 'RowExclusiveLock'
    AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
    AND relation = ANY (%(oids)s::oid[])
), numbered AS (
  SELECT w.pid, min(l.transactionid::text::bigint)::text::xid AS xid
  FROM writers AS w JOIN pg_locks AS l USING (virtualtransaction)
  WHERE l.locktype = 'transactionid' AND l.mode = 'ExclusiveLock' AND l.granted
    AND l.pid IS NOT DISTINCT FROM w.pid
  GROUP BY w.virtualtransaction, w.pid
)
SELECT coalesce(a.backend_xid, n.xid)::text::bigint, n.pid, p.gid, a.application_name,
       coalesce(a.usename, p.owner)::text, a.state,
       extract(epoch FROM clock_timestamp() - coalesce(a.xact_start, p.prepared))::float8 AS age_s
FROM numbered AS n
LEFT JOIN pg_stat_activity AS a ON a.pid = n.pid
LEFT JOIN pg_prepared_xacts AS p ON n.pid IS NULL AND p.transaction = n.xid
WHERE NOT starts_with(coalesce(a.application_name, ''), 'bridge purge')
ORDER BY age_s DESC NULLS LAST

-- name: outbox
SELECT (SELECT count(*) FROM (SELECT FROM {table} AS source LIMIT %(limit)s) AS counted),
       pg_total_relation_size({table_text}::regclass)
         + pg_total_relation_size({purged_text}::regclass),
       ARRAY(SELECT app || '/' || journal FROM {state} WHERE key = %(key)s ORDER BY 1)

-- name: other_slots
-- Only logical slots belong to a database. bridge's own end with a hash.
SELECT slot_name::text FROM pg_catalog.pg_replication_slots
WHERE active AND NOT temporary AND database = current_database()
  AND slot_name !~ '^bridge_.*_[0-9a-f]{12}$'
ORDER BY 1

-- name: tag_lists
-- Samples arbitrary journal rows (for the backfill) and the newest rows in reading order.
SELECT DISTINCT tag_list FROM (
  (SELECT {tag_list} AS tag_list FROM {journal} AS source LIMIT %(rows)s)
  UNION ALL
  (SELECT {tag_list} FROM {table} AS source
   ORDER BY {newest_first} LIMIT %(rows)s)
) AS chosen
WHERE octet_length(tag_list) <= %(max_bytes)s AND ({invalid}) IS NOT TRUE
