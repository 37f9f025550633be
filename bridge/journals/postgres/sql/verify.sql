-- The journal's side of `bridge verify`. Nothing here is shared with the reading side, so that a
-- fault there cannot hide itself. States: 0 expected, 1 pending, 2 before the start, 3 purged.
-- {entities}, {stored} and {since} narrow the rows down, or are `true`.

-- name: rows_bridge
SELECT persistence_id::text, sequence_nr, array_to_json(tags)::text, {state}, false
FROM {journal} AS placed
WHERE {stored} AND {since}

-- name: rows_columns
SELECT persistence_id::text, sequence_nr, tags::text, {state}, false
FROM {journal} AS placed
WHERE {stored} AND {since}

-- name: rows_outbox
-- A copy without its row was committed, too: its owner deleted it, perhaps before it was relayed.
SELECT coalesce(journal.persistence_id, placed.persistence_id)::text,
       coalesce(journal.sequence_nr, placed.sequence_nr),
       CASE WHEN journal.persistence_id IS NULL THEN placed.tags ELSE journal.tags END::text,
       {state}, journal.persistence_id IS NULL
FROM (SELECT * FROM {journal} AS source WHERE {stored}) AS journal
FULL JOIN (SELECT * FROM {outbox} AS source WHERE {stored}) AS placed
  ON placed.persistence_id = journal.persistence_id AND placed.sequence_nr = journal.sequence_nr
WHERE {since}

-- name: state
-- Behind the place in a window in progress, or in no snapshot of the cursor: pending.
CASE WHEN placed.{txid} IS NULL THEN {history}
     WHEN pg_visible_in_snapshot(placed.{txid}, {origin}::pg_snapshot) THEN 2
     WHEN pg_visible_in_snapshot(placed.{txid}, {old}::pg_snapshot) THEN 0
     WHEN pg_visible_in_snapshot(placed.{txid}, {new}::pg_snapshot)
          AND (placed.{ordering}, placed.persistence_id, placed.sequence_nr)
              <= ({place_ordering}::bigint, {place_pid}::text, {place_seq}::bigint) THEN 0
     ELSE 1 END

-- name: id
placed.{ordering}

-- name: history_by_time
CASE WHEN ({row}.moment, {row}.persistence_id, {row}.sequence_nr)
          <= ({time}::bigint, {pid}::text, {seq}::bigint) THEN 0
     ELSE 1 END

-- name: history_by_entity
CASE WHEN ({row}.persistence_id, {row}.sequence_nr) <= ({pid}::text, {seq}::bigint) THEN 0
     ELSE 1 END

-- name: since
-- The first condition says nothing that the second one does not; it lets an index be used.
placed.{txid} >= pg_snapshot_xmin({old}::pg_snapshot) AND {state} = 1

-- name: not_taken
placed.{ordering} IN (
  SELECT {ordering} FROM {table} AS source WHERE {ordering} > {highest}
  UNION ALL
  SELECT found.id FROM unnest({firsts}::bigint[], {lasts}::bigint[]) AS left_out(first, last),
  LATERAL (SELECT {ordering} AS id FROM {table} AS source
           WHERE {ordering} BETWEEN left_out.first AND left_out.last) AS found)

-- name: since_history
{state} = 1

-- name: among
persistence_id = ANY ({entities}::text[])

-- name: among_stored
-- The same for a source, by the column that has an index.
stored_id = ANY ({entities}::text[]) AND persistence_id = ANY ({entities}::text[])

-- name: entities
SELECT DISTINCT persistence_id::text FROM {table} AS source

-- name: history_done
-- The copy of a published event may be purged; what never had one is history, or got past us.
CASE WHEN EXISTS (SELECT FROM {purged} AS noted
                  WHERE noted.persistence_id = journal.persistence_id
                    AND journal.sequence_nr BETWEEN noted.first_nr AND noted.last_nr) THEN 3
     ELSE 0 END

-- name: purged
SELECT persistence_id::text, first_nr, last_nr FROM {purged} WHERE {entities}

-- name: purged_and_deleted
-- Purged events without a row: between two rows of their entity, behind its last one, or all of it.
-- What lies before its first row is told by `kept`.
WITH noted AS (SELECT * FROM {purged} WHERE {entities}),
     rows AS (SELECT persistence_id, sequence_nr FROM {journal} AS source WHERE {stored}),
     gaps AS (
  SELECT persistence_id, sequence_nr + 1 AS first_nr,
         coalesce(lead(sequence_nr) OVER (PARTITION BY persistence_id ORDER BY sequence_nr) - 1,
                  9223372036854775807) AS last_nr
  FROM rows
)
SELECT noted.persistence_id::text,
       greatest(noted.first_nr, gaps.first_nr), least(noted.last_nr, gaps.last_nr)
FROM noted JOIN gaps ON gaps.persistence_id = noted.persistence_id
                    AND gaps.first_nr <= noted.last_nr AND gaps.last_nr >= noted.first_nr
WHERE gaps.first_nr <= gaps.last_nr
UNION ALL
SELECT persistence_id::text, first_nr, last_nr FROM noted
WHERE NOT EXISTS (SELECT FROM rows WHERE rows.persistence_id = noted.persistence_id)

-- name: kept
SELECT persistence_id::text, min(sequence_nr) FROM {journal} AS source WHERE {stored}
GROUP BY persistence_id

-- name: kept_with_marks
-- An entity of which only marks are left has lost everything up to the highest of them.
SELECT persistence_id::text,
       coalesce(min(sequence_nr) FILTER (WHERE mark IS DISTINCT FROM {value}), max(sequence_nr) + 1)
FROM {marked} AS source WHERE {stored} GROUP BY persistence_id

-- name: kept_with_meta
SELECT coalesce(kept.persistence_id, meta.persistence_id)::text,
       greatest(kept.first, meta.deleted_to + 1)
FROM (SELECT persistence_id, min(sequence_nr) AS first FROM {journal} AS source WHERE {stored}
      GROUP BY persistence_id) AS kept
FULL JOIN (SELECT * FROM {meta} WHERE {entities}) AS meta
  ON meta.persistence_id = kept.persistence_id

-- name: is_standby
SELECT pg_is_in_recovery()

-- name: create_listed
CREATE TEMPORARY TABLE bridge_listed (
  persistence_id text COLLATE "C" NOT NULL, sequence_nr bigint NOT NULL,
  lsn bigint NOT NULL, number bigint NOT NULL,
  PRIMARY KEY (persistence_id, sequence_nr, lsn, number))
ON COMMIT DROP

-- name: list
-- Events that the log has behind a place, where they were committed and their numbers there.
INSERT INTO pg_temp.bridge_listed
SELECT * FROM unnest(%s::text[], %s::bigint[], %s::bigint[], %s::bigint[])
ON CONFLICT DO NOTHING

-- name: state_by_log
CASE WHEN EXISTS (SELECT FROM {before} AS noted
                  WHERE noted.app = {app} AND noted.journal = {journal}
                    AND noted.persistence_id = placed.persistence_id::text COLLATE "C"
                    AND placed.sequence_nr BETWEEN noted.first_nr AND noted.last_nr)
     THEN {history}
     WHEN EXISTS (SELECT FROM pg_temp.bridge_listed AS listed
                  WHERE listed.persistence_id = placed.persistence_id::text COLLATE "C"
                    AND listed.sequence_nr = placed.sequence_nr
                    AND (listed.lsn, listed.number) > ({lsn}, {number}))
     THEN 1
     ELSE {other} END
