-- Statements of ordering `wal`. {table}, {before} and {state} are quoted identifiers; {app},
-- {journal}, {slot} and {snapshot} are quoted strings.

-- name: names
-- Slot names are server-wide, so they include the database's oid.
SELECT oid::text FROM pg_catalog.pg_database WHERE datname = pg_catalog.current_database()

-- name: look
-- LSNs are returned as byte offsets. `publication` changes with every change to its tables, even one
-- that was undone. Its own xmin changes with its options, but also with its owner.
SELECT (pg_current_wal_flush_lsn() - '0/0')::bigint AS flushed,
       slot.wal_status AS kept,
       (slot.confirmed_flush_lsn - '0/0')::bigint AS confirmed,
       (pg_current_wal_insert_lsn() - slot.restart_lsn)::bigint AS retained,
       slot.safe_wal_size AS left,
       (SELECT string_agg(concat_ws(':', p.oid, p.xmin, r.oid, r.xmin, r.prrelid), ',' ORDER BY r.oid)
        FROM pg_catalog.pg_publication AS p
        LEFT JOIN pg_catalog.pg_publication_rel AS r ON r.prpubid = p.oid
        WHERE p.pubname = {slot}) AS publication,
       (SELECT oid || '/' || pubowner || ':' || xmin::text FROM pg_catalog.pg_publication
        WHERE pubname = {slot} AND pubinsert AND pubviaroot) AS version,
       (SELECT value FROM {state}
        WHERE app = {app} AND journal = {journal} AND key = 'publication_version') AS seen_version,
       to_regclass({table_text}) IS NOT NULL AND NOT EXISTS (
         SELECT FROM pg_catalog.pg_publication AS p
         JOIN pg_catalog.pg_publication_rel AS r ON r.prpubid = p.oid
         WHERE p.pubname = {slot} AND r.prrelid = to_regclass({table_text})) AS replaced,
       (SELECT value FROM {state} WHERE app = {app} AND journal = {journal} AND key = 'lost') AS lost,
       -- Neither exists before version 18.
       coalesce(newer ->> 'invalidation_reason' = 'idle_timeout', false) AS idled_out,
       coalesce(extract(epoch FROM current_setting('idle_replication_slot_timeout', true)::interval),
                0)::float8 AS idle_limit_s,
       (newer ->> 'failover')::boolean AS failover,
       slot.active,
       CASE WHEN slot.slot_name IS NULL
            THEN EXISTS (SELECT FROM {state}
                         WHERE app = {app} AND journal = {journal} AND key = 'sealed' AND value <> '')
            ELSE false END AS is_sealed,
       current_setting('synchronous_standby_names') <> '' AS has_synchronous
FROM (SELECT) AS always
LEFT JOIN pg_catalog.pg_replication_slots AS slot
  ON slot.slot_name = {slot} AND slot.database = pg_catalog.current_database()
CROSS JOIN LATERAL (SELECT to_jsonb(slot) OFFSET 0) AS columns (newer)

-- name: flushed
SELECT (pg_current_wal_flush_lsn() - '0/0')::bigint

-- name: tree
-- The journal with its partitions and child tables. `pg_partition_tree` would lock each of them.
WITH RECURSIVE tree (oid, attached, command) AS (
  SELECT to_regclass({table_text})::oid, NULL::xid, NULL::cid
  UNION ALL
  SELECT i.inhrelid, i.xmin, i.cmin FROM pg_catalog.pg_inherits AS i JOIN tree ON i.inhparent = tree.oid)

-- name: tables
{tree}
SELECT count(*) > 0,
       min(c.oid::regclass::text) FILTER (
         WHERE c.relkind = 'f' OR c.relkind = 'r' AND c.relpersistence <> 'p'),
       min(c.oid::regclass::text) FILTER (
         WHERE attached IS NOT NULL AND NOT c.relispartition AND NOT EXISTS (
           SELECT FROM pg_catalog.pg_publication AS p
           JOIN pg_catalog.pg_publication_rel AS r ON r.prpubid = p.oid
           WHERE p.pubname = {slot} AND r.prrelid = c.oid)),
       (SELECT min(attname::text) FROM pg_catalog.pg_attribute
        WHERE attrelid = to_regclass({table_text}) AND attgenerated <> ''
          AND attname = ANY ({read_columns}::name[])),
       {version}
FROM {members}

-- name: version
-- Changes with each command that alters, renames, adds or removes one of the `members`.
coalesce(sum(hashtextextended(concat_ws(':', c.oid, c.xmin, attached), 0))::text, '')

-- name: members
tree, LATERAL (SELECT xmin, * FROM pg_catalog.pg_class WHERE oid = tree.oid OFFSET 0) AS c

-- name: publication_oid
SELECT coalesce((SELECT oid FROM pg_catalog.pg_publication WHERE pubname = {slot}), 0)

-- name: probe
-- Runs after each page, so it has as few scans as possible, and no join. An xmin changes with each
-- change of its catalog row, even one that was undone.
SELECT (pg_current_wal_flush_lsn() - '0/0')::bigint,
       ({table_version}),
       concat_ws(' ',
         current_setting('synchronous_standby_names'),
         (SELECT wal_status || confirmed_flush_lsn::text FROM pg_catalog.pg_replication_slots
          WHERE slot_name = {slot}),
         (SELECT xmin FROM pg_catalog.pg_publication WHERE pubname = {slot}),
         ARRAY(SELECT xmin FROM pg_catalog.pg_publication_rel WHERE prpubid = {publication}::oid))

-- name: version_of_table
-- NULL if the table may have partitions or child tables. The first of them updates this row.
SELECT concat(oid, ':', xmin) FROM pg_catalog.pg_class
WHERE oid = to_regclass({table_text}) AND NOT relhassubclass

-- name: version_of_tables
{tree}
SELECT {version} FROM {members}

-- name: partitions
-- Lists the leaf partitions. An entry identifies every ATTACH on the path to one. No partition
-- counts as new before the installation has recorded its first list.
WITH RECURSIVE tree (oid, entry, attached, command) AS (
  SELECT to_regclass({table_text})::oid, '', NULL::xid, NULL::cid
  UNION ALL
  SELECT i.inhrelid, tree.entry || ':' || i.xmin::text,
         CASE WHEN later THEN tree.attached ELSE i.xmin END,
         CASE WHEN later THEN tree.command ELSE i.cmin END
  FROM pg_catalog.pg_inherits AS i JOIN tree ON i.inhparent = tree.oid,
  LATERAL (SELECT (age(tree.attached), i.cmin::text::bigint)
                  < (age(i.xmin), tree.command::text::bigint)) AS parent (later)),
noted AS (
  SELECT string_to_array(value, ',') AS entries FROM {state}
  WHERE app = {app} AND journal = {journal} AND key = 'partitions')
SELECT c.oid || entry, coalesce(c.oid || entry <> ALL (entries), false), c.oid::regclass::text,
       CASE WHEN c.oid || entry <> ALL (entries) THEN pg_get_partition_constraintdef(c.oid) END,
       attached::text, command::text, t.xmin = attached
FROM tree JOIN pg_catalog.pg_class AS c USING (oid)
JOIN pg_catalog.pg_type AS t ON t.oid = c.reltype
LEFT JOIN noted ON true
WHERE c.relispartition AND c.relkind = 'r' AND attached IS NOT NULL
ORDER BY 1

-- name: name_version
-- The catalog row of a table's row type changes only with its name, its owner or its privileges.
SELECT c.oid, concat_ws(':', t.oid, t.typowner, t.typacl), t.xmin::text
FROM pg_catalog.pg_class AS c JOIN pg_catalog.pg_type AS t ON t.oid = c.reltype
WHERE c.oid = to_regclass({table_text})

-- name: trees
-- The tables {oids}, with their partitions and child tables.
WITH RECURSIVE tree (oid) AS (
  SELECT unnest({oids}::oid[])
  UNION
  SELECT inhrelid FROM pg_catalog.pg_inherits JOIN tree ON inhparent = tree.oid)

-- name: descendants
{trees}
SELECT c.oid, nspname || '.' || relname, relispartition,
       relkind = 'f' OR relkind = 'r' AND relpersistence <> 'p'
FROM tree JOIN pg_catalog.pg_class AS c USING (oid)
JOIN pg_catalog.pg_namespace AS n ON n.oid = relnamespace
ORDER BY 2

-- name: storage_versions
-- The tables that can be made unlogged, which those in a publication's list cannot. ALTER TABLE
-- gives a table that it rewrites a new file and a new TOAST table. TRUNCATE, VACUUM FULL and CLUSTER
-- keep the TOAST table, so the file counts only where there is none.
-- The last column identifies SET LOGGED: one transaction, in or after which no column has changed.
{trees}
SELECT c.oid::text, coalesce(nullif(c.reltoastrelid, 0), c.relfilenode)::text, c.oid::regclass::text,
       c.relfilenode <> c.oid AND c.relpersistence = 'p',
       NOT EXISTS (SELECT FROM pg_catalog.pg_attribute
                   WHERE attrelid = c.oid AND age(xmin) <= age(toast.xmin))
         AND EXISTS (SELECT FROM pg_catalog.pg_attribute
                     WHERE attrelid = c.reltoastrelid AND xmin = toast.xmin)
FROM tree JOIN pg_catalog.pg_class AS c USING (oid)
LEFT JOIN pg_catalog.pg_depend AS toast
  ON toast.classid = 'pg_catalog.pg_class'::regclass AND toast.objid = c.reltoastrelid
WHERE c.relkind = 'r' AND (c.relispartition OR {is_pattern})

-- name: attached_with_rows
-- Reads through the parent table, on which the role has SELECT; the bounds prune other partitions.
-- A transaction with an older id cannot have written to a table before that was created.
SELECT FROM {table}
WHERE {bounds} AND tableoid = {oid}::oid
  AND (xmin = {xmin}::xid AND cmin::text::bigint < {cmin}::bigint
       OR NOT {created_with} AND age(xmin) > age({xmin}::xid))
LIMIT 1

-- name: is_published
{tree}
SELECT FROM tree WHERE oid = {oid}::oid
UNION ALL
SELECT FROM pg_catalog.pg_publication AS p
JOIN pg_catalog.pg_publication_rel AS r ON r.prpubid = p.oid
WHERE p.pubname = {slot} AND r.prrelid = {oid}::oid

-- name: schema_of
-- The driver binds the table's oid.
SELECT convert_to(nspname::text, getdatabaseencoding())
FROM pg_catalog.pg_class AS c JOIN pg_catalog.pg_namespace AS n ON n.oid = relnamespace
WHERE c.oid = %s::oid

-- name: attributes
-- With dropped columns, which keep their positions.
SELECT convert_to(attname::text, getdatabaseencoding()),
       CASE WHEN attname = ANY ({read_columns}::name[]) THEN attname::text END,
       NOT attisdropped AND attgenerated = ''
FROM pg_catalog.pg_attribute
WHERE attrelid = {oid}::oid AND attnum > 0
ORDER BY attnum

-- name: cast_types
-- The type as which a printed value is read back, which must not fail: a built-in one without
-- length or constraints. An enum label may have been renamed since, and a type dropped.
SELECT coalesce((
  WITH RECURSIVE chain AS (
    SELECT * FROM pg_catalog.pg_type WHERE oid = logged.oid
    UNION ALL
    SELECT base.* FROM pg_catalog.pg_type AS base JOIN chain ON base.oid = chain.typbasetype)
  SELECT CASE WHEN typnamespace = 'pg_catalog'::regnamespace AND typname !~ '^_?(reg|money|xml|acl)'
              THEN format_type(oid, -1)
              WHEN typcategory = 'A' THEN 'text[]' END
  FROM chain WHERE typtype <> 'd'), 'text')
FROM unnest({oids}::oid[]) WITH ORDINALITY AS logged (oid, number)
ORDER BY number

-- name: cast
(convert_from({value}, getdatabaseencoding()) COLLATE "default")::{type} AS {column}

-- name: logged_rows
-- No table has a user column named ctid. OFFSET converts each value once.
(SELECT {casts}, ctid FROM unnest({arrays}) WITH ORDINALITY AS logged ({values}, ctid) OFFSET 0)

-- name: streamed
-- Rows from the WAL, read with the same expressions as rows of the table.
SELECT {columns}, location
FROM {logged} AS journal WHERE NOT {is_backfill} ORDER BY location

-- name: streamed_keys
SELECT persistence_id::text, sequence_nr, {time}, {is_backfill}, location
FROM {logged} AS journal ORDER BY location

-- name: streamed_digests
SELECT encode(event_key, 'hex') FROM {logged} AS journal

-- name: has_backfill
SELECT FROM {before} WHERE app = {app} AND journal = {journal} LIMIT 1

-- name: in_backfill
-- The indexes, from 1, of those keys that belong to the backfill.
SELECT location
FROM (SELECT convert_from(id, 'UTF8') AS persistence_id, sequence_nr, location
      FROM unnest(%(ids)b, %(numbers)s::bigint[]) WITH ORDINALITY AS sent (id, sequence_nr, location)
     ) AS journal
WHERE {is_backfill}

-- name: create_before
CREATE TABLE IF NOT EXISTS {before} (
  app text NOT NULL,
  journal text NOT NULL,
  persistence_id text COLLATE "C" NOT NULL,
  first_nr bigint NOT NULL,
  last_nr bigint NOT NULL,
  PRIMARY KEY (app, journal, persistence_id, first_nr)
)

-- name: grant_before
GRANT SELECT, INSERT, DELETE ON TABLE {before} TO {role}

-- name: create_publication
CREATE PUBLICATION {slot_id} {published}
WITH (publish = 'insert', publish_via_partition_root = true)

-- name: drop_publication
DROP PUBLICATION IF EXISTS {slot_id}

-- name: create_slot
CREATE_REPLICATION_SLOT {slot_id} LOGICAL pgoutput EXPORT_SNAPSHOT

-- name: create_failover_slot
CREATE_REPLICATION_SLOT {slot_id} LOGICAL pgoutput (SNAPSHOT 'export', FAILOVER)

-- name: export_snapshot
CREATE_REPLICATION_SLOT {temporary_id} TEMPORARY LOGICAL pgoutput EXPORT_SNAPSHOT

-- name: enable_failover
ALTER_REPLICATION_SLOT {slot_id} (FAILOVER)

-- name: free_slot
-- Disconnects the relay that holds the slot. Its readers use copies, and are not affected.
DO $bridge$
BEGIN
  FOR attempt IN 1..100 LOOP
    PERFORM pg_terminate_backend(active_pid) FROM pg_catalog.pg_replication_slots
    WHERE slot_name = {slot} AND active;
    EXIT WHEN NOT FOUND;
    PERFORM pg_sleep(0.05);
  END LOOP;
EXCEPTION WHEN insufficient_privilege THEN
  RAISE insufficient_privilege USING
    MESSAGE = 'a relay holds the replication slot: stop it, or grant this role pg_signal_backend';
END
$bridge$

-- name: drop_slot
SELECT pg_drop_replication_slot(slot_name) FROM pg_catalog.pg_replication_slots
WHERE slot_name = {slot}

-- name: begin_as_of
BEGIN ISOLATION LEVEL REPEATABLE READ

-- name: as_of
SET TRANSACTION SNAPSHOT {snapshot}

-- name: committing
-- Transactions that the snapshot treats as ended but that still hold their own lock. pg_locks has
-- 32-bit ids, which are widened to the 64-bit id nearest to the snapshot.
SELECT l.transactionid::text
FROM pg_catalog.pg_locks AS l,
     pg_catalog.pg_current_snapshot() AS seen,
     LATERAL (SELECT pg_catalog.pg_snapshot_xmax(seen)::text::bigint - 2147483648) AS far (back)
WHERE l.locktype = 'transactionid' AND l.mode = 'ExclusiveLock' AND l.granted
  AND pg_catalog.pg_visible_in_snapshot(
        (back + ((l.transactionid::text::bigint - back) & 4294967295))::text::xid8, seen)

-- name: unfiltered
-- Rows that row security hides from this list would never be published.
SET LOCAL row_security = off

-- name: forget_before
DELETE FROM {before} WHERE app = {app} AND journal = {journal}

-- name: forget_backfill
-- Spares the receipts, whose numbers are negative.
DELETE FROM {before} WHERE app = {app} AND journal = {journal} AND first_nr > 0

-- name: backfill_to_receipts
-- Only one of several rows with the same digest was published, so those get no receipt.
INSERT INTO {before}
SELECT app, journal, 'read:' || persistence_id, -first_nr, -first_nr FROM {before}
WHERE app = {app} AND journal = {journal} AND first_nr BETWEEN 1 AND {last}
  AND persistence_id IN (SELECT encode(event_key, 'hex') FROM {stored} AS journal GROUP BY 1 HAVING count(*) = 1)
ON CONFLICT DO NOTHING

-- name: forget_logged
DELETE FROM {before} WHERE app = {app} AND journal = {journal} AND persistence_id = ANY ({keys}::text[])

-- name: note_before
-- Ranges of sequence numbers: one per entity, unless it has gaps.
INSERT INTO {before}
SELECT {app}, {journal}, persistence_id, min(sequence_nr), max(sequence_nr)
FROM (SELECT persistence_id, sequence_nr,
             sequence_nr::numeric
               - dense_rank() OVER (PARTITION BY persistence_id ORDER BY sequence_nr) AS run
      FROM (SELECT persistence_id::text COLLATE "C", sequence_nr FROM {source} AS journal) AS keys
     ) AS numbered
GROUP BY persistence_id, run

-- name: clock_us
SELECT (extract(epoch FROM clock_timestamp()) * 1000)::bigint * 1000

-- name: floor
SELECT max({age}) FROM {stored} AS journal

-- name: sum_old_rows
SELECT count(*), coalesce(sum(('x' || left(encode(event_key, 'hex'), 15))::bit(60)::bigint), 0)
FROM (SELECT event_key FROM {stored} AS journal
      WHERE coalesce({age}, 0) = 0 OR {age} <= {floor} LIMIT {limit}) AS old_rows

-- name: count_listed
SELECT count(*) FROM {before}
WHERE app = {app} AND journal = {journal} AND first_nr > {after} AND first_nr <= {last}

-- name: count_deleted
SELECT (SELECT count(*) FROM {before}
        WHERE app = {app} AND journal = {journal} AND first_nr > {after})
       - (SELECT count(DISTINCT sequence_nr) FROM {source} AS journal WHERE sequence_nr > {after})

-- name: count_rows
SELECT count(*) FROM {member}

-- name: number_before
-- For events without sequence numbers: lists each one's key with its number. Without a rising column
-- or a time, transaction and command ids give the order.
INSERT INTO {before}
SELECT {app}, {journal}, key, number, number
FROM (SELECT key, {base} + row_number() OVER (ORDER BY moment, age DESC, command, location) AS number
      FROM (SELECT DISTINCT ON (1) encode(event_key, 'hex') AS key, moment, age(xmin) AS age,
                   cmin::text::bigint AS command, location
            FROM {rows} AS journal
            ORDER BY 1, 2) AS distinct_events) AS numbered

-- name: backfill_rows
-- The rows of `number_before`.
(SELECT * FROM {stored} AS journal WHERE {floor}::bigint IS NULL OR nullif({age}, 0) > {floor})

-- Samples entities for one whose first events were deleted before the start position.
-- name: cut_before
SELECT persistence_id, min(first_nr)
FROM (SELECT persistence_id, first_nr FROM {before} WHERE app = {app} AND journal = {journal}
      ORDER BY persistence_id, first_nr LIMIT {limit}) AS looked_at
GROUP BY persistence_id HAVING min(first_nr) > 1 LIMIT 1

-- name: noted
SELECT value FROM {state} WHERE app = {app} AND journal = {journal} AND key = {key}

-- name: all_noted
SELECT key, value FROM {state} WHERE app = {app} AND journal = {journal}

-- name: note
INSERT INTO {state} AS noted (app, journal, key, value) VALUES ({app}, {journal}, {key}, {value})
ON CONFLICT (app, journal, key) DO UPDATE SET value = excluded.value
WHERE noted.value <> excluded.value

-- name: forget_lost
DELETE FROM {state} WHERE app = {app} AND journal = {journal} AND key = 'lost'

-- name: lock_backfill
SELECT pg_advisory_xact_lock(hashtextextended({slot}, 0))

-- name: forget_witnesses
-- Older cursors would miss the rows that were written between the two slots.
DELETE FROM {state} WHERE app = {app} AND journal = {journal} AND starts_with(key, 'witness')

-- name: drop_before
DO $bridge$
BEGIN
  IF to_regclass({before_text}) IS NOT NULL THEN
    DELETE FROM {before} WHERE app = {app} AND journal = {journal};
    IF NOT EXISTS (SELECT FROM {before}) THEN
      DROP TABLE {before};
    END IF;
  END IF;
END
$bridge$

-- name: seal
-- NOT VALID spares the existing rows. Partitions and child tables inherit the constraint.
ALTER TABLE {member} ADD CONSTRAINT {seal_id} CHECK (false) NOT VALID

-- name: sealed
SELECT nspname::text, relname::text
FROM pg_catalog.pg_constraint
JOIN pg_catalog.pg_class AS c ON c.oid = conrelid
JOIN pg_catalog.pg_namespace AS n ON n.oid = relnamespace
WHERE conname = {seal}

-- name: unseal
DO $bridge$
DECLARE
  sealed regclass;
BEGIN
  LOOP
    SELECT conrelid INTO sealed FROM pg_catalog.pg_constraint
    WHERE conname = {seal} AND coninhcount = 0 LIMIT 1;
    EXIT WHEN NOT FOUND;
    EXECUTE 'ALTER TABLE ' || sealed::text || ' DROP CONSTRAINT ' || quote_ident({seal});
  END LOOP;
END
$bridge$

-- name: advance
SELECT pg_replication_slot_advance({slot}, {lsn})

-- name: keep_alive
SELECT pg_replication_slot_advance(slot_name, confirmed_flush_lsn)
FROM pg_catalog.pg_replication_slots WHERE slot_name = {slot}
