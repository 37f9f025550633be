-- The backfill of a journal whose events are numbered by `bridge init`, under ordering `wal`.

-- name: columns
-- Those that the WAL would have, and that the role may read.
SELECT attrelid::bigint, attname::text, convert_to(attname::text, getdatabaseencoding()),
       atttypid::bigint
FROM pg_catalog.pg_attribute
WHERE attrelid = to_regclass({table_text}) AND attnum > 0 AND NOT attisdropped
  AND attgenerated = '' AND has_column_privilege(attrelid, attnum, 'SELECT')
ORDER BY attnum

-- name: printed
-- Unlike a cast to text, concat prints a value as the WAL does.
CASE WHEN num_nonnulls(raw.{column}) = 1
     THEN convert_to(concat(raw.{column}), getdatabaseencoding()) END

-- name: listed_rows
-- The rows with some numbers, up to a total size. {wanted} spares the digests of most other rows.
SELECT number, printed
FROM (SELECT number, printed, sum(size) OVER (ORDER BY number ROWS UNBOUNDED PRECEDING) AS total
      FROM (SELECT noted.first_nr AS number, ARRAY[{printed}] AS printed
            FROM (SELECT {columns}, {schema}::text AS "$schema", {member}::text AS "$table"
                  FROM {table}) AS raw
            JOIN {before} AS noted ON noted.persistence_id = encode({event_key}, 'hex')
            WHERE {wanted} AND noted.app = {app} AND noted.journal = {journal}
              AND noted.first_nr = ANY ({numbers}::bigint[])) AS listed,
           LATERAL (SELECT sum(octet_length(item)) FROM unnest(printed) AS item) AS whole (size)
     ) AS sized
WHERE total <= {max_bytes}
