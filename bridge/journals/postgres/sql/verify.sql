-- Queries of `bridge verify`. They are independent of the relay's, so that a bug there cannot hide
-- itself. States: 0 expected, 1 pending, 2 before the start, 3 purged, 4 not copied, 5
-- unidentified. {entities}, {stored} and {since} filter the rows, or are `true`.

-- name: compared
-- Tags, whether they were fetched, the payload's digest, type and time. {digest} is NULL unless the
-- payload and the type can be read.
CASE WHEN {tags_fit} THEN {tags} END AS tag_text, {tags_fit} AS tags_fit,
CASE WHEN {type_fits} THEN {digest} END AS digest,
CASE WHEN {type_fits} THEN event_type::text END AS type_text, {time}::bigint AS time_ms

-- name: fits
((octet_length({text}) > {max_bytes} OR {invalid}) IS NOT TRUE)

-- name: digest_of_bytes
CASE WHEN {payload} IS NULL THEN ''::bytea
     WHEN octet_length({payload}) <= {max_bytes} THEN sha256({payload}) END

-- name: digest_of_text
CASE WHEN payload IS NULL THEN ''::bytea WHEN {fits} THEN sha256(convert_to(payload, 'UTF8')) END

-- name: digest_of_either
CASE WHEN binary_payload IS NULL THEN {payload} ELSE {binary_payload} END

-- name: rows
SELECT persistence_id::text, sequence_nr, {state}, false, {compared}
FROM {journal} AS placed
WHERE {stored} AND {since}

-- name: identified_rows
SELECT persistence_id::text, event_id, encode(event_key, 'hex'), moment::bigint,
       {floor}::bigint IS NULL OR {age} > {floor}, {compared}
FROM {stored} AS journal

-- name: rows_outbox
-- A copy without a journal row was committed too: the application deleted the row, perhaps before
-- it was relayed.
SELECT coalesce(journal.persistence_id, placed.persistence_id)::text,
       coalesce(journal.sequence_nr, placed.sequence_nr, 0),
       coalesce(journal.unnumbered, {state}), journal.persistence_id IS NULL,
       CASE WHEN journal.persistence_id IS NULL THEN placed.tag_text ELSE journal.tag_text END,
       coalesce(journal.tags_fit, placed.tags_fit), journal.digest, journal.type_text,
       journal.time_ms
FROM {rows} AS journal
FULL JOIN (SELECT persistence_id, sequence_nr, txid, ordering, {copied}
           FROM {outbox} AS source WHERE {stored}) AS placed
  ON placed.persistence_id = journal.persistence_id COLLATE "C"
 AND placed.sequence_nr = journal.sequence_nr
WHERE {since}

-- name: numbered_rows
(SELECT persistence_id, sequence_nr, moment, NULL::int AS unnumbered, {compared}
 FROM {journal} AS source WHERE {stored})

-- name: unnumbered_rows
-- A row has the number of its first copy. If a copy had no identity, it may have been any row's.
-- So may a row be one that `start: now` has left out.
(SELECT persistence_id, known.nr AS sequence_nr, known.nr AS moment,
        CASE WHEN known.nr IS NOT NULL THEN NULL
             WHEN event_key IS NULL OR EXISTS (SELECT FROM {keys} AS k WHERE k.event_key IS NULL)
               OR NOT {above_floor}
             THEN 5 ELSE 4 END AS unnumbered, {compared}
 FROM {journal} AS source, LATERAL (SELECT {number} AS nr OFFSET 0) AS known WHERE {stored})

-- name: number_by_key
(SELECT coalesce((SELECT min(first_nr) FROM {purged} WHERE purged_key = own_key),
                 (SELECT min(sequence_nr) FROM {outbox} AS copied WHERE copied.event_key = own_key))
 FROM (SELECT {known_key} AS own_key OFFSET 0) AS found)

-- name: with_new_copies
-- Keeps the server from hashing the payloads of other entities.
stored_id IN (SELECT stored_id FROM {outbox} AS copied
              WHERE txid >= pg_snapshot_xmin({old}::pg_snapshot))

-- name: state
-- A row is pending if it follows the cursor in the current window, or no cursor snapshot sees it.
CASE WHEN placed.{txid} IS NULL THEN {backfill}
     WHEN pg_visible_in_snapshot(placed.{txid}, {origin}::pg_snapshot) THEN 2
     WHEN pg_visible_in_snapshot(placed.{txid}, {old}::pg_snapshot) THEN 0
     WHEN pg_visible_in_snapshot(placed.{txid}, {new}::pg_snapshot)
          AND (placed.{ordering}, placed.persistence_id, placed.sequence_nr)
              <= ({after_ordering}::bigint, {after_pid}::text, {after_seq}::bigint) THEN 0
     ELSE 1 END

-- name: id
placed.{ordering}

-- name: backfill_by_time
CASE WHEN ({row}.moment, {row}.persistence_id, {row}.sequence_nr)
          <= ({time}::bigint, {pid}::text, {seq}::bigint) THEN 0
     ELSE 1 END

-- name: backfill_by_entity
CASE WHEN ({row}.persistence_id, {row}.sequence_nr) <= ({pid}::text, {seq}::bigint) THEN 0
     ELSE 1 END

-- name: since
-- The first condition is implied by the second. It lets an index be used.
placed.{txid} >= pg_snapshot_xmin({old}::pg_snapshot) AND {state} = 1

-- name: not_taken
placed.{ordering} IN (
  SELECT {ordering} FROM {table} AS source WHERE {ordering} > {highest}
  UNION ALL
  SELECT found.id FROM unnest({firsts}::bigint[], {lasts}::bigint[]) AS left_out(first, last),
  LATERAL (SELECT {ordering} AS id FROM {table} AS source
           WHERE {ordering} BETWEEN left_out.first AND left_out.last) AS found)

-- name: since_backfill
{state} = 1

-- name: among
persistence_id = ANY ({entities}::text[])

-- name: among_stored
-- The same for a source, by the column that has an index.
stored_id = ANY ({entities}::text[]) AND persistence_id = ANY ({entities}::text[])

-- name: entities
SELECT DISTINCT persistence_id::text FROM {table} AS source

-- name: backfill_done
-- A row without a copy was purged (3), or it belongs to the backfill or bypassed the trigger (0).
CASE WHEN EXISTS (SELECT FROM {purged} AS noted
                  WHERE noted.persistence_id = journal.persistence_id
                    AND journal.sequence_nr BETWEEN noted.first_nr AND noted.last_nr) THEN 3
     ELSE 0 END

-- name: purged
SELECT persistence_id::text, first_nr, last_nr FROM {purged} WHERE {entities}

-- name: last_trimmed
-- The notes of events without sequence numbers go with their rows, and one row has the highest number
-- among them. An operator may have deleted the oldest notes, too.
SELECT greatest(min(first_nr) - 1, max(first_nr) FILTER (WHERE purged_key = ''), 0) FROM {purged}

-- name: purged_and_deleted
-- Purged events whose journal rows were deleted: between two rows of an entity, after its last row,
-- or the whole entity. `kept` covers deletions before the first row.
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
-- If only deletion markers remain of an entity, everything up to the highest marker was deleted.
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

-- name: create_listed
CREATE TEMPORARY TABLE bridge_listed (
  persistence_id text COLLATE "C" NOT NULL, sequence_nr bigint NOT NULL,
  lsn bigint NOT NULL, number bigint NOT NULL,
  PRIMARY KEY (persistence_id, sequence_nr, lsn, number))
ON COMMIT DROP

-- name: list
-- Events in the WAL after a position, with their commit LSN and their index in the transaction.
INSERT INTO pg_temp.bridge_listed
SELECT * FROM unnest(%s::text[], %s::bigint[], %s::bigint[], %s::bigint[])
ON CONFLICT DO NOTHING

-- name: state_by_log
CASE WHEN EXISTS (SELECT FROM {before} AS noted
                  WHERE noted.app = {app} AND noted.journal = {journal}
                    AND noted.persistence_id = placed.persistence_id::text COLLATE "C"
                    AND placed.sequence_nr BETWEEN noted.first_nr AND noted.last_nr)
     THEN {backfill}
     WHEN EXISTS (SELECT FROM pg_temp.bridge_listed AS listed
                  WHERE listed.persistence_id = placed.persistence_id::text COLLATE "C"
                    AND listed.sequence_nr = placed.sequence_nr
                    AND (listed.lsn, listed.number) > ({lsn}, {number}))
     THEN 1
     ELSE {other} END
