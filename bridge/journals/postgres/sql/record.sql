-- The installation record that `bridge init` writes, and the queries that detect later changes.

-- name: objects
-- The xmin of a catalog row changes with each change of the object, also one that was undone. A
-- partition's trigger is `untouched` if nothing changed it since it was cloned from its parent's.
-- Oids and xmins mean nothing after a restore from a dump or pg_upgrade, which change `origin`.
(WITH ours AS (
   SELECT oid, xmin, tgparentid FROM pg_catalog.pg_trigger
   WHERE tgname = ANY ({trigger_names}::name[]) AND tgrelid IN (
     SELECT to_regclass({journal_name})
     UNION SELECT relid FROM pg_catalog.pg_partition_tree(to_regclass({journal_name}))))
 SELECT json_build_object(
   'origin', (SELECT system_identifier FROM pg_catalog.pg_control_system())
             || ':' || {state_name}::regclass::oid,
   'table', to_regclass({journal_name})::oid,
   'outbox', to_regclass({outbox_name})::oid,
   'sequence', to_regclass({trigger_sequence_name})::oid,
   'added', (SELECT json_object_agg(attname, attnum) FROM pg_catalog.pg_attribute
             WHERE attrelid = to_regclass({journal_name}) AND attname = ANY ({added_names}::name[])),
   'types', (SELECT json_object_agg(attname, typname)
             FROM pg_catalog.pg_attribute JOIN pg_catalog.pg_type AS t ON t.oid = atttypid
             WHERE attrelid = to_regclass({journal_name}) AND attname = ANY ({column_names}::name[])),
   'functions', (SELECT json_object_agg(proname, encode(sha256(convert_to(
                          concat(prosrc, proconfig), getdatabaseencoding())), 'hex'))
                 FROM pg_catalog.pg_proc JOIN pg_catalog.pg_namespace AS n ON n.oid = pronamespace
                 WHERE nspname = {schema_text} AND proname = ANY ({function_names}::name[])),
   'triggers', (SELECT json_object_agg(oid, xmin::text) FROM ours),
   'untouched', (SELECT json_agg(ours.oid) FROM ours WHERE tgparentid <> 0 AND EXISTS (
                   SELECT FROM pg_catalog.pg_depend AS d
                   WHERE classid = 'pg_catalog.pg_trigger'::regclass AND objid = ours.oid
                     AND d.xmin = ours.xmin))))

-- name: write
-- A reader refuses a `version` above its own format, and a trigger of any other `format`.
INSERT INTO {state} (app, journal, key, value)
VALUES ('', {table_text}, 'format', json_build_object(
  'version', {format}, 'format', {format}, 'mapping', {mapping}::text, 'objects', {objects})::text)
ON CONFLICT (app, journal, key) DO UPDATE SET value = excluded.value

-- name: read
SELECT (SELECT json_object_agg(key, value) FROM {state} WHERE app = '' AND journal = {table_text}),
       {objects}

-- name: recorded_tables
-- The tables that have triggers by this `bridge_state`. Oids of a restored record are left out.
(SELECT journal, (objects ->> 'table')::oid AS oid
         FROM (SELECT journal, value::json -> 'objects' AS objects FROM {state}
               WHERE app = '' AND key = 'format' OFFSET 0) AS records
         WHERE split_part(objects ->> 'origin', ':', 2)::oid = {state_name}::regclass
           AND objects ->> 'functions' IS NOT NULL)

-- name: recorded_as
SELECT journal FROM {tables} AS recorded WHERE oid = {oid}::oid

-- name: capture
-- What decides whether a writer's row gets to the reader: the table with the journal's name, and
-- its triggers. Undoing a change to these leaves no trace of the rows that were missed.
concat(to_regclass({journal_name})::oid, ARRAY(
  SELECT concat_ws(':', oid, xmin, (SELECT xmin FROM pg_catalog.pg_proc AS p WHERE p.oid = tgfoid))
  FROM pg_catalog.pg_trigger WHERE tgrelid = ANY ({oids}::oid[]) ORDER BY oid))

-- name: version
-- Runs after each page, so it only looks up catalog rows by oid and takes no lock on the journal.
-- {oids} are the journal and its partitions. The first two columns change whenever anything that
-- an inspection checks has changed.
SELECT ARRAY(
  SELECT concat_ws(':', oid, xmin, row_security_active(oid)) FROM pg_catalog.pg_class
  WHERE oid = ANY ((SELECT ARRAY[{relations}]::oid[] || {oids}::oid[])::oid[])
  UNION ALL
  SELECT concat_ws(':', attnum, xmin) FROM pg_catalog.pg_attribute
  WHERE attrelid = {oid}::oid AND attnum > 0
  UNION ALL
  SELECT inhrelid::text FROM pg_catalog.pg_inherits WHERE inhparent = ANY ({oids}::oid[])
  UNION ALL
  SELECT concat_ws(':', oid, xmin) FROM pg_catalog.pg_trigger
  WHERE tgrelid = to_regclass({read_table_name})
  UNION ALL
  SELECT xmin::text FROM pg_catalog.pg_sequence WHERE seqrelid = to_regclass({sequence_name})
  UNION ALL
  SELECT xmin::text FROM {state} WHERE app = '' AND journal = {table_text}
  ORDER BY 1)::text,
  {capture},
  to_regclass({journal_name})::oid,
  (SELECT value FROM {state} WHERE app = '' AND journal = {table_text} AND key = 'reanchor')
