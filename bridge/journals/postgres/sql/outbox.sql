-- Outbox purging. {outbox} and {purged} are quoted names.

-- name: settings
-- A process that freezes during a purge must not keep its lock.
SELECT set_config('synchronous_commit', 'off', true),
       set_config('idle_in_transaction_session_timeout', '10s', true)

-- name: row_after
SELECT 1 FROM {outbox} ORDER BY txid DESC, ordering DESC OFFSET %(rows)s LIMIT 1

-- name: newest_to_go
-- The newest released row that is followed by at least as many rows as must be kept. ORDER BY
-- qualifies the indexed column, because a plain `txid` would mean the selected expression.
SELECT txid::text::bigint, ordering FROM {outbox} AS copied
WHERE txid < %(xmax)s::xid8 AND pg_visible_in_snapshot(txid, %(released)s::pg_snapshot)
ORDER BY copied.txid DESC, ordering DESC OFFSET %(kept)s LIMIT 1

-- name: purge
-- `page` follows the index. An event whose transaction got its id late may sort after a later event
-- of its entity. Both must be purged together, or a relay with a new cursor would read the later
-- one first, as backfill. So sequence numbers missing between the purged range and the page are
-- looked up. OFFSET forces one index lookup per such entity.
WITH page AS MATERIALIZED (
  SELECT ctid AS location, txid, ordering, persistence_id, sequence_nr FROM {outbox}
  WHERE (txid, ordering) > (%(after_txid)s::xid8, %(after_ordering)s)
    AND (txid, ordering) <= (%(last_txid)s::xid8, %(last_ordering)s)
    AND pg_visible_in_snapshot(txid, %(released)s::pg_snapshot)
  ORDER BY txid, ordering LIMIT %(limit)s
), entities AS (
  SELECT persistence_id, max(sequence_nr) AS last_nr, count(*) AS events,
         coalesce((SELECT max(noted.last_nr) FROM {purged} AS noted
                   WHERE noted.persistence_id = page.persistence_id), 0) AS purged_nr
  FROM page GROUP BY persistence_id
), released AS MATERIALIZED (
  SELECT location, persistence_id, sequence_nr FROM page
  UNION ALL
  SELECT missing.* FROM entities CROSS JOIN LATERAL (
    SELECT ctid, persistence_id, sequence_nr FROM {outbox} AS copied
    WHERE copied.persistence_id = entities.persistence_id
      AND copied.sequence_nr > entities.purged_nr AND copied.sequence_nr < entities.last_nr
      AND pg_visible_in_snapshot(copied.txid, %(released)s::pg_snapshot) OFFSET 0
  ) AS missing WHERE entities.last_nr::numeric - entities.purged_nr <> entities.events
), gone AS (
  DELETE FROM {outbox} WHERE ctid = ANY (ARRAY(
    SELECT location FROM released WHERE NOT EXISTS (
      SELECT FROM unnest(%(pids)s::text[], %(firsts)s::bigint[], %(lasts)s::bigint[])
        AS parked (pid, first_nr, last_nr)
      WHERE parked.pid = released.persistence_id::text
        AND released.sequence_nr BETWEEN parked.first_nr AND parked.last_nr)))
  RETURNING persistence_id, sequence_nr, ordering, {event_key} AS event_key, {digest} AS digest,
            "timestamp"
), noted AS (
  {note}
)
SELECT txid::text::bigint, ordering, (SELECT count(*) FROM page),
       (SELECT json_agg(json_build_array({published_id}, sequence_nr, digest, "timestamp")
                        ORDER BY gone.ordering)
        FROM gone)
FROM page ORDER BY page.txid DESC, ordering DESC LIMIT 1

-- name: runs
-- Ranges of consecutive sequence numbers in {events}. The difference may overflow a bigint.
(SELECT persistence_id, min(sequence_nr) AS first_nr, max(sequence_nr) AS last_nr
 FROM (SELECT persistence_id, sequence_nr,
              sequence_nr::numeric
              - dense_rank() OVER (PARTITION BY persistence_id ORDER BY sequence_nr) AS run
       FROM {events} AS events) AS numbered
 GROUP BY persistence_id, run)

-- name: note_runs
-- Merges each deleted event into the range that ends just before it. An event that was purged
-- earlier is already in a range.
INSERT INTO {purged} AS noted_before (persistence_id, first_nr, last_nr)
SELECT persistence_id,
       coalesce((SELECT min(earlier.first_nr) FROM {purged} AS earlier
                 WHERE earlier.persistence_id = runs.persistence_id
                   AND earlier.first_nr < runs.first_nr
                   AND earlier.last_nr = greatest(runs.first_nr, -9223372036854775807) - 1),
                runs.first_nr),
       last_nr
FROM {runs} AS runs
WHERE NOT EXISTS (SELECT FROM {purged} AS noted
                  WHERE noted.persistence_id = runs.persistence_id
                    AND noted.first_nr <= runs.first_nr AND noted.last_nr >= runs.last_nr)
ON CONFLICT (persistence_id, first_nr)
  DO UPDATE SET last_nr = greatest(noted_before.last_nr, excluded.last_nr)

-- name: note_keys
-- An event without a sequence number of its own keeps the number of its first copy. A later copy
-- is recorded under a longer key, for which the clean-up keeps its row.
INSERT INTO {purged} (persistence_id, first_nr, last_nr, purged_key)
SELECT persistence_id, sequence_nr, sequence_nr,
       CASE WHEN EXISTS (SELECT FROM {purged} WHERE purged_key = gone.event_key OFFSET 0)
            THEN event_key || int8send(ordering) ELSE event_key END
FROM gone
ON CONFLICT DO NOTHING

-- name: digest
left(encode(sha256(convert_to(ROW({columns})::text, getdatabaseencoding())), 'hex'), 12)

-- name: digests
SELECT asked.pid, asked.nr, {digest}, "timestamp"
FROM unnest(%(pids)s::text[], %(numbers)s::bigint[]) AS asked (pid, nr)
JOIN {outbox} ON persistence_id = asked.pid AND sequence_nr = asked.nr

-- name: is_partitioned
SELECT relkind = 'p' FROM pg_catalog.pg_class WHERE oid = to_regclass(%(journal)s)

-- name: snapshot
SELECT pg_current_snapshot()::text

-- name: may_forget
-- Every row would look gone under row security, or in a table that was swapped in. In a large table
-- the counts spare the digests.
SELECT CASE
  WHEN NOT EXISTS (SELECT FROM {purged} WHERE purged_key IS DISTINCT FROM '')
    OR row_security_active(%(journal)s)
    OR NOT EXISTS (SELECT FROM pg_catalog.pg_trigger
                   WHERE tgrelid = %(journal)s::regclass AND tgname = %(trigger)s) THEN false
  ELSE (SELECT count(*) FROM {journal})
       < greatest(%(small)s, (SELECT count(*) FROM {purged} WHERE purged_key IS DISTINCT FROM '')) END

-- name: forget
-- A note stays while a row or a copy has its key's stem; one without a key, while its entity has a row.
-- Unlike an anti join, the grouping has no plan that scans the journal once for each note.
-- One note with an empty key replaces the others, so that their numbers are not given out again.
WITH signs AS (
  SELECT coalesce({purged_stem}, {entity}) AS sign, ctid AS location FROM {purged}
  WHERE purged_key IS DISTINCT FROM ''
  UNION ALL
  SELECT unnest(ARRAY[{stem}, {entity}]), NULL FROM {rows} AS present
  UNION ALL
  SELECT {stem}, NULL FROM {outbox}
), unneeded AS MATERIALIZED (
  SELECT unnest(locations) AS location
  FROM (SELECT array_agg(location) FILTER (WHERE location IS NOT NULL) AS locations FROM signs
        GROUP BY sign HAVING count(location) = count(*) LIMIT %(limit)s) AS grouped
), gone AS (
  DELETE FROM {purged} WHERE ctid = ANY (ARRAY(
    SELECT location FROM unneeded
    UNION ALL SELECT ctid FROM {purged} WHERE purged_key = '' AND EXISTS (SELECT FROM unneeded)))
  RETURNING last_nr
), noted AS (
  INSERT INTO {purged} (persistence_id, first_nr, last_nr, purged_key)
  SELECT %(forgotten)s, max(last_nr), max(last_nr), '' FROM gone HAVING count(*) > 0
  ON CONFLICT DO NOTHING
)
SELECT count(*) FROM unneeded
