-- Gap detection for ordering `gaps`. {table} and {ordering} are quoted identifiers.

-- name: highest
-- A role that cannot read the sequence gets the highest visible id.
SELECT greatest(
  (SELECT max({ordering}) FROM {table} AS source),
  CASE WHEN pg_catalog.has_sequence_privilege(%(sequence)s::oid, 'SELECT, USAGE')
       THEN pg_catalog.pg_sequence_last_value(%(sequence)s::oid) END,
  0)

-- name: newest_gaps
-- The ranges of missing ids after the last visible row and between rows, highest first.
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
-- The last value of the sequence, or NULL if the role cannot read it.
SELECT CASE WHEN pg_catalog.has_sequence_privilege(%(sequence)s::oid, 'SELECT, USAGE')
            THEN pg_catalog.pg_sequence_last_value(%(sequence)s::oid) END

-- name: holders
-- A transaction that calls nextval holds this lock on the sequence until it ends, even after a
-- rollback to a savepoint. A prepared transaction has no pid.
SELECT virtualtransaction, pid IS NULL FROM pg_catalog.pg_locks
WHERE locktype = 'relation' AND relation = %(sequence)s::oid AND mode = 'RowExclusiveLock'
  AND granted
  AND database = (SELECT oid FROM pg_catalog.pg_database
                  WHERE datname = pg_catalog.current_database())

-- name: allocation
-- Ids above the sequence's last value, or between its steps, did not come from the sequence.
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
