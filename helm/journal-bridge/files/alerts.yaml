# Prometheus rules. The chart replaces the selector of the job by that of its release.
groups:
  - name: journal-bridge
    rules:
      - alert: BridgeNoLeader
        # The second half keeps a shard in view for a day after its last relay has gone.
        expr: |
          (
            max by (job, journal, shard) (bridge_leader{job="journal-bridge"}) == 0
            unless on (job, journal) bridge_pause_alert_timestamp_seconds{job="journal-bridge"}
          )
          or
          (
            max by (job, journal) (max_over_time(bridge_leader{job="journal-bridge"}[1d]))
            unless max by (job, journal) (bridge_leader{job="journal-bridge"})
          )
          or
          absent(max_over_time(bridge_leader{job="journal-bridge"}[1d]))
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: No relay leads journal {{ $labels.journal }}.
          description: Events stay in the journal and are not published. None is lost.
          runbook: docs/operations/runbooks.md#bridgenoleader

      - alert: BridgeNotPublishing
        # Its labels stay the same while relays fail, restart or are gone, so nothing resets `for`.
        expr: |
          max by (job, journal) (max_over_time(bridge_publishing{job="journal-bridge"}[1d]))
          unless
          min by (job, journal) (max by (job, journal, shard) (bridge_publishing{job="journal-bridge"})) == 1
          unless on (job, journal) bridge_pause_alert_timestamp_seconds{job="journal-bridge"}
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: No relay publishes journal {{ $labels.journal }}, or one of its shards.
          description: Events wait in the database. The relays' /readyz names the cause.
          runbook: docs/operations/runbooks.md#bridgenotpublishing

      - alert: BridgeLossReported
        expr: max by (job, journal, cause) (bridge_loss_reported{job="journal-bridge"}) == 1
        labels:
          severity: critical
        annotations:
          summary: Journal {{ $labels.journal }} may have lost events ({{ $labels.cause }}).
          description: The runbook has the steps for each cause, and says how to end this alert.
          runbook: docs/operations/runbooks.md#bridgelossreported

      - alert: BridgeLagGrowing
        # The lag in rows stops at a limit, so its age tells whether it grows.
        expr: |
          min by (job, journal, shard) (bridge_lag_seconds{job="journal-bridge"}) > 60
          and
          min by (job, journal, shard) (bridge_lag_seconds{job="journal-bridge"})
            > min by (job, journal, shard) (bridge_lag_seconds{job="journal-bridge"} offset 10m)
          unless on (job, journal) bridge_pause_alert_timestamp_seconds{job="journal-bridge"}
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Shard {{ $labels.shard }} of journal {{ $labels.journal }} falls behind.
          description: The oldest unpublished event is {{ $value | humanizeDuration }} old.
          runbook: docs/operations/runbooks.md#bridgelaggrowing

      - alert: BridgeNeedsOperator
        expr: |
          max by (job, journal, code) (
            bridge_relay_error{job="journal-bridge"}
            and on (job, instance)
            bridge_relay_state{job="journal-bridge", state="needs_operator"} == 1
          )
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: A relay of journal {{ $labels.journal }} needs an operator ({{ $labels.code }}).
          description: Its /readyz and its log name the cause and what to do.
          runbook: docs/operations/runbooks.md#bridgeneedsoperator

      - alert: BridgePaused
        expr: time() > min by (job, journal) (bridge_pause_alert_timestamp_seconds{job="journal-bridge"})
        labels:
          severity: critical
        annotations:
          summary: Journal {{ $labels.journal }} is paused for longer than planned.
          description: Events stay in the journal and are not published. None is lost.
          runbook: docs/operations/runbooks.md#bridgepaused

      - alert: BridgeEventsLost
        expr: |
          max by (job, journal) (bridge_lost_events{job="journal-bridge"})
          and
          max by (job, journal) (bridge_lost_events_timestamp_seconds{job="journal-bridge"}) > time() - 86400
          unless on (job, journal) bridge_loss_reported{job="journal-bridge", cause="events_lost"} == 0
        labels:
          severity: critical
        annotations:
          summary: The database of journal {{ $labels.journal }} has lost {{ $value }} published events.
          description: The relays have re-anchored and are publishing. `bridge status` lists the events.
          runbook: docs/operations/runbooks.md#bridgeeventslost

      - alert: BridgeParkedEntity
        expr: sum by (job, journal) (bridge_parked_entities{job="journal-bridge"}) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: Journal {{ $labels.journal }} has {{ $value }} parked entities.
          description: Their events wait in the dead-letter topic. All other entities flow.
          runbook: docs/operations/runbooks.md#bridgeparkedentity

      - alert: BridgeCleanUpStopped
        expr: |
          time() - max by (job, journal) (
            bridge_clean_up_last_success_timestamp_seconds{job="journal-bridge"}
          ) > 900
        for: 45m
        labels:
          severity: warning
        annotations:
          summary: The clean-up of journal {{ $labels.journal }} has stopped.
          description: Its table grows. No event is lost or delayed. `bridge status` shows the cause.
          runbook: docs/operations/runbooks.md#bridgecleanupstopped

      - alert: BridgeUnprovenRows
        expr: |
          max by (job, journal) (
            bridge_clean_up_kept_rows{job="journal-bridge", reason="unproven"}
          ) >= 1000
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: The clean-up of journal {{ $labels.journal }} keeps {{ $value }} rows without proof.
          description: Its table grows, and some of these rows may be in no topic.
          runbook: docs/operations/runbooks.md#bridgeunprovenrows

      - alert: BridgeLateRecord
        # The second half finds a record from before the first scrape of a process.
        expr: |
          sum by (job, journal) (increase(bridge_late_records_total{job="journal-bridge"}[30m])) > 0
          or
          sum by (job, journal) (
            bridge_late_records_total{job="journal-bridge"}
            unless bridge_late_records_total{job="journal-bridge"} offset 30m
          ) > 0
        labels:
          severity: warning
        annotations:
          summary: Journal {{ $labels.journal }} has published records out of their entity's order.
          description: They carry the header bridge_late.
          runbook: docs/operations/runbooks.md#bridgelaterecord

      - alert: BridgeRetainedWal
        expr: |
          max by (job, journal) (
            bridge_source_retained_bytes{job="journal-bridge"}
            / bridge_source_retained_limit_bytes{job="journal-bridge"}
          ) > 0.8
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: PostgreSQL retains too much WAL for journal {{ $labels.journal }}.
          description: It has reached {{ $value | humanizePercentage }} of its limit.
          runbook: docs/operations/runbooks.md#bridgeretainedwal

      - alert: BridgeSwitchoverUnsafe
        # A standby that cannot be queried turns unknown up to 30 s before its copy is usable.
        expr: |
          max by (job, journal, standby) (
            max_over_time(bridge_database_switchover_state{job="journal-bridge", state="unsafe"}[1m])
          ) == 1
          unless
          min by (job, journal, standby) (
            bridge_database_switchover_state{job="journal-bridge", state="safe"}
          ) == 1
        labels:
          severity: warning
        annotations:
          summary: A switch-over to {{ $labels.standby }} is not safe for journal {{ $labels.journal }}.
          description: That standby has no usable copy of the replication slot. Its promotion can lose events.
          runbook: docs/operations/runbooks.md#bridgeswitchoverunsafe

      - alert: BridgeBypassedRows
        expr: max by (job, journal) (bridge_bypassed_rows{job="journal-bridge"}) > 0
        labels:
          severity: critical
        annotations:
          summary: Rows of journal {{ $labels.journal }} have bypassed the trigger.
          description: At least {{ $value }} rows will not be published.
          runbook: docs/operations/runbooks.md#bridgebypassedrows

      - alert: BridgeUnmatchedRows
        expr: max by (job, journal) (bridge_unmatched_rows{job="journal-bridge"}) > 0
        labels:
          severity: warning
        annotations:
          summary: Rows of journal {{ $labels.journal }} have bypassed the trigger, or were changed.
          description: At least {{ $value }} rows match no event that the trigger has copied.
          runbook: docs/operations/runbooks.md#bridgeunmatchedrows

      - alert: BridgeProjectionStalled
        # It has lag and stores no offset; or it is in trouble; or it has gone, as a worker does
        # that keeps exiting; or an event blocks one worker's partition, while others go on.
        expr: |
          (
            max by (job, projection) (bridge_projection_lag_records{job="journal-bridge"}) > 0
            unless
            sum by (job, projection) (
              increase(bridge_projection_transactions_total{job="journal-bridge", outcome="committed"}[5m])
            ) > 0
          )
          or
          (
            max by (job, projection) (max_over_time(bridge_projection_state{job="journal-bridge"}[1d]))
            unless
            max by (job, projection) (bridge_projection_state{job="journal-bridge", state="running"}) == 1
          )
          or
          max by (job, projection) (bridge_projection_state{job="journal-bridge", state="needs_operator"}) == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: Projection {{ $labels.projection }} does not advance.
          description: Its read model falls behind. No event is skipped.
          runbook: docs/operations/runbooks.md#bridgeprojectionstalled

      - alert: BridgeProjectionDeadLetters
        expr: max by (job, projection) (bridge_projection_dead_letters{job="journal-bridge"}) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: Projection {{ $labels.projection }} has {{ $value }} dead letters.
          description: Its read model is out of date for their entities. All other entities flow.
          runbook: docs/operations/runbooks.md#bridgeprojectiondeadletters
