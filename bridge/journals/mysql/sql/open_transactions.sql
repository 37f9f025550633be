-- Finds open transactions that may hold an uncommitted id. Needs the PROCESS privilege, and on
-- MySQL also XA_RECOVER_ADMIN.

-- name: statements
SHOW PROCESSLIST

-- name: join_in
-- InnoDB lists a transaction only after its first read.
SELECT 1 FROM bridge_state LIMIT 1

-- name: transactions
-- The server responds from a cache, which frequent readers can keep from being refreshed. A result
-- that contains this statement's own token is fresh.
SELECT trx_id, trx_rows_modified, COALESCE(trx_query, '') LIKE '%%{token}%%'
FROM information_schema.innodb_trx

-- name: prepared
XA RECOVER
