# Unit tests for `promtool test rules`. ALERTS is queried, so that wording can change freely.
rule_files:
  - ../../helm/journal-bridge/files/alerts.yaml
evaluation_interval: 1m
tests:
  - name: a healthy release with a hand-over and a short backlog fires nothing
    interval: 1m
    input_series:
      - {series: 'bridge_leader{job="journal-bridge", instance="a", journal="orders", shard="0"}', values: 1x10 0x50}
      - {series: 'bridge_leader{job="journal-bridge", instance="b", journal="orders", shard="0"}', values: 0x11 1x49}
      - {series: 'bridge_lag_seconds{job="journal-bridge", instance="b", journal="orders", shard="0"}', values: 0x15 60+60x4 0x40}
      - {series: 'bridge_parked_entities{job="journal-bridge", instance="b", journal="orders", shard="0"}', values: 0x60}
      - {series: 'bridge_late_records_total{job="journal-bridge", instance="b", journal="orders", shard="0"}', values: 0x60}
      - {series: 'bridge_bypassed_rows{job="journal-bridge", instance="b", journal="orders"}', values: 0x60}
      - {series: 'bridge_source_retained_bytes{job="journal-bridge", instance="b", journal="orders"}', values: 70x60}
      - {series: 'bridge_source_retained_limit_bytes{job="journal-bridge", instance="b", journal="orders"}', values: 100x60}
      - {series: 'bridge_relay_error{job="journal-bridge", instance="a", journal="orders", code="kafka-unavailable"}', values: 1x60}
      - {series: 'bridge_relay_state{job="journal-bridge", instance="a", journal="orders", state="needs_operator"}', values: 0x60}
      - {series: 'bridge_projection_state{job="journal-bridge", projection="busy", state="running"}', values: 1x60}
      - {series: 'bridge_projection_lag_records{job="journal-bridge", projection="busy"}', values: 500x60}
      - {series: 'bridge_projection_transactions_total{job="journal-bridge", projection="busy", outcome="committed"}', values: 0+10x60}
      - {series: 'bridge_projection_state{job="journal-bridge", projection="idle", state="running"}', values: 1x60}
      - {series: 'bridge_projection_lag_records{job="journal-bridge", projection="idle"}', values: 0x60}
      - {series: 'bridge_projection_transactions_total{job="journal-bridge", projection="idle", outcome="committed"}', values: 7x60}
    promql_expr_test:
      - expr: max_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 1h
        exp_samples: []

  - name: no leader, because all relays stand by, because they have gone, or because none ever ran
    interval: 1m
    input_series:
      - {series: 'bridge_leader{job="journal-bridge", journal="orders", shard="0"}', values: _x5 1x14}
      - {series: 'bridge_leader{job="journal-bridge", journal="orders", shard="1"}', values: _x5 1x4 0x9}
      - {series: 'bridge_leader{job="journal-bridge", journal="billing", shard="0"}', values: _x5 1x4 stale}
    promql_expr_test:
      - expr: count by (alertname, journal) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="BridgeNoLeader"}', value: 1}
      - expr: count by (alertname, journal, shard) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="BridgeNoLeader", journal="orders", shard="1"}', value: 1}
          - {labels: '{alertname="BridgeNoLeader", journal="billing"}', value: 1}

  - name: lag fires while it grows, and not while a backlog drains
    interval: 1m
    input_series:
      - {series: 'bridge_lag_seconds{job="journal-bridge", journal="stuck", shard="0"}', values: 0+60x30}
      - {series: 'bridge_lag_seconds{job="journal-bridge", journal="draining", shard="0"}', values: 90000-600x30}
    promql_expr_test:
      - expr: count by (journal) (ALERTS{alertstate="firing", alertname="BridgeLagGrowing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{journal="stuck"}', value: 1}

  - name: a pause fires nothing until its set time, and then only its own alert
    interval: 1m
    input_series:
      - {series: 'bridge_leader{job="journal-bridge", instance="a", journal="orders", shard="0"}', values: 0x60}
      - {series: 'bridge_lag_seconds{job="journal-bridge", instance="a", journal="orders", shard="0"}', values: 0+60x60}
      - {series: 'bridge_pause_alert_timestamp_seconds{job="journal-bridge", instance="a", journal="orders"}', values: 2400x60}
    promql_expr_test:
      - expr: max_over_time(ALERTS{alertstate="firing"}[39m])
        eval_time: 39m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 42m
        exp_samples:
          - {labels: '{alertname="BridgePaused"}', value: 1}

  - name: a clean-up fires an hour after its last success, and not while it keeps rows
    interval: 1m
    input_series:
      - {series: 'bridge_clean_up_last_success_timestamp_seconds{job="journal-bridge", journal="stopped"}', values: 0x70}
      - {series: 'bridge_clean_up_last_success_timestamp_seconds{job="journal-bridge", journal="working"}', values: 0+60x70}
      - {series: 'bridge_clean_up_kept_rows{job="journal-bridge", journal="working", reason="refused"}', values: 1x70}
      - {series: 'bridge_leader{job="journal-bridge", journal="stopped", shard="0"}', values: 1x70}
      - {series: 'bridge_leader{job="journal-bridge", journal="working", shard="0"}', values: 1x70}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 59m
        exp_samples: []
      - expr: count by (alertname, journal) (ALERTS{alertstate="firing"})
        eval_time: 63m
        exp_samples:
          - {labels: '{alertname="BridgeCleanUpStopped", journal="stopped"}', value: 1}

  - name: unproven rows fire after an hour if they are many, and other kept rows never do
    interval: 1m
    input_series:
      - {series: 'bridge_clean_up_kept_rows{job="journal-bridge", journal="many", reason="unproven"}', values: 1000x70}
      - {series: 'bridge_clean_up_kept_rows{job="journal-bridge", journal="few", reason="unproven"}', values: 999x70}
      - {series: 'bridge_clean_up_kept_rows{job="journal-bridge", journal="few", reason="filtered"}', values: 5000x70}
      - {series: 'bridge_leader{job="journal-bridge", journal="many", shard="0"}', values: 1x70}
      - {series: 'bridge_leader{job="journal-bridge", journal="few", shard="0"}', values: 1x70}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 59m
        exp_samples: []
      - expr: count by (alertname, journal) (ALERTS{alertstate="firing"})
        eval_time: 63m
        exp_samples:
          - {labels: '{alertname="BridgeUnprovenRows", journal="many"}', value: 1}

  - name: lost events fire for a day, also from a process that has started since
    interval: 1m
    input_series:
      - {series: 'bridge_leader{job="journal-bridge", journal="orders", shard="0"}', values: 1x20}
      - {series: 'bridge_lost_events{job="journal-bridge", journal="orders"}', values: 3x20}
      - {series: 'bridge_lost_events_timestamp_seconds{job="journal-bridge", journal="orders"}', values: -85800x20}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="BridgeEventsLost"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: []

  - name: trouble that a relay reports
    interval: 1m
    input_series:
      - {series: 'bridge_leader{job="journal-bridge", journal="orders", shard="0"}', values: 1x60}
      - {series: 'bridge_relay_error{job="journal-bridge", instance="a", journal="orders", code="kafka-login"}', values: 1x60}
      - {series: 'bridge_relay_state{job="journal-bridge", instance="a", journal="orders", state="needs_operator"}', values: 1x60}
      - {series: 'bridge_parked_entities{job="journal-bridge", journal="orders", shard="0"}', values: 2x60}
      - {series: 'bridge_bypassed_rows{job="journal-bridge", journal="orders"}', values: 3x60}
      - {series: 'bridge_unmatched_rows{job="journal-bridge", journal="orders"}', values: 3x60}
      - {series: 'bridge_source_retained_bytes{job="journal-bridge", journal="orders"}', values: 81x60}
      - {series: 'bridge_source_retained_limit_bytes{job="journal-bridge", journal="orders"}', values: 100x60}
    promql_expr_test:
      - expr: count by (alertname, code) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="BridgeNeedsOperator", code="kafka-login"}', value: 1}
          - {labels: '{alertname="BridgeParkedEntity"}', value: 1}
          - {labels: '{alertname="BridgeBypassedRows"}', value: 1}
          - {labels: '{alertname="BridgeUnmatchedRows"}', value: 1}
          - {labels: '{alertname="BridgeRetainedWal"}', value: 1}

  - name: dead letters of a projection, which every worker reports
    interval: 1m
    input_series:
      - {series: 'bridge_leader{job="journal-bridge", journal="orders", shard="0"}', values: 1x60}
      - {series: 'bridge_projection_dead_letters{job="journal-bridge", instance="a", projection="some"}', values: 3x60}
      - {series: 'bridge_projection_dead_letters{job="journal-bridge", instance="b", projection="some"}', values: 3x60}
      - {series: 'bridge_projection_dead_letters{job="journal-bridge", instance="a", projection="none"}', values: 0x60}
    promql_expr_test:
      - expr: count by (alertname, projection) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="BridgeProjectionDeadLetters", projection="some"}', value: 1}

  - name: a late record fires for half an hour, also one from before the first scrape
    interval: 1m
    input_series:
      - {series: 'bridge_late_records_total{job="journal-bridge", journal="old", shard="0"}', values: 0x39 1x50}
      - {series: 'bridge_late_records_total{job="journal-bridge", journal="new", shard="0"}', values: _x40 1x50}
    promql_expr_test:
      - expr: count by (journal) (ALERTS{alertstate="firing", alertname="BridgeLateRecord"})
        eval_time: 45m
        exp_samples:
          - {labels: '{journal="old"}', value: 1}
          - {labels: '{journal="new"}', value: 1}
      - expr: ALERTS{alertname="BridgeLateRecord"}
        eval_time: 80m
        exp_samples: []

  - name: an unsafe switch-over fires until it is safe, or for a minute after it has turned unknown
    interval: 30s
    input_series:
      - {series: 'bridge_database_switchover_state{job="journal-bridge", journal="orders", standby="queried", state="unsafe"}', values: 1x4 0x9}
      - {series: 'bridge_database_switchover_state{job="journal-bridge", journal="orders", standby="queried", state="safe"}', values: 0x4 1x9}
      - {series: 'bridge_database_switchover_state{job="journal-bridge", journal="orders", standby="hidden", state="unsafe"}', values: 1x5 0x8}
      - {series: 'bridge_database_switchover_state{job="journal-bridge", journal="orders", standby="hidden", state="safe"}', values: 0x14}
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing", alertname="BridgeSwitchoverUnsafe"})
        eval_time: 2m
        exp_samples:
          - {labels: '{}', value: 2}
      - expr: count by (standby) (ALERTS{alertstate="firing", alertname="BridgeSwitchoverUnsafe"})
        eval_time: 3m
        exp_samples:
          - {labels: '{standby="hidden"}', value: 1}
      - expr: ALERTS{alertname="BridgeSwitchoverUnsafe"}
        eval_time: 5m
        exp_samples: []

  - name: a projection that hangs, one that keeps exiting, one that is never ready, and a blocked one
    interval: 1m
    input_series:
      - {series: 'bridge_projection_state{job="journal-bridge", projection="hangs", state="running"}', values: 1x30}
      - {series: 'bridge_projection_lag_records{job="journal-bridge", projection="hangs"}', values: 40x30}
      - {series: 'bridge_projection_transactions_total{job="journal-bridge", projection="hangs", outcome="committed"}', values: 7x30}
      - {series: 'bridge_projection_state{job="journal-bridge", projection="exits", state="running"}', values: 1x5 stale}
      - {series: 'bridge_projection_state{job="journal-bridge", projection="unready", state="running"}', values: 0x30}
      - {series: 'bridge_projection_state{job="journal-bridge", projection="blocked", instance="a", state="running"}', values: 1x30}
      - {series: 'bridge_projection_state{job="journal-bridge", projection="blocked", instance="b", state="needs_operator"}', values: 1x30}
    promql_expr_test:
      - expr: count by (projection) (ALERTS{alertstate="firing", alertname="BridgeProjectionStalled"})
        eval_time: 20m
        exp_samples:
          - {labels: '{projection="hangs"}', value: 1}
          - {labels: '{projection="exits"}', value: 1}
          - {labels: '{projection="unready"}', value: 1}
          - {labels: '{projection="blocked"}', value: 1}

  - name: nothing is published by a failing leader, a crash loop or one failing shard
    interval: 1m
    input_series:
      - {series: 'bridge_publishing{job="journal-bridge", journal="lone", shard="0"}', values: 1 0x9}
      - {series: 'bridge_publishing{job="journal-bridge", journal="crashing", shard="0"}', values: 0 stale 0 stale 0 stale 0 stale 0}
      - {series: 'bridge_publishing{job="journal-bridge", journal="half", shard="0"}', values: 1x10}
      - {series: 'bridge_publishing{job="journal-bridge", journal="half", shard="1"}', values: 1 0x9}
      - {series: 'bridge_publishing{job="journal-bridge", instance="a", journal="handed-over", shard="0"}', values: 1 0x9}
      - {series: 'bridge_publishing{job="journal-bridge", instance="b", journal="handed-over", shard="0"}', values: 0x3 1x6}
      - {series: 'bridge_publishing{job="journal-bridge", journal="paused", shard="0"}', values: 1 0x9}
      - {series: 'bridge_pause_alert_timestamp_seconds{job="journal-bridge", journal="paused"}', values: _ 3600x9}
    promql_expr_test:
      - expr: count by (journal) (max_over_time(ALERTS{alertstate="firing", alertname="BridgeNotPublishing"}[10m]))
        eval_time: 8m
        exp_samples:
          - {labels: '{journal="lone"}', value: 1}
          - {labels: '{journal="crashing"}', value: 1}
          - {labels: '{journal="half"}', value: 1}

  - name: an acknowledgement ends both alerts of a database's loss
    interval: 1m
    input_series:
      - {series: 'bridge_lost_events{job="journal-bridge", journal="orders"}', values: 2x9}
      - {series: 'bridge_lost_events_timestamp_seconds{job="journal-bridge", journal="orders"}', values: 0x9}
      - {series: 'bridge_loss_reported{job="journal-bridge", journal="orders", cause="events_lost"}', values: 1x4 0x4}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing", journal="orders"})
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="BridgeLossReported"}', value: 1}
          - {labels: '{alertname="BridgeEventsLost"}', value: 1}
      - expr: ALERTS{journal="orders"}
        eval_time: 6m
        exp_samples: []
