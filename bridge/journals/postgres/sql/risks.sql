-- Evidence for the risks of ordering wal. Any role may run these statements.

-- name: standbys
-- The physical standbys, also those that have only left a slot, and the workers that synchronize slots.
-- Archivers and backups report no replay position, but without pg_monitor only their names show that.
-- Neon's WAL proposer feeds the storage, and is no standby.
SELECT count(*),
       (SELECT count(*) FROM pg_catalog.pg_stat_activity WHERE application_name LIKE '%slotsync worker')
FROM (SELECT * FROM pg_catalog.pg_replication_slots
      WHERE slot_type = 'physical' AND NOT temporary AND restart_lsn IS NOT NULL) AS physical
FULL JOIN (SELECT r.* FROM pg_catalog.pg_stat_replication AS r
           JOIN pg_catalog.pg_stat_activity USING (pid) WHERE datid IS NULL) AS sender
  ON sender.pid = physical.active_pid
WHERE sender.state IS DISTINCT FROM 'backup'
  AND (sender.replay_lsn IS NOT NULL OR sender.write_lsn IS NULL)  -- a new one has not reported yet
  AND coalesce(sender.application_name, '') !~ '^(pg_receivewal|pg_basebackup|barman_.*|walproposer)$'
  AND physical.slot_name IS DISTINCT FROM 'wal_proposer_slot'

-- name: partition_keys
-- Each column of a partition key, also inside an expression, depends on its own table.
SELECT DISTINCT c.relname::text, a.attname::text
FROM pg_catalog.pg_partitioned_table p
JOIN pg_catalog.pg_depend d
  ON d.classid = 'pg_catalog.pg_class'::regclass AND d.objid = p.partrelid
  AND d.refobjid = p.partrelid AND d.deptype = 'i'
JOIN pg_catalog.pg_attribute a ON a.attrelid = p.partrelid AND a.attnum = d.objsubid
JOIN pg_catalog.pg_class c ON c.oid IN (SELECT pg_catalog.pg_partition_ancestors(p.partrelid))
JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
WHERE (n.nspname::text, c.relname::text) IN (SELECT * FROM unnest(%s::text[], %s::text[]))
ORDER BY 1, 2
