-- Statements that keep bridge's WAL senders from harming the server.

-- name: open_transactions
SELECT transactionid::text FROM pg_catalog.pg_locks
WHERE locktype = 'transactionid' AND mode = 'ExclusiveLock' AND granted

-- name: end_readers
SELECT pg_catalog.pg_terminate_backend(active_pid) FROM pg_catalog.pg_replication_slots
WHERE temporary AND database = pg_catalog.current_database() AND starts_with(slot_name::text, %s)

-- name: end_holder
SELECT pg_catalog.pg_terminate_backend(pid)
FROM pg_catalog.pg_replication_slots JOIN pg_catalog.pg_stat_replication ON pid = active_pid
WHERE slot_name = %s AND starts_with(application_name, 'bridge purge ')
