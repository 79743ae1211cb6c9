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

  - name: rejected writes
    interval: 15s
    input_series:
      - {series: 'loomcache_wal_accepts_writes{job="loomcache", instance="disk"}', values: '1x4 0x20'}
      - {series: 'loomcache_wal_accepts_writes{job="loomcache", instance="fine"}', values: '1x24'}
      - {series: 'loomcache_writes_refused{job="loomcache", instance="rss"}', values: '0x4 1x20'}
      - {series: 'loomcache_oom_total{job="loomcache", instance="oom"}', values: '0x4 1+1x20'}
      - {series: 'loomcache_oom_total{job="loomcache", instance="fine"}', values: '7x24'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertname="LoomcacheWritesRefused", alertstate="firing"})
        eval_time: 4m
        exp_samples: [{labels: '{alertname="LoomcacheWritesRefused"}', value: 3}]
      - expr: ALERTS{instance="fine"}
        eval_time: 4m

  - name: full and stalled disks fire at the first sample and end at once
    interval: 1m
    input_series:
      - {series: 'loomcache_disk_full{job="loomcache", instance="full"}', values: '0 0 1 0'}
      - {series: 'loomcache_disk_stalled{job="loomcache", instance="full"}', values: '0x3'}
      - {series: 'loomcache_disk_stalled{job="loomcache", instance="hung"}', values: '0 0 1 0'}
      - {series: 'loomcache_log_failing{job="loomcache", instance="mute"}', values: '0 0 1 0'}
      - {series: 'loomcache_audit_failing{job="loomcache", instance="audit"}', values: '0 0 1 0'}
      - {series: 'loomcache_storage_failing{job="loomcache", instance="tier"}', values: '0 0 1 0'}
    promql_expr_test:
      - expr: ALERTS
        eval_time: 1m
      - expr: sum by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="LoomcacheDiskFull", instance="full"}', value: 1}
          - {labels: '{alertname="LoomcacheDiskStalled", instance="hung"}', value: 1}
          - {labels: '{alertname="LoomcacheLogFailing", instance="mute"}', value: 1}
          - {labels: '{alertname="LoomcacheAuditFailing", instance="audit"}', value: 1}
          - {labels: '{alertname="LoomcacheStorageFailing", instance="tier"}', value: 1}
      - expr: ALERTS
        eval_time: 3m

  - name: memory
    interval: 1m
    input_series:
      - {series: 'loomcache_used_bytes{job="loomcache", instance="none"}', values: '95x30'}
      - {series: 'loomcache_max_bytes{job="loomcache", instance="none"}', values: '100x30'}
      - {series: 'loomcache_info{job="loomcache", instance="none", policy="none"}', values: '1x30'}
      - {series: 'loomcache_used_bytes{job="loomcache", instance="lru"}', values: '99x30'}
      - {series: 'loomcache_max_bytes{job="loomcache", instance="lru"}', values: '100x30'}
      - {series: 'loomcache_info{job="loomcache", instance="lru", policy="lru"}', values: '1x30'}
      - {series: 'loomcache_rss_bytes{job="loomcache", instance="none"}', values: '1000x30'}
      - {series: 'loomcache_rss_bytes{job="loomcache", instance="big"}', values: '4e9x30'}
      - {series: 'loomcache_max_bytes{job="loomcache", instance="big"}', values: '2e9x30'}
      - {series: 'loomcache_rss_bytes{job="loomcache", instance="free"}', values: '4e9x30'}
      - {series: 'loomcache_max_bytes{job="loomcache", instance="free"}', values: '0x30'}
    promql_expr_test:
      - expr: sum by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="LoomcacheMemoryNearLimit", instance="none"}', value: 1}
          - {labels: '{alertname="LoomcacheResidentMemoryHigh", instance="big"}', value: 1}

  - name: a high eviction rate
    interval: 1m
    input_series:
      - {series: 'loomcache_evictions_total{job="loomcache", instance="storm", policy="lru"}', values: '0+200x30'}
      - {series: 'loomcache_items{job="loomcache", instance="storm"}', values: '1000x30'}
      - {series: 'loomcache_evictions_total{job="loomcache", instance="calm", policy="lru"}', values: '0+50x30'}
      - {series: 'loomcache_items{job="loomcache", instance="calm"}', values: '1000x30'}
      - {series: 'loomcache_connections{job="loomcache", instance="storm"}', values: '95x30'}
      - {series: 'loomcache_connections{job="loomcache", instance="calm"}', values: '50x30'}
      - {series: 'loomcache_max_connections{job="loomcache", instance="storm"}', values: '100x30'}
      - {series: 'loomcache_max_connections{job="loomcache", instance="calm"}', values: '100x30'}
    promql_expr_test:
      - expr: sum by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="LoomcacheEvictionStorm", instance="storm"}', value: 1}
          - {labels: '{alertname="LoomcacheConnectionsNearLimit", instance="storm"}', value: 1}

  - name: a slow plugin
    interval: 1m
    input_series:
      - {series: 'loomcache_plugin_slow_total{job="loomcache", instance="a", plugin="often"}', values: '0+200x30'}
      - {series: 'loomcache_plugin_slow_total{job="loomcache", instance="a", plugin="seldom"}', values: '0+4x30'}
    promql_expr_test:
      - expr: sum by (alertname, plugin) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="LoomcachePluginSlow", plugin="often"}', value: 1}]

  - name: a slow disk
    interval: 1m
    input_series:
      - {series: 'loomcache_wal_fsync_seconds_bucket{job="loomcache", instance="slow", le="0.1"}', values: '0+90x30'}
      - {series: 'loomcache_wal_fsync_seconds_bucket{job="loomcache", instance="slow", le="0.25"}', values: '0+100x30'}
      - {series: 'loomcache_wal_fsync_seconds_bucket{job="loomcache", instance="slow", le="+Inf"}', values: '0+100x30'}
      - {series: 'loomcache_wal_fsync_seconds_bucket{job="loomcache", instance="good", le="0.1"}', values: '0+100x30'}
      - {series: 'loomcache_wal_fsync_seconds_bucket{job="loomcache", instance="good", le="0.25"}', values: '0+100x30'}
      - {series: 'loomcache_wal_fsync_seconds_bucket{job="loomcache", instance="good", le="+Inf"}', values: '0+100x30'}
    promql_expr_test:
      - expr: sum by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="LoomcacheFsyncSlow", instance="slow"}', value: 1}]

  - name: snapshots
    interval: 1m
    input_series:
      - {series: 'loomcache_snapshot_age_seconds{job="loomcache", instance="old"}', values: '86000+60x60'}
      - {series: 'loomcache_wal_bytes_total{job="loomcache", instance="old"}', values: '0+2x60'}
      - {series: 'loomcache_snapshot_age_seconds{job="loomcache", instance="idle"}', values: '86000+60x60'}
      - {series: 'loomcache_wal_bytes_total{job="loomcache", instance="idle"}', values: '100x60'}
      - {series: 'loomcache_snapshot_age_seconds{job="loomcache", instance="new"}', values: '60x60'}
      - {series: 'loomcache_wal_bytes_total{job="loomcache", instance="new"}', values: '0+2x60'}
    promql_expr_test:
      - expr: sum by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{alertname="LoomcacheSnapshotOld", instance="old"}', value: 1}]

  - name: a snapshot that fails
    interval: 1m
    input_series:
      - {series: 'loomcache_snapshot_failures_total{job="loomcache", instance="a"}', values: '0x10 1x60'}
      - {series: 'loomcache_snapshot_failures_total{job="loomcache", instance="b"}', values: '3x12'}
    promql_expr_test:
      - expr: sum by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="LoomcacheSnapshotFailing", instance="a"}', value: 1}]
      - {expr: 'ALERTS', eval_time: 60m}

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
          - {labels: '{alertname="LoomcacheLeaderMissing", group="1"}', value: 1}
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
          - {labels: '{alertname="LoomcacheNodeWithoutQuorum", job="cut", instance="b"}', value: 1}

  - name: peers
    interval: 15s
    input_series:
      - {series: 'loomcache_raft_replication_lag{job="loomcache", instance="a", peer="b"}', values: '20000x20'}
      - {series: 'loomcache_raft_replication_lag{job="loomcache", instance="a", peer="c"}', values: '3x20'}
      - {series: 'loomcache_circuit_breaker_state{job="loomcache", instance="a", peer="b"}', values: '1x20'}
      - {series: 'loomcache_circuit_breaker_state{job="loomcache", instance="a", peer="c"}', values: '2x20'}
      - {series: 'loomcache_peer_phi{job="loomcache", instance="a", peer="b"}', values: '12x20'}
      - {series: 'loomcache_peer_phi{job="loomcache", instance="a", peer="c"}', values: '0.4x20'}
      - {series: 'loomcache_raft_elections_total{job="loomcache", instance="a"}', values: '16x20'}
    promql_expr_test:
      - expr: sum by (alertname, peer) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="LoomcacheReplicationLag", peer="b"}', value: 1}
          - {labels: '{alertname="LoomcacheBreakerOpen", peer="b"}', value: 1}
          - {labels: '{alertname="LoomcachePeerSuspected", peer="b"}', value: 1}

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

  - name: one replica is repaired between two scrapes, another is disputed
    interval: 1m
    input_series:
      - {series: 'loomcache_check_divergences_total{job="loomcache", instance="a"}', values: '0x5 1x10'}
      - {series: 'loomcache_check_divergences_total{job="loomcache", instance="c"}', values: '0x15'}
      - {series: 'loomcache_check_divergent_groups{job="loomcache", instance="a", state="quarantined"}', values: '0x15'}
      - {series: 'loomcache_check_divergent_groups{job="loomcache", instance="b", state="disputed"}', values: '1x15'}
    promql_expr_test:
      - expr: sum by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="LoomcacheReplicaDiffered", instance="a"}', value: 1}
          - {labels: '{alertname="LoomcacheReplicasDiffer", instance="b"}', value: 1}

  - name: certificates that expire in 31, 29 and 6 days, and revocation lists in 2 days and in 10 hours
    interval: 1m
    input_series:
      - series: 'loomcache_tls_expiry_timestamp_seconds{job="loomcache", instance="a", file="cert_file"}'
        values: '2678400x12'
      - series: 'loomcache_tls_expiry_timestamp_seconds{job="loomcache", instance="b", file="cert_file"}'
        values: '2505600x12'
      - series: 'loomcache_tls_expiry_timestamp_seconds{job="loomcache", instance="c", file="ca_file"}'
        values: '518400x12'
      - series: 'loomcache_tls_expiry_timestamp_seconds{job="loomcache", instance="a", file="crl_file"}'
        values: '172800x12'
      - series: 'loomcache_tls_expiry_timestamp_seconds{job="loomcache", instance="b", file="crl_file"}'
        values: '36000x12'
      - {series: 'loomcache_tls_files_refused{job="loomcache", instance="a"}', values: '0x12'}
      - {series: 'loomcache_tls_files_refused{job="loomcache", instance="b"}', values: '1x12'}
    alert_rule_test:
      - eval_time: 11m
        alertname: LoomcacheCertificateExpiresInAMonth
        exp_alerts:
          - exp_labels: {severity: warning, job: loomcache, instance: b, file: cert_file}
            exp_annotations:
              summary: tls.cert_file of b expires within 30 days
              description: >-
                Replace the file. The node reloads it automatically.
      - eval_time: 1m
        alertname: LoomcacheCertificateExpiresInAWeek
        exp_alerts:
          - exp_labels: {severity: critical, job: loomcache, instance: c, file: ca_file}
            exp_annotations:
              summary: tls.ca_file of c expires within 7 days
              description: >-
                After it expires, clients and nodes cannot connect. Replace the file. The node reloads it
                automatically.
      - eval_time: 1m
        alertname: LoomcacheRevocationListExpires
        exp_alerts:
          - exp_labels: {severity: critical, job: loomcache, instance: b, file: crl_file}
            exp_annotations:
              summary: tls.crl_file of b expires within a day
              description: >-
                After it expires, the node rejects every certificate from that CA. Issue a new revocation
                list.
      - eval_time: 10m
        alertname: LoomcacheCertificateNotLoaded
        exp_alerts:
          - exp_labels: {severity: warning, job: loomcache, instance: b}
            exp_annotations:
              summary: b failed to load its new TLS files
              description: >-
                The previous certificates are still in use, but a restart would fail. Check the node's log
                for the cause.

  - interval: 1m
    input_series:
      - {series: 'loomcache_storage_failing{job="loomcache", instance="a"}', values: '0x5'}
      - {series: 'loomcache_storage_failing{job="loomcache", instance="b"}', values: '1x5'}
    alert_rule_test:
      - eval_time: 3m
        alertname: LoomcacheStorageFailing
        exp_alerts:
          - exp_labels: {severity: warning, job: loomcache, instance: b}
            exp_annotations:
              summary: The storage backend of b is full, failing or unresponsive
              description: >-
                Check /health and the node's log for the cause.

  - interval: 1m
    input_series:
      - {series: 'loomcache_source_backlog_age_seconds{instance="a", source="s"}', values: '1x9'}
      - {series: 'loomcache_source_backlog_age_seconds{instance="b", source="s"}', values: '90x9'}
      - {series: 'loomcache_source_backlog_bytes{instance="a", source="s"}', values: '10x9'}
      - {series: 'loomcache_source_backlog_bytes{instance="b", source="s"}', values: '90x9'}
      - {series: 'loomcache_source_backlog_max_bytes{instance="a", source="s"}', values: '100x9'}
      - {series: 'loomcache_source_backlog_max_bytes{instance="b", source="s"}', values: '100x9'}
      - {series: 'loomcache_source_dead_letters_total{instance="a", source="s"}', values: '3x9'}
      - {series: 'loomcache_source_dead_letters_total{instance="b", source="s"}', values: '0+1x9'}
      - {series: 'loomcache_source_breaker_open{instance="a", source="s"}', values: '0x9'}
      - {series: 'loomcache_source_breaker_open{instance="b", source="s"}', values: '1x9'}
      - {series: 'loomcache_source_load_errors_total{instance="a", source="s"}', values: '0+1x9'}
      - {series: 'loomcache_source_load_errors_total{instance="b", source="s"}', values: '0+1x9'}
      - {series: 'loomcache_source_sections_differ{instance="a", source="s"}', values: '0x9'}
      - {series: 'loomcache_source_sections_differ{instance="b", source="s"}', values: '1x9'}
    alert_rule_test:
      - eval_time: 8m
        alertname: LoomcacheSourceBacklogOld
        exp_alerts:
          - exp_labels: {severity: warning, instance: b, source: s}
            exp_annotations:
              summary: Writes to source s have waited for over a minute
              description: >-
                The database lacks acknowledged writes. Look for "store failed" in the node's log.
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
                The dead-letter stream contains the writes and the reasons.
      - eval_time: 8m
        alertname: LoomcacheSourceUnavailable
        exp_alerts:
          - exp_labels: {severity: critical, instance: b, source: s}
            exp_annotations:
              summary: b cannot load keys from source s
              description: >-
                Misses fail or return stale values. Look for "load failed" in the node's log.
      - eval_time: 8m
        alertname: LoomcacheSourceSectionsDiffer
        exp_alerts:
          - exp_labels: {severity: critical, instance: b, source: s}
            exp_annotations:
              summary: b and another node have different sources
              description: >-
                A leader without a key's section neither loads nor stores it. Give all nodes the same sections.
