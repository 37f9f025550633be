-- Find a value that was too large for the copy of a parked event, in the application's table.

-- name: printed
-- Unlike a cast to text, concat prints a value as the WAL does.
convert_to(concat(raw.{column}), getdatabaseencoding())

-- name: has_id
raw.{column} = (convert_from(%(id)b, getdatabaseencoding()) COLLATE "default")::{type}

-- name: find
-- OFFSET spares the digests of other rows.
SELECT CASE WHEN %(fetches)s THEN printed ELSE ''::bytea END
FROM (SELECT {printed} AS printed FROM {table} AS raw WHERE {has_id} OFFSET 0) AS candidate
WHERE sha256(printed) = %(digest)b LIMIT 1
