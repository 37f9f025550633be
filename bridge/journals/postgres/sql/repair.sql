-- How `bridge init` repairs rows that were written while the installation was broken.

-- name: begin_repair
-- Relays refuse to run while this row exists.
INSERT INTO {state} (app, journal, key, value) VALUES ('', {table_text}, 'repair', {damage})
ON CONFLICT (app, journal, key) DO UPDATE SET value = excluded.value

-- name: end_repair
DELETE FROM {state} WHERE app = '' AND journal = {table_text} AND key = 'repair'

-- name: note_unchecked
-- Up to this number, an event may have been repeated by a row that left no trace.
INSERT INTO {state} (app, journal, key, value)
SELECT '', {table_text}, {key}, last_value::text FROM {sequence} WHERE is_called AND ({cause})
ON CONFLICT (app, journal, key) DO UPDATE SET value = excluded.value

-- name: has_uncopied
EXISTS (SELECT FROM {read_table} WHERE starts_with(persistence_id, {uncopied}))

-- name: copy_rows
-- {rows} has the columns of a source, the number of each copy as `nr` and its order as `place`.
INSERT INTO {read_table} ({copy_columns})
SELECT persistence_id, nr, payload, tags, "timestamp", event_type, metadata, event_key,
       binary_payload, pg_current_xact_id(), place
FROM {rows} AS found
ON CONFLICT DO NOTHING

-- name: in_written_order
-- Without a rising column or a time, transaction and command ids give the order.
(SELECT *, place AS nr FROM (
   SELECT *, nextval({sequence_name}::regclass) AS place
   FROM (SELECT * FROM {source} AS j WHERE {wanted}
         ORDER BY moment, age(xmin) DESC, cmin::text::bigint, location) AS sorted) AS numbered)

-- name: not_installed
NOT EXISTS (SELECT FROM {state} WHERE app = '' AND journal = {table_text} AND key = 'install')

-- name: begin_waiting
-- Relays refuse to run while this row exists. It says what is left to do about the table's rows.
INSERT INTO {state} (app, journal, key, value) VALUES ('', {table_text}, 'waiting', {task})
ON CONFLICT DO NOTHING

-- name: end_waiting
DELETE FROM {state} WHERE app = '' AND journal = {table_text} AND key = 'waiting'

-- name: reserve_numbers
-- For the rows that are copied once writers go on, so that they precede the trigger's copies.
SELECT setval({sequence_name}::regclass, {reserved}) FROM {sequence} WHERE last_value < {reserved}

-- name: record_reserved
UPDATE {state} SET value = {reserved}::text
WHERE app = '' AND journal = {table_text} AND key = 'copied_by_init'

-- name: in_reserved_order
(SELECT *, place AS nr FROM (
   SELECT *, row_number() OVER (ORDER BY moment, age(xmin) DESC, cmin::text::bigint, location) AS place
   FROM {source} AS j
   WHERE CASE WHEN event_key IS NULL THEN NOT after_install ELSE {has_no_number} END) AS numbered)

-- name: record_floor
-- With `start: now`, the highest id or time among the rows that are left out; 0 if they have neither.
INSERT INTO {state} (app, journal, key, value)
SELECT '', {table_text}, 'floor', max(moment)::text FROM {source} AS j WHERE NOT after_install
HAVING count(*) > 0
ON CONFLICT DO NOTHING

-- name: above_floor
NOT EXISTS (SELECT FROM {state} WHERE app = '' AND journal = {table_text} AND key = 'floor'
                                  AND moment <= CASE WHEN key = 'floor' THEN value::bigint END)

-- name: is_rewritten
-- ALTER TABLE and pg_repack give every row the id of the transaction that creates the new TOAST
-- table, and so erase its age. The catalog row of a system column (attnum -1) keeps that id.
j.xmin = ANY (ARRAY(
  SELECT toast.xmin FROM pg_catalog.pg_class AS c
  JOIN pg_catalog.pg_attribute AS toast ON toast.attrelid = c.reltoastrelid AND toast.attnum = -1
  WHERE c.relfilenode <> c.oid AND c.oid IN (
    SELECT to_regclass({journal_name})
    UNION SELECT relid FROM pg_catalog.pg_partition_tree(to_regclass({journal_name})))))

-- name: unknown_age
-- An old row that was updated looks the same as a missed one with a low id or an early time.
SELECT count(*), min(persistence_id COLLATE "C"), max(moment) FROM {source} AS j
WHERE {missed} AND NOT {after_start}

-- name: has_no_number
event_key IS NOT NULL
AND NOT EXISTS (SELECT FROM {read_table} AS copied WHERE copied.event_key BETWEEN {stem_range})
AND NOT EXISTS (SELECT FROM {purged} WHERE purged_key BETWEEN {stem_range})

-- name: note_keyed
-- Older rows may have keys of other columns, or none. Later ones lack a key only if they bypassed
-- the trigger, or were changed.
INSERT INTO {state} (app, journal, key, value)
SELECT '', {table_text}, key, value
FROM (VALUES ('keyed', {columns}), ({snapshot}, pg_current_snapshot()::text)) AS noted (key, value)
WHERE NOT EXISTS (SELECT FROM {state} WHERE app = '' AND journal = {table_text}
                                        AND key = 'keyed' AND value = {columns})
ON CONFLICT (app, journal, key) DO UPDATE SET value = excluded.value

-- name: copy_again
-- Replaces the rows that the trigger's exception handler saved with proper copies, in the same
-- order. A saved row whose original is no longer at that ctid stays, and is parked.
WITH kept AS MATERIALIZED (
  SELECT ctid AS kept_at, ordering AS place, string_to_array(persistence_id, ' ') AS parts
  FROM {read_table} WHERE starts_with(persistence_id, {uncopied})
), located AS MATERIALIZED (
  SELECT kept_at, place, parts[2]::oid AS relation, parts[3]::tid AS row_at
  FROM kept WHERE EXISTS (SELECT FROM {journal} WHERE tableoid = parts[2]::oid
                          AND ctid = parts[3]::tid AND xmin = parts[4]::xid OFFSET 0)
), gone AS (
  DELETE FROM {read_table} WHERE ctid = ANY (ARRAY(SELECT kept_at FROM located))
)
{copy}

-- name: located_rows
(SELECT source.*, place, {number} AS nr FROM located,
 LATERAL (SELECT * FROM {source} AS source
          WHERE tableoid = relation AND location = row_at OFFSET 0) AS source)

-- name: add_binary_payloads
-- Adds the binary payload to copies that were made before the trigger copied that column.
UPDATE {read_table} AS copied SET binary_payload = source.binary_payload FROM {source} AS source
WHERE copied.binary_payload IS NULL AND source.binary_payload IS NOT NULL
  AND copied.persistence_id = source.persistence_id COLLATE "C"
  AND copied.sequence_nr = source.sequence_nr

-- name: require_reanchor
-- Without their witnesses, cursors are refused until `bridge cursors reanchor` has published the
-- missing events. It reads rows without a copy as a backfill, so they no longer count as bypassed.
WITH missed AS MATERIALIZED (SELECT WHERE {missed}),
forgotten AS (
  DELETE FROM {state} WHERE EXISTS (SELECT FROM missed)
    AND (starts_with(key, 'witness') OR (app, journal, key) = ('', {table_text}, 'backfill_noted'))
)
INSERT INTO {state} (app, journal, key, value)
SELECT '', {table_text}, key, pg_current_snapshot()::text
FROM missed, unnest(ARRAY['reanchor', 'installed_snapshot']) AS key
ON CONFLICT (app, journal, key) DO UPDATE SET value = excluded.value

-- name: accept_bypassed
UPDATE {state} SET value = pg_current_snapshot()::text
WHERE app = '' AND journal = {table_text} AND key IN ('installed_snapshot', 'keyed_snapshot')

-- name: after_upgrade
-- pg_upgrade recreates the catalog, which then no longer shows the rows that were rewritten.
{accept} AND EXISTS (
  SELECT FROM {state}, pg_catalog.pg_control_system() WHERE app = '' AND journal = {table_text}
    AND CASE WHEN key = 'format'
             THEN NOT starts_with(value::json #>> '{{objects,origin}}', system_identifier || ':') END)

-- name: note_backfill
-- Records rows from before the installation as purged, so that one which is updated or moved
-- between partitions counts neither as new nor as bypassed. Runs once, because it scans the
-- journal.
WITH first_time AS (
  INSERT INTO {state} (app, journal, key, value) VALUES ('', {table_text}, 'backfill_noted', '')
  ON CONFLICT DO NOTHING RETURNING 1
)
INSERT INTO {purged} (persistence_id, first_nr, last_nr)
SELECT * FROM {runs} AS runs WHERE EXISTS (SELECT FROM first_time)
ON CONFLICT DO NOTHING

-- name: backfill_rows
(SELECT persistence_id, sequence_nr FROM {aged} AS j WHERE NOT after_install AND {missing})
