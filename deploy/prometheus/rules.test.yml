# Tests that each alert fires when it should, and does not fire in a similar healthy case. Run:
#   promtool test rules deploy/prometheus/rules.test.yml
rule_files:
  - rules.yml
evaluation_interval: 15s

tests:
  - name: an unreachable node
    interval: 15s
    input_series:
      - {series: 'up{job="loomcache", instance="a"}', values: '1x20'}
      - {series: 'up{job="loomcache", instance="b"}', values: '1x4 0x20'}
      - {series: 'up{job="other", instance="c"}', values: '0x20'}
    alert_rule_test:
      - {eval_time: 1m, alertname: LoomcacheNodeDown}
      - eval_time: 3m
        alertname: LoomcacheNodeDown
        exp_alerts:
          - exp_labels: {severity: critical, job: loomcache, instance: b}
            exp_annotations:
              summary: b has been unreachable for one minute
              description: >-
                Prometheus cannot scrape the metrics port. The node has exited or the network has failed.
                Check the node's log and exit code. Exit code 3 usually means a failed disk write.

  - name: findings that last, and findings that do not
    interval: 15s
    input_series:
      - {series: 'loomcache_doctor_findings{instance="a", check="disk_full", level="bad"}', values: '1x30'}
      - {series: 'loomcache_doctor_findings{instance="a", check="slow_replies", level="warn"}', values: '2x30'}
      - {series: 'loomcache_doctor_findings{instance="a", check="leaders_unbalanced", level="note"}', values: '1x30'}
      - {series: 'loomcache_doctor_findings{instance="b", check="node_unreachable", level="bad"}', values: '_x26 1x4'}
      - {series: 'loomcache_doctor_findings{instance="b", check="disk_slow", level="warn"}', values: '1x22 stale'}
    promql_expr_test:
      - expr: sum by (alertname, check, severity) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="LoomcacheProblem", check="disk_full", severity="critical"}', value: 1}
          - {labels: '{alertname="LoomcacheWarning", check="slow_replies", severity="warning"}', value: 1}

  - name: connections
    interval: 1m
    input_series:
      - {series: 'loomcache_connections{job="loomcache", instance="busy"}', values: '95x30'}
      - {series: 'loomcache_connections{job="loomcache", instance="calm"}', values: '50x30'}
      - {series: 'loomcache_max_connections{job="loomcache", instance="busy"}', values: '100x30'}
      - {series: 'loomcache_max_connections{job="loomcache", instance="calm"}', values: '100x30'}
    promql_expr_test:
      - expr: sum by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="LoomcacheConnectionsNearLimit", instance="busy"}', value: 1}]

  # The node evicts, has buffers within its process limit, and writes too little for a daily snapshot.
  - name: a healthy cache
    interval: 1m
    input_series:
      - {series: 'loomcache_evictions_total{job="loomcache", instance="a", policy="lru"}', values: '0+200x60'}
      - {series: 'loomcache_items{job="loomcache", instance="a"}', values: '1000x60'}
      - {series: 'loomcache_max_bytes{job="loomcache", instance="a"}', values: '1e9x60'}
      - {series: 'loomcache_rss_bytes{job="loomcache", instance="a"}', values: '1.6e9x60'}
      - {series: 'loomcache_process_memory_max_bytes{job="loomcache", instance="a"}', values: '2.9e9x60'}
      - {series: 'loomcache_snapshot_age_seconds{job="loomcache", instance="a"}', values: '86000+60x60'}
      - {series: 'loomcache_wal_bytes_total{job="loomcache", instance="a"}', values: '0+2x60'}
      - {series: 'loomcache_doctor_findings{instance="a", check="disk_full", level="bad"}', values: '0x60'}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 40m}

  - name: leaders
    interval: 15s
    input_series:
      # Leadership of group 0 moves from a to b. Group 1 has no leader, and group 2 has two.
      - {series: 'loomcache_raft_leader{job="loomcache", instance="a", group="0"}', values: '1x10 0x10'}
      - {series: 'loomcache_raft_leader{job="loomcache", instance="b", group="0"}', values: '0x10 1x10'}
      - {series: 'loomcache_raft_leader{job="loomcache", instance="a", group="1"}', values: '0x20'}
      - {series: 'loomcache_raft_leader{job="loomcache", instance="b", group="1"}', values: '1x4 0x16'}
      - {series: 'loomcache_raft_leader{job="loomcache", instance="a", group="2"}', values: '1x20'}
      - {series: 'loomcache_raft_leader{job="loomcache", instance="b", group="2"}', values: '1x20'}
    promql_expr_test:
      - expr: sum by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="LoomcacheTwoLeaders", group="2"}', value: 1}

  - name: a lost quorum
    interval: 15s
    input_series:
      - {series: 'loomcache_cluster_quorum{job="lost", instance="a"}', values: '1x4 0x20'}
      - {series: 'loomcache_cluster_quorum{job="lost", instance="b"}', values: '1x4 0x20'}
      - {series: 'loomcache_cluster_quorum{job="cut", instance="a"}', values: '1x24'}
      - {series: 'loomcache_cluster_quorum{job="cut", instance="b"}', values: '1x4 0x20'}
    promql_expr_test:
      - expr: sum by (alertname, job, instance) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="LoomcacheQuorumLost", job="lost"}', value: 1}

  - name: repeated elections
    interval: 1m
    input_series:
      - {series: 'loomcache_raft_elections_total{job="loomcache", instance="a"}', values: '0+2x40'}
      - {series: 'loomcache_raft_leader{job="loomcache", instance="a", group="0"}', values: '1x40'}
      - {series: 'loomcache_raft_leader{job="quiet", instance="a", group="0"}', values: '1x40'}
      - {series: 'loomcache_raft_elections_total{job="loomcache", instance="b"}', values: '16x40'}
      - {series: 'loomcache_raft_elections_total{job="quiet", instance="a"}', values: '16x40'}
    promql_expr_test:
      - expr: sum by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{alertname="LoomcacheLeadersUnstable", job="loomcache"}', value: 1}]

  - name: a replica is repaired between two scrapes
    interval: 1m
    input_series:
      - {series: 'loomcache_check_divergences_total{job="loomcache", instance="a"}', values: '0x5 1x10'}
      - {series: 'loomcache_check_divergences_total{job="loomcache", instance="c"}', values: '0x15'}
    promql_expr_test:
      - expr: sum by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="LoomcacheReplicaDiffered", instance="a"}', value: 1}

  - interval: 1m
    input_series:
      - {series: 'loomcache_source_backlog_bytes{instance="a", source="s"}', values: '10x9'}
      - {series: 'loomcache_source_backlog_bytes{instance="b", source="s"}', values: '90x9'}
      - {series: 'loomcache_source_backlog_max_bytes{instance="a", source="s"}', values: '100x9'}
      - {series: 'loomcache_source_backlog_max_bytes{instance="b", source="s"}', values: '100x9'}
      - {series: 'loomcache_source_dead_letters_total{instance="a", source="s"}', values: '3x9'}
      - {series: 'loomcache_source_dead_letters_total{instance="b", source="s"}', values: '0+1x9'}
    alert_rule_test:
      - eval_time: 8m
        alertname: LoomcacheSourceBacklogNearlyFull
        exp_alerts:
          - exp_labels: {severity: critical, instance: b, source: s}
            exp_annotations:
              summary: The backlog of source s is over 80% full
              description: >-
                A full backlog refuses writes. Check the database, or raise backlog_max.
      - eval_time: 8m
        alertname: LoomcacheSourceRejectsWrites
        exp_alerts:
          - exp_labels: {severity: warning, instance: b, source: s}
            exp_annotations:
              summary: Source s has rejected writes
              description: >-
                Run loomctl source list, and retry or discard the dead letters.
