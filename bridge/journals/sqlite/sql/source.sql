-- Maps the application's columns to bridge's column names. A column can hold a value of any type,
-- and none of these expressions may fail: they run in the application's INSERT.

-- name: id
CASE typeof({column}) WHEN 'blob' THEN CASE length({column}) WHEN 16 THEN {uuid} END
     ELSE CAST({column} AS TEXT) END

-- name: id_part
-- Escaped as in a JSON pointer, so that distinct ids stay distinct.
replace(replace({id}, '~', '~0'), '/', '~1')

-- name: uuid
lower(hex(substr({column}, 1, 4)) || '-' || hex(substr({column}, 5, 2)) || '-' ||
      hex(substr({column}, 7, 2)) || '-' || hex(substr({column}, 9, 2)) || '-' ||
      hex(substr({column}, 11)))

-- name: join
|| '/' ||

-- name: joined
{parts}

-- name: number
-- The comparison converts '7' and 7.0, as a column of type INTEGER would.
CASE WHEN CAST({column} AS INTEGER) = {column} THEN CAST({column} AS INTEGER) END

-- name: stand_in
-- SQLite has no hash function. Readers hash this string, which a row and its copy have in common.
{prefix} || {values} || '/' || coalesce(length(CAST({payload} AS BLOB)), '') || '/' ||
hex(substr(CAST({payload} AS BLOB), 1, 128)) || hex(substr(CAST({payload} AS BLOB), -128))

-- name: text
CAST({column} AS TEXT)

-- name: member
-- An object arrives as its JSON, and so does a string that holds JSON.
CASE WHEN json_valid(CAST({document} AS TEXT))
     THEN CAST(json_extract(CAST({document} AS TEXT), {path}) AS TEXT) END

-- name: exact_member
-- A REAL keeps only 15 digits. With two paths the result is a list, in which a number has its text.
CASE WHEN json_valid(CAST({document} AS TEXT)) IS NOT 1 THEN NULL
     WHEN json_type(CAST({document} AS TEXT), {path}) IN ('real', 'integer')
      AND instr({listed}, ',') > 18 THEN substr({listed}, 2, instr({listed}, ',') - 2)
     ELSE CAST(json_extract(CAST({document} AS TEXT), {path}) AS TEXT) END

-- name: listed_member
json_extract(CAST({document} AS TEXT), {path}, {path})

-- name: header
CASE typeof({column})
     WHEN 'blob' THEN CASE length({column}) WHEN 16 THEN {uuid} ELSE lower(hex({column})) END
     ELSE CAST({column} AS TEXT) END

-- name: payload_text
{column}

-- name: payload_bytes
{column}

-- name: time_ms
CASE WHEN CAST({column} AS INTEGER) = {column} THEN CAST({column} AS INTEGER)
     WHEN {column} IS NULL THEN 0
     WHEN CAST({column} AS REAL) = {column} AND abs(CAST({column} AS REAL)) < 9e18
     THEN CAST({column} AS INTEGER) - (CAST({column} AS REAL) < 0) END

-- name: time_s
-- Multiplying by 1000 is not exact, so round, and subtract 1 if that rounded up.
CASE WHEN {column} IS NULL THEN 0
     WHEN CAST({column} AS REAL) = {column} AND abs(CAST({column} AS REAL)) < 9e15
     THEN CASE WHEN CAST({column} AS INTEGER) = {column} THEN CAST({column} AS INTEGER) * 1000
               ELSE CAST(round({column} * 1000) AS INTEGER)
                    - (round({column} * 1000) / 1000 > CAST({column} AS REAL)) END END

-- name: time_time
-- julianday() would round digits after the third.
CASE WHEN {column} IS NULL THEN 0 ELSE CAST(round((julianday(
     CASE WHEN substr({column}, 20, 5) GLOB '.[0-9][0-9][0-9][0-9]'
          THEN substr({column}, 1, 23) || ltrim(substr({column}, 24), '0123456789')
          ELSE {column} END) - 2440587.5) * 86400000) AS INTEGER) END

-- name: time_text
CASE WHEN {column} NOT GLOB '*[^0-9]*' AND length({column}) IN (10, 13)
     THEN CAST({column} AS INTEGER) * CASE length({column}) WHEN 10 THEN 1000 ELSE 1 END
     WHEN {column} IS NULL OR {column} GLOB '[0-9][0-9][0-9][0-9]-*' THEN {time_time} END

-- name: time_in_zone
({time} - CASE WHEN {column} GLOB '[0-9]*-*' AND substr({column}, 11) NOT GLOB '*[-+Zz]*'
               THEN (SELECT json_extract('[{offsets}]', '$[' || coalesce(max(start.key), 0) || ']')
                     FROM (SELECT {time} AS ms) AS wall, json_each('[{starts}]') AS start
                     WHERE start.value <= wall.ms) ELSE 0 END)

-- name: time_none
CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)

-- name: sort_time_ms
-- Cursors hold these sort keys of the backfill, so their rounding must never change.
coalesce(CAST({column} AS INTEGER), 0)

-- name: sort_time_s
coalesce(CAST(round({column} * 1000) AS INTEGER), 0)

-- name: sort_time_time
coalesce(CAST(round((julianday({column}) - 2440587.5) * 86400000) AS INTEGER), 0)

-- name: sort_time_text
coalesce({time}, 0)

-- name: tags_fixed
{tags}

-- name: tags_commas
CAST({column} AS TEXT)

-- name: tags_value
json_quote(CAST({column} AS TEXT))

-- name: tags_json
CAST({column} AS TEXT)

-- name: tags_path
'raw:' || {column}

-- name: tags_unparsed
'raw:' || {column}

-- name: tags_category
json_quote(substr(CAST({column} AS TEXT), 1, instr({column} || '-', '-') - 1))

-- name: tags_table
(SELECT json_group_array(CAST(tag.{column} AS TEXT)) FROM {table} AS tag WHERE {keys})

-- name: metadata
json_object({headers})

-- name: headers_and_metadata
'raw:' || {headers} || coalesce({metadata}, '')

-- name: every
1

-- name: wanted
{column} IS NOT {value}
