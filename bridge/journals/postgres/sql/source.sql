-- Maps a journal's columns to bridge's column names. The planner inlines these expressions into the
-- enclosing statement. None can fail, whatever value a column holds.

-- name: source
(SELECT {columns} FROM {raw} AS raw WHERE {wanted})

-- name: evaluated_once
-- OFFSET keeps the planner from inlining the columns. It still leaves out those that are not used.
(SELECT {columns} FROM {rows} AS raw OFFSET 0)

-- name: optional
-- An unqualified name means the column of the table in {source} if it has one, and NULL otherwise.
(SELECT present.* FROM (SELECT NULL::bytea AS {column}) AS absent, LATERAL {source} AS present)

-- name: own_source
(SELECT {usable_id} AS persistence_id, persistence_id AS stored_id,
        sequence_nr, sequence_nr AS stored_nr, event_type, content_type, payload, tags, metadata,
        timestamp_ms, txid, ordering, ordering AS moment, ctid AS location
 FROM {journal} AS raw)

-- name: outbox_source
(SELECT {usable_id} AS persistence_id, persistence_id AS stored_id,
        sequence_nr, sequence_nr AS stored_nr, payload, {binary_payload} AS binary_payload, tags,
        "timestamp", event_type, metadata, txid, ordering, ctid AS location
 FROM {outbox} AS raw WHERE {wanted})

-- name: first_copy
-- A second copy of an event gets a second number. It becomes visible only after the first copy's
-- purge record, because its insert waited for that commit. OFFSET keeps this an index lookup.
NOT EXISTS (SELECT FROM {purged} WHERE purged_key = event_key OFFSET 0)

-- name: known_keys
(SELECT event_key FROM {outbox} UNION ALL SELECT purged_key FROM {purged})

-- name: numbered_source
-- Rows of a journal without sequence numbers, with the numbers that their purged copies had.
(SELECT persistence_id, stored_id, first_nr AS sequence_nr, first_nr AS stored_nr, payload,
        binary_payload, tags, "timestamp", event_type, metadata, first_nr AS moment, location
 FROM {source} AS unnumbered,
      LATERAL (SELECT first_nr FROM {purged} WHERE purged_key = {known_key} OFFSET 0) AS noted)

-- name: backfill_source
-- Rows without sequence numbers from before the log's start, with the numbers that `init` gave them.
-- The first condition spares a scan of the table if there are none.
(SELECT source.persistence_id, stored_id, first_nr AS sequence_nr, first_nr AS stored_nr, payload,
        binary_payload, tags, "timestamp", event_type, metadata, first_nr AS moment, location
 FROM {source} AS source JOIN {before} AS noted ON noted.persistence_id = encode(event_key, 'hex')
 WHERE EXISTS (SELECT FROM {before} WHERE app = {app} AND journal = {journal})
   AND noted.app = {app} AND noted.journal = {journal})

-- name: member_rows
SELECT {columns}, {schema}::text AS "$schema", {table_text}::text AS "$table", ctid, xmin, cmin
FROM {table}

-- name: member_text
-- A UNION of two other collations would have none.
{column}::text COLLATE "default" AS {column}

-- name: no_messages
(SELECT NULL::text AS "$", NULL::tid AS ctid, NULL::xid AS xmin, NULL::cid AS cmin WHERE false)

-- name: stored_bytes
convert_to({text}, getdatabaseencoding())

-- name: stand_in
{prefix} || encode(sha256({bytes}), 'hex')

-- name: usable_id
CASE WHEN octet_length({id}) > {max_bytes} OR {invalid} THEN {stand_in} ELSE {id} END

-- name: usable_key
CASE WHEN {missing} THEN {stand_in} ELSE {usable_id} END

-- name: invalid_text
-- NULL in an encoding that has no pattern.
(getdatabaseencoding() <> 'UTF8'
 AND ({text}) COLLATE "C" !~ ({patterns}::jsonb ->> getdatabaseencoding()::text))

-- name: row_digest
sha256(convert_to(json_build_array({values})::text, getdatabaseencoding()) || coalesce({payload}, ''))

-- name: event_key
CASE WHEN {event_id} IS NOT NULL THEN substring({digest} FOR 16) END

-- name: key_stem
substring({key} FOR 12)

-- name: stem_range
{stem} AND {stem} || decode('ffffffff', 'hex')

-- name: trigger_key
{stem} || substring(sha256(convert_to(json_build_array({details})::text, getdatabaseencoding())) FOR 4)

-- name: known_key
-- The key under which the trigger has copied a row: its own, or else one with the same stem. The row's
-- topic or type may have changed since, or an earlier release has computed the key without them.
(SELECT coalesce(
   (SELECT known FROM (SELECT event_key FROM {outbox} WHERE event_key BETWEEN {stem_range}
                       UNION ALL
                       SELECT purged_key FROM {purged} WHERE purged_key BETWEEN {stem_range})
      AS candidates (known)
    WHERE length(known) = 16 ORDER BY known <> row_key, known LIMIT 1), row_key)
 FROM (SELECT {key} AS row_key OFFSET 0) AS keyed)

-- name: id
{column}::text

-- name: id_bytes
-- convert_from() would fail on a zero byte, on invalid UTF-8, or on a character that the database's
-- encoding lacks.
CASE WHEN encode({column}, 'hex') ~ ('^(0[1-9a-f]|[1-7].' || CASE getdatabaseencoding() WHEN 'UTF8'
       THEN '|(c[2-9a-f]|d.|e0[ab].|ed[89].|(e[1-9abcef]|f0[9ab].|f[1-3][89ab].|f48.)[89ab].)[89ab].'
       ELSE '' END || ')*$')
     THEN convert_from({column}, 'UTF8') COLLATE "default" ELSE upper(encode({column}, 'hex')) END

-- name: id_part
-- Escaped as in a JSON pointer, so that distinct ids stay distinct. replace() rejects
-- nondeterministic collations.
replace(replace({column}::text COLLATE "default", '~', '~0'), '/', '~1')

-- name: join
|| '/' ||

-- name: joined
({parts})

-- name: number
{column}::bigint

-- name: text
{column}::text

-- name: member
{home}.bridge_json_member({document}::text, {members}::text[])

-- name: payload_text
{column}::text

-- name: payload_bytes
{column}::bytea

-- name: time_ms
coalesce({column}::bigint, 0)

-- name: time_s
-- NaN is above every number. Adding 0 widens `real`, whose own cast keeps six digits.
CASE WHEN {column} IS NULL THEN 0
     WHEN {column} BETWEEN -9e15 AND 9e15 THEN floor(({column} + 0)::numeric * 1000)::bigint END

-- name: time_time
CASE WHEN {column} IS NULL THEN 0
     WHEN isfinite({column})
     THEN round(extract(epoch FROM date_trunc('milliseconds', {column})) * 1000)::bigint END

-- name: time_text
CASE WHEN {column} IS NULL THEN 0 ELSE {home}.bridge_text_time({column}::text) END

-- name: time_in_zone
-- to_json() prints ISO 8601 in any session, with an offset if the type has one.
({time} - CASE WHEN to_json({column})::text COLLATE "C" ~ '^"[0-9]+-[0-9]+-[0-9]+([Tt ][0-9:. ]*)?"$'
               THEN (ARRAY[{offsets}])[width_bucket({time}, ARRAY[{starts}])] ELSE 0 END)

-- name: time_none
floor(extract(epoch FROM now()) * 1000)::bigint

-- name: tags_fixed
to_jsonb({tags}::text[])::text

-- name: tags_commas
{column}::text

-- name: tags_value
to_json({column})::text

-- name: tags_json
{column}::text

-- name: tags_path
-- Only jsonb is known to parse. The relay follows the path in any other type.
CASE WHEN pg_typeof({column}) = 'jsonb'::regtype
     THEN jsonb_path_query_first(to_jsonb({column}), {path}, silent => true)::text
     ELSE 'raw:' || {column}::text END

-- name: tags_unparsed
'raw:' || {column}::text

-- name: tags_category
to_json(split_part({column}::text COLLATE "default", '-', 1))::text

-- name: tags_table
(SELECT json_agg(tag.{column})::text FROM {table} AS tag
 WHERE {keys} AND tag.{column} IS NOT NULL)

-- name: headers
jsonb_strip_nulls(jsonb_build_object({pairs}))

-- name: headers_and_metadata
-- Merged here where that cannot fail, which is faster.
coalesce(
  CASE WHEN {column} IS NULL THEN {headers}::text
       WHEN pg_typeof({column}) = 'jsonb'::regtype
       THEN CASE jsonb_typeof(to_jsonb({column}))
                 WHEN 'object' THEN (to_jsonb({column}) || {headers})::text
                 WHEN 'null' THEN {headers}::text END END,
  'raw:' || {headers}::text || {column}::text)

-- name: every
true

-- name: wanted
{column} IS DISTINCT FROM {value}

-- name: is_sent
coalesce({column}::text COLLATE "C" ~ {pattern}, false)
