-- Statements about the standbys' copies of a journal's slot. A standby reports the oldest
-- catalog_xmin of its slots, which the primary shows as that of the standby's physical slot.
-- Neon's WAL proposer has a physical slot too, but it feeds the storage and is no standby.

-- name: waiting
-- Needs version 17. Without pg_monitor, the last value is NULL.
SELECT physical.active_pid,
       coalesce(age(physical.catalog_xmin) < age(slot.catalog_xmin), false),
       extract(epoch FROM now() - sender.backend_start)::float8
FROM pg_catalog.pg_replication_slots AS physical
JOIN pg_catalog.pg_stat_replication AS sender ON sender.pid = physical.active_pid,
     pg_catalog.pg_replication_slots AS slot
WHERE slot.slot_name = %s AND slot.failover
  AND physical.slot_type = 'physical' AND NOT physical.temporary
  AND physical.slot_name <> 'wal_proposer_slot'

-- name: limit_wait
SET lock_timeout = '500ms'

-- name: log_running_transactions
-- Creating a slot writes that record. Unlike the server's function for it, this needs no grant
-- beyond REPLICATION. The slot ends with the connection.
CREATE_REPLICATION_SLOT {slot} TEMPORARY LOGICAL pgoutput (SNAPSHOT 'nothing')

-- name: followers
-- pg_basebackup and pg_receivewal report no replay position. Without pg_monitor, a role sees
-- neither that nor the state. Only a synchronized copy is never ahead of the slot.
SELECT coalesce(physical.slot_name::text, sender.application_name) AS name,
       physical.slot_name::text AS slot,
       sender.pid IS NOT NULL AS is_connected,
       physical.catalog_xmin::text::bigint AS catalog_xmin,
       coalesce(CASE WHEN physical.catalog_xmin IS NULL
                     THEN sender.replay_lsn IS NOT NULL OR physical.xmin IS NOT NULL
                     ELSE (to_jsonb(slot) ->> 'failover')::boolean
                          AND age(physical.catalog_xmin) < age(slot.catalog_xmin) END,
                false) AS lacks_copy
FROM (SELECT * FROM pg_catalog.pg_replication_slots
      WHERE slot_type = 'physical' AND NOT temporary) AS physical
FULL JOIN (SELECT r.* FROM pg_catalog.pg_stat_replication AS r
           JOIN pg_catalog.pg_stat_activity USING (pid) WHERE datid IS NULL) AS sender
  ON sender.pid = physical.active_pid
LEFT JOIN pg_catalog.pg_replication_slots AS slot ON slot.slot_name = %s
WHERE (sender.state IS NULL OR sender.state <> 'backup' AND sender.replay_lsn IS NOT NULL)
  AND coalesce(physical.slot_name::text, sender.application_name, '')
      NOT IN ('wal_proposer_slot', 'walproposer')

-- name: copy
-- Runs on a standby. The columns that are read as JSON exist from versions 16 and 17.
SELECT nullif(current_setting('primary_slot_name'), '') AS primary_slot,
       slot.temporary AS is_temporary,
       coalesce(slot.wal_status = 'lost' OR (to_jsonb(slot) ->> 'conflicting')::boolean
                OR to_jsonb(slot) ->> 'invalidation_reason' IS NOT NULL, false) AS is_invalid,
       coalesce((to_jsonb(slot) ->> 'failover')::boolean, false) AS is_failover,
       coalesce((to_jsonb(slot) ->> 'synced')::boolean, false) AS is_synced,
       slot.catalog_xmin::text::bigint AS catalog_xmin,
       (slot.confirmed_flush_lsn - '0/0')::bigint AS confirmed
FROM (SELECT) AS always
LEFT JOIN pg_catalog.pg_replication_slots AS slot
  ON slot.slot_name = %s AND slot.database = pg_catalog.current_database()
WHERE pg_catalog.pg_is_in_recovery()
