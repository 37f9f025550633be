-- Maps a journal's columns to bridge's column names. These expressions run in the application's
-- INSERT: none may fail, and none may depend on a session setting.

-- name: text
CONVERT({column} USING utf8mb4)

-- name: text_of_integer
-- The addition removes the padding of ZEROFILL.
CONVERT({column} + 0 USING utf8mb4)

-- name: text_of_double
-- This addition also removes the fixed digits of DOUBLE(8, 2).
CONVERT({column} + 0e0 USING utf8mb4)

-- name: plain_string
-- MariaDB's JSON_OBJECT would embed a JSON column, and the relay would print its numbers again.
CONCAT({text})

-- name: text_of_timestamp
CONVERT(TIMESTAMP '1970-01-01 00:00:00' + INTERVAL UNIX_TIMESTAMP({column}) SECOND USING utf8mb4)

-- name: text_of_bytes
IF({is_utf8}, CONVERT({column} USING utf8mb4), HEX({column}))

-- name: is_utf8
CONVERT(CONVERT({column} USING utf8mb4) USING binary) <=> {column}

-- name: document
-- A JSON column may hold its document as a string.
IF(ASCII({text}) = 34 AND JSON_VALID({text}), JSON_UNQUOTE({text}), {text})

-- name: member
-- An object arrives as its JSON, and so does a string that holds JSON.
IF(JSON_VALID({document}),
   JSON_UNQUOTE(NULLIF(CONCAT(JSON_EXTRACT({document}, {path}), ''), 'null')), NULL)

-- name: exact_member
-- MySQL, unlike MariaDB, reads a number as a DOUBLE, which keeps 15 digits. So in a document with a
-- longer number, that is hidden in a string. The first pattern has no repetition, and so no time limit.
IF(CHAR_LENGTH(JSON_EXTRACT('1.10', '$')) < 4 AND {text} REGEXP CONCAT('[^"0-9.]', REPEAT('[0-9.]', 17)),
   REPLACE(REPLACE(REPLACE({hidden}, CONCAT('"', {mark}), ''), CONCAT({mark}, '"'), ''), {mark}, ''),
   {plain})

-- name: number_mark
-- No document holds its own digest.
CONCAT('#', CONVERT(SHA2({text}, 256) USING utf8mb4))

-- name: member_with_hidden_numbers
-- Each match skips strings, short numbers and everything else, up to a long number.
JSON_UNQUOTE(NULLIF(CONCAT(JSON_EXTRACT(REGEXP_REPLACE(IF(JSON_VALID({document}), {document}, NULL),
  '\\G((?:[^"0-9-]++|"(?:[^"\\\\]++|\\\\.)*+"|[-+0-9.eE]{{1,16}}+(?![-+0-9.eE]))*+)([-+0-9.eE]++)',
  CONCAT('$1"', {mark}, '$2', {mark}, '"')), {path}), ''), 'null'))

-- name: uuid
LOWER(CONCAT_WS('-', HEX(SUBSTRING({column}, 1, 4)), HEX(SUBSTRING({column}, 5, 2)),
                HEX(SUBSTRING({column}, 7, 2)), HEX(SUBSTRING({column}, 9, 2)),
                HEX(SUBSTRING({column}, 11))))

-- name: header_of_bytes
IF(OCTET_LENGTH({column}) = 16, {uuid}, LOWER(HEX({column})))

-- name: id_of_bytes
IF({column} IS NULL, NULL, {uuid})

-- name: is_unicode
-- MariaDB stores encoded surrogates, which become a shorter '?' on the way through UTF-16.
OCTET_LENGTH(CONVERT(CONVERT({text} USING utf16) USING utf8mb4)) = OCTET_LENGTH({text})

-- name: stand_in
CONCAT({prefix}, SHA2({text}, 256))

-- name: integer
IF({column} <= 9223372036854775807, CAST({column} AS SIGNED), NULL)

-- name: time_ms
IF({column} IS NULL, 0, IF({column} <= 9223372036854775807, CAST({column} AS SIGNED), NULL))

-- name: time_s
-- As a DECIMAL, a DOUBLE has the digits that it was written with.
IF({column} IS NULL, 0,
   IF({column} BETWEEN -9223372036854775 AND 9223372036854774,
      CAST(FLOOR(CAST({column} AS DECIMAL(50, 25)) * 1000) AS SIGNED), NULL))

-- name: time_datetime
-- A zero date gives NULL. The operator / would round by the session's div_precision_increment.
IF({column} <=> NULL, 0,
   (TIMESTAMPDIFF(MICROSECOND, '1970-01-01', {column}) - MICROSECOND({column}) MOD 1000) DIV 1000)

-- name: time_timestamp
IF({column} <=> NULL, 0, CAST(FLOOR(NULLIF(UNIX_TIMESTAMP({column}), 0) * 1000) AS SIGNED))

-- name: time_text
-- The server would read an offset in the session's time zone, or not at all.
CASE WHEN {text} IS NULL THEN 0
     WHEN OCTET_LENGTH({text}) > 64 THEN NULL
     WHEN {text} REGEXP '^[0-9]{{13}}$' THEN CAST({text} AS SIGNED)
     WHEN {text} REGEXP '^[0-9]{{10}}([.][0-9]+)?$'
     THEN CAST(FLOOR(CAST({text} AS DECIMAL(50, 25)) * 1000) AS SIGNED)
     WHEN {text} REGEXP CONCAT('^[0-9]{{4}}(-[0-9][0-9]){{2}}([T ][0-9][0-9]:[0-9][0-9]',
       '(:[0-9][0-9]([.][0-9]+)?)? ?(Z|UTC|[+-][0-9][0-9](:?[0-9][0-9])?)?)?$')
     THEN TIMESTAMPDIFF(MICROSECOND, '1970-01-01', CAST(REPLACE(REGEXP_SUBSTR(UPPER({text}),
            '^.{{10}}(.[0-9:]+([.][0-9]{{1,3}})?)?'), 'T', ' ') AS DATETIME(3))) DIV 1000
          - ({zone} DIV 100 * 60 + {zone} MOD 100) * 60000 END

-- name: zone
-- The offset of a time in ISO 8601 as a number: -530 for -05:30, and 0 without one.
CAST(RPAD(REPLACE(COALESCE(REGEXP_SUBSTR(SUBSTRING({text}, 11), '[+-].*'), ''), ':', ''), 5, '0')
     AS SIGNED)

-- name: time_in_zone
({time} - IF(LEFT({text}, 65) REGEXP '^[0-9]+-[0-9]+-[0-9]+([Tt ][0-9:. ]*)?$',
             CAST(ELT(INTERVAL({time}, {starts}), {offsets}) AS SIGNED), 0))

-- name: time_none
TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(3)) DIV 1000

-- name: tags_commas
{text}

-- name: tags_json
{text}

-- name: tags_value
-- A result longer than max_allowed_packet is NULL. The value itself is then parked by its size.
COALESCE(JSON_QUOTE({text}), {text})

-- name: tags_category
COALESCE(JSON_QUOTE(SUBSTRING_INDEX({text}, '-', 1)), {text})

-- name: tags_path
COALESCE(CONCAT('raw:', {text}), {text})

-- name: tags_table
(SELECT CONVERT(JSON_ARRAYAGG(CONVERT(tag.{column} USING utf8mb4)) USING utf8mb4)
 FROM {table} AS tag WHERE {keys} AND tag.{column} IS NOT NULL)

-- name: tags_copied
-- Without the conversion, MariaDB garbles the array when it is converted to another character set.
(SELECT CONVERT(JSON_ARRAYAGG(tagged.tag) USING utf8mb4) FROM bridge_tags AS tagged
 WHERE tagged.event = bridge_outbox.tags)

-- name: tagged_event
IF(CHAR_LENGTH({text}) <= 300, {text}, SHA2({text}, 256))

-- name: headers
-- Metadata that is not JSON parks the event, with this string in the reason.
COALESCE(CONVERT(JSON_OBJECT({headers}) USING utf8mb4), 'the headers are too large or invalid')

-- name: headers_and_metadata
COALESCE(CONCAT('raw:', {headers}, COALESCE({text}, '')), {text})

-- name: checked_metadata
IF({is_utf8}, {metadata}, {problem})

-- name: event_key
IF({event_id} IS NULL, NULL, UNHEX(LEFT(SHA2(CONCAT_WS('/', SHA2({event_id}, 256),
   COALESCE(SHA2({id}, 256), ''), {digest}), 256), 32)))

-- name: wanted
NOT ({column} <=> {value})

-- name: is_sent
COALESCE({text} REGEXP {pattern}, FALSE)
