-- Statements of the `gaps` ordering beside its pages. {table}, {ordering} are quoted identifiers.

-- name: highest
-- Who may not read the sequence is told of visible rows only.
SELECT greatest(
  (SELECT max({ordering}) FROM {table} AS source),
  CASE WHEN pg_catalog.has_sequence_privilege(%(sequence)s::oid, 'SELECT, USAGE')
       THEN pg_catalog.pg_sequence_last_value(%(sequence)s::oid) END,
  0)

-- name: newest_gaps
-- What is behind the last visible row, and between two rows each, from the end on.
SELECT coalesce(max({ordering}), 0) + 1, %(up_to)s::bigint FROM {table} AS source
WHERE {ordering} <= %(up_to)s HAVING coalesce(max({ordering}), 0) < %(up_to)s
UNION ALL
(SELECT coalesce(below, 0) + 1, id - 1
 FROM (SELECT {ordering} AS id, lead({ordering}) OVER (ORDER BY {ordering} DESC) AS below
       FROM {table} AS source WHERE {ordering} <= %(up_to)s) AS steps
 WHERE id > coalesce(below, 0) + 1 ORDER BY id DESC LIMIT %(limit)s)

-- name: recent
SELECT {ordering}, persistence_id::text, sequence_nr FROM {table} AS source
WHERE {ordering} <= %(up_to)s ORDER BY {ordering} DESC LIMIT %(limit)s

-- name: newest
SELECT {ordering}, persistence_id::text, sequence_nr FROM {table} AS source
ORDER BY {ordering} DESC LIMIT %(limit)s

-- name: with_ids
SELECT {ordering}, persistence_id::text, sequence_nr FROM {table} AS source
WHERE {ordering} = ANY (%(ids)s::bigint[])

-- name: handed_out
-- The last value of the sequence; NULL for who may not read it.
SELECT CASE WHEN pg_catalog.has_sequence_privilege(%(sequence)s::oid, 'SELECT, USAGE')
            THEN pg_catalog.pg_sequence_last_value(%(sequence)s::oid) END

-- name: holders
-- Whoever takes a value of a sequence holds this lock on it until the end of the transaction, also
-- after a savepoint was rolled back; a prepared transaction has no process.
SELECT virtualtransaction, pid IS NULL FROM pg_catalog.pg_locks
WHERE locktype = 'relation' AND relation = %(sequence)s::oid AND mode = 'RowExclusiveLock'
  AND granted
  AND database = (SELECT oid FROM pg_catalog.pg_database
                  WHERE datname = pg_catalog.current_database())

-- name: allocation
-- Ids above the sequence, or between its steps, were not taken from it by who used them.
SELECT seqcache AS cache, seqincrement AS increment,
       coalesce(
         (SELECT max({ordering}) FROM {table} AS source)
         > CASE WHEN pg_catalog.has_sequence_privilege(seqrelid, 'SELECT, USAGE')
                THEN pg_catalog.pg_sequence_last_value(seqrelid) END,
         false)
       OR (SELECT count(DISTINCT id %% seqincrement) > 1
           FROM (SELECT {ordering} AS id FROM {table} AS source
                 ORDER BY {ordering} DESC LIMIT 100) AS newest)
       AS elsewhere,
       coalesce((SELECT min({ordering}) FROM {table} AS source) < 1, false)
       OR EXISTS (SELECT FROM {table} AS source WHERE {ordering} IS NULL) AS below_one
FROM pg_catalog.pg_sequence WHERE seqrelid = %(sequence)s::oid
