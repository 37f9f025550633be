-- Statements of the durability barrier, and of the checks of a new primary.

-- name: now
-- The insert LSN is read after the snapshot is taken, so it covers every commit the snapshot sees.
SELECT pg_current_snapshot()::text,
       pg_current_wal_insert_lsn()::text,
       pg_current_wal_flush_lsn()::text,
       substr(pg_walfile_name(pg_current_wal_insert_lsn()), 1, 8),
       coalesce(current_setting('neon.timeline_id', true), '') = '',
       current_setting('synchronous_standby_names') <> ''

-- name: timeline
-- Calls every WAL function of `now`. Neon's WAL is durable only on its safekeepers.
SELECT ('x' || substr(pg_walfile_name(pg_current_wal_insert_lsn()), 1, 8))::bit(32)::bigint,
       pg_current_wal_flush_lsn()::text,
       coalesce(current_setting('neon.timeline_id', true), '') = ''

-- name: recorded_timeline
-- Between a promotion and the next checkpoint, only the second value is the new timeline.
SELECT greatest(timeline_id, min_recovery_end_timeline)
FROM pg_catalog.pg_control_checkpoint(), pg_catalog.pg_control_recovery()

-- name: empty_commit
-- Its commit record is not flushed at once, but makes the WAL writer flush up to it.
SELECT pg_current_xact_id()

-- name: has_standbys
SELECT EXISTS (SELECT FROM pg_catalog.pg_stat_replication
               JOIN pg_catalog.pg_stat_activity USING (pid) WHERE datid IS NULL)

-- name: history_access
SELECT ('x' || substr(pg_walfile_name(pg_current_wal_insert_lsn()), 1, 8))::bit(32)::bigint,
       coalesce(has_function_privilege(to_regprocedure('pg_catalog.pg_read_file(text)'), 'EXECUTE'),
                false)

-- name: standbys
-- A logical walsender is connected to a database. pg_basebackup and pg_receivewal report no replay
-- position. Without pg_monitor, a role sees no state. Commits may wait for any of these, such as
-- for a backup server, so each counts as a synchronous standby if the server says so.
SELECT count(*) FILTER (WHERE flush_lsn >= %(lsn)s::pg_lsn
                          AND CASE WHEN %(synchronous)s THEN sync_state IN ('sync', 'quorum')
                                   ELSE physical END),
       count(*) FILTER (WHERE physical),
       count(*) FILTER (WHERE sender.state = 'backup'),
       count(*) FILTER (WHERE sender.state IS NULL),
       current_setting('synchronous_standby_names')
FROM pg_catalog.pg_stat_replication AS sender
JOIN pg_catalog.pg_stat_activity AS activity USING (pid),
LATERAL (SELECT activity.datid IS NULL AND replay_lsn IS NOT NULL) AS kind (physical)
