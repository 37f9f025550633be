-- Queries that inspect an installation. psycopg.sql quotes the names in braces; the driver binds
-- the parameters.

-- name: installs
SELECT journal, value FROM {state} WHERE app = '' AND key = 'install'

-- name: has_key
SELECT EXISTS (SELECT FROM {state} WHERE (app, journal, key) = ({key}))

-- name: has_rows
SELECT EXISTS (SELECT FROM {relation})

-- name: deleted_among
SELECT count(*) FROM unnest(%s::text[], %s::bigint[]) AS logged (id, nr)
WHERE NOT EXISTS (SELECT FROM {journal} AS j WHERE stored_id = logged.id AND stored_nr = logged.nr)

-- name: has_more_rows
SELECT EXISTS (SELECT FROM {relation} OFFSET {limit})

-- Samples entities for one whose first events were deleted. One index lookup per entity.
-- name: cut_entity
WITH RECURSIVE heads AS (
  (SELECT {pid} AS id, {number} AS number FROM {journal} ORDER BY {pid}, {number} LIMIT 1)
  UNION ALL
  SELECT following.* FROM heads, LATERAL (
    SELECT {pid}, {number} FROM {journal} WHERE {pid} > heads.id
    ORDER BY {pid}, {number} LIMIT 1) AS following
)
SELECT {usable_id}, number FROM (SELECT * FROM heads LIMIT {limit}) AS looked_at
WHERE number > 1 AND id IS NOT NULL LIMIT 1

-- age() counts modulo 2^32 from the next transaction id; taken against the age of the snapshot's
-- own xmax it gives the distance, and so the 64-bit id. A row older than 2^31 transactions would
-- come out younger than everything: greatest() and the comparison below leave it out.
-- name: aged_rows
(SELECT j.*, x.id >= pg_snapshot_xmin(f.installed)::text::bigint AND x.id <= f.next_xid
             AND NOT pg_visible_in_snapshot(greatest(x.id, 3)::text::xid8, f.installed)
             AS after_install
 FROM {journal} AS j,
      (SELECT pg_snapshot_xmax(pg_current_snapshot())::text::bigint AS next_xid,
              value::pg_snapshot AS installed
       FROM {state} WHERE app = '' AND journal = {table_text} AND key = {snapshot}
       OFFSET 0) AS f,
      LATERAL (SELECT f.next_xid - (age(j.xmin) - age((f.next_xid & 4294967295)::text::xid)) AS id)
        AS x)

-- name: bypassed
SELECT count(*)
FROM (SELECT FROM {aged} AS j WHERE after_install AND NOT {exempt} AND {missing} LIMIT {limit}) AS found

-- name: missing_in_outbox
NOT EXISTS (SELECT FROM {read_table} AS o
            WHERE o.persistence_id = j.persistence_id AND o.sequence_nr = j.sequence_nr
              AND o.persistence_id = j.persistence_id COLLATE "C")
AND NOT EXISTS (SELECT FROM {purged} AS noted
                WHERE noted.persistence_id = j.persistence_id
                  AND noted.persistence_id = j.persistence_id COLLATE "C"
                  AND j.sequence_nr BETWEEN noted.first_nr AND noted.last_nr)

-- name: repeated_key
SELECT persistence_id COLLATE "C", sequence_nr FROM {journal} AS j
GROUP BY 1, 2 HAVING count(*) > 1 LIMIT 1

-- name: without_order
-- Finds an entity with two rows that no id or time orders.
SELECT FROM {journal} AS j GROUP BY persistence_id COLLATE "C", moment HAVING count(*) > 1 LIMIT 1

-- name: rows_without_number
-- Rows of a journal without sequence numbers that are neither in the outbox nor in its backfill.
-- The note of a repeated row has a longer key, and shows no purge.
SELECT CASE WHEN EXISTS (SELECT FROM {purged} WHERE coalesce(length(purged_key), 0) <= 16)
            THEN (SELECT count(*) FROM {stored} AS j
                  WHERE NOT EXISTS (SELECT FROM {keys} AS known WHERE {same_stem}))
            ELSE 0 END

-- name: missing_in_columns
j.bridge_txid IS NULL

-- A visible row's txid is visible in this statement's snapshot, unless another server assigned it.
-- name: foreign_id
({txid} >= pg_snapshot_xmax(pg_current_snapshot())
 OR {txid} = ANY (ARRAY(SELECT pg_snapshot_xip(pg_current_snapshot()))))

-- name: has_foreign_ids
-- The same test by index lookups, whatever the planner's statistics say. max(xid8) needs PostgreSQL
-- 15.
SELECT coalesce((SELECT {txid} FROM {read_table} WHERE {txid} IS NOT NULL
                 ORDER BY {txid} DESC LIMIT 1) >= pg_snapshot_xmax(pg_current_snapshot()), false)
  OR EXISTS (SELECT FROM pg_snapshot_xip(pg_current_snapshot()) AS unended (id),
             LATERAL (SELECT {txid} AS id FROM {read_table} WHERE {txid} >= unended.id
                      ORDER BY {txid} LIMIT 1) AS nearest
             WHERE nearest.id = unended.id)
