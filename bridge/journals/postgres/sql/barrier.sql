-- Statements of the durability barrier.

-- name: standbys
-- A logical walsender is connected to a database. pg_basebackup and pg_receivewal report no replay
-- position. Without pg_monitor, a role sees no state.
SELECT count(*) FILTER (WHERE physical AND flush_lsn >= %(lsn)s::pg_lsn),
       count(*) FILTER (WHERE physical),
       count(*) FILTER (WHERE sender.state = 'backup'),
       count(*) FILTER (WHERE sender.state IS NULL)
FROM pg_catalog.pg_stat_replication AS sender
JOIN pg_catalog.pg_stat_activity AS activity USING (pid),
LATERAL (SELECT activity.datid IS NULL AND replay_lsn IS NOT NULL) AS kind (physical)
