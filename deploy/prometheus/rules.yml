# rules.yml - alerts on LoomCache nodes for Prometheus. Each says what is wrong, what it costs, and what to
# look at first. One job is one cluster, or one set of single nodes; `instance` is a node.
# Tested by rules.test.yml (promtool test rules), and against running nodes by
# the suite monitoring of tests/e2e/run.
groups:
  - name: loomcache-nodes
    rules:
      - alert: LoomcacheNodeDown
        expr: up{job=~".*loomcache.*"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has not answered for a minute"
          description: >-
            The metrics port does not answer: the node has ended, or the network is cut. Its log and exit
            code say why; exit code 3 is most often a disk that refused a write.

      - alert: LoomcacheWritesRefused
        expr: >-
          (loomcache_wal_accepts_writes == 0)
          or (loomcache_writes_refused == 1)
          or (rate(loomcache_oom_total[5m]) > 0)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses writes"
          description: >-
            No room on the disk (-MISCONF), or none in memory (-OOM). See "Disk full" and "Troubleshooting"
            in docs/operations.md.

      - alert: LoomcacheMemoryNearLimit
        expr: >-
          (loomcache_used_bytes / (loomcache_max_bytes > 0) > 0.9)
          and on (job, instance) (loomcache_info{policy="none"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has used {{ $value | humanizePercentage }} of storage.max_memory"
          description: >-
            With eviction.policy = none writes are refused at the limit. Raise storage.max_memory, or choose
            a policy. (With a policy a full cache is its usual state, and no alarm.)

      - alert: LoomcacheResidentMemoryHigh
        expr: >-
          (loomcache_rss_bytes > 1.5 * (loomcache_max_bytes > 0)) and (loomcache_rss_bytes > 1e9)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} takes {{ $value | humanize1024 }}B, half as much again as its limit"
          description: >-
            Connections, their buffers or a snapshot take the rest: see loomcache_memory_bytes by purpose.
            A container with a limit near this is about to be killed.

      - alert: LoomcacheEvictionStorm
        expr: >-
          sum by (job, instance) (rate(loomcache_evictions_total[5m])) * 60
          > 0.1 * sum by (job, instance) (loomcache_items)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} evicts more than a tenth of its keys every minute"
          description: >-
            What is written leaves before it is read. More memory, shorter expiry, or fewer writers; compare
            the hit ratio.

      - alert: LoomcachePluginSlow
        expr: rate(loomcache_plugin_slow_total[5m]) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.kind }} plugin {{ $labels.plugin }} holds up {{ $labels.instance }}"
          description: >-
            More than once a second a call of it computes for longer than plugins.slow, and all who need its
            thread or its lock wait. The log names the function.

      - alert: LoomcacheConnectionsNearLimit
        expr: loomcache_connections / loomcache_max_connections > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value | humanizePercentage }} of server.max_clients are connected"
          description: Beyond the limit clients are turned away. CLIENT LIST says who they are.

  - name: loomcache-disk
    rules:
      - alert: LoomcacheStorageFailing
        expr: loomcache_storage_failing == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The storage backend of {{ $labels.instance }} is full, fails or hangs"
          description: Its /health and its log say which.

      - alert: LoomcacheFsyncSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le) (rate(loomcache_wal_fsync_seconds_bucket[5m])))
          > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: one fsync in a hundred takes more than 100 ms"
          description: >-
            Every write waits for it (persistence.sync = always). A disk that others use too, one that is
            dying, or a network volume at its quota.

      - alert: LoomcacheSnapshotOld
        expr: >-
          (loomcache_snapshot_age_seconds > 86400) and (increase(loomcache_wal_bytes_total[1d]) > 0)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the last snapshot is {{ $value | humanizeDuration }} old"
          description: >-
            There have been writes since, and a start must apply all of them. BGSAVE takes a snapshot;
            snapshot.entries says when one is due.

      - alert: LoomcacheSnapshotFailing
        expr: increase(loomcache_snapshot_failures_total[30m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} could not finish a snapshot"
          description: The log grows until one succeeds. The node's log has the reason; usually it is space.

  - name: loomcache-cluster
    rules:
      - alert: LoomcacheLeaderMissing
        expr: sum by (job, group) (loomcache_raft_leader) == 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "group {{ $labels.group }} of {{ $labels.job }} has no leader"
          description: >-
            Its keys cannot be written, nor read without READONLY. An election takes under a second: after
            that a majority of its members is down or cut off.

      - alert: LoomcacheTwoLeaders
        expr: sum by (job, group) (loomcache_raft_leader) > 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} nodes say that they lead group {{ $labels.group }} of {{ $labels.job }}"
          description: >-
            Only one can commit; the other is cut off from the majority and has not noticed. If it lasts,
            look at the network between the nodes.

      - alert: LoomcacheQuorumLost
        expr: max by (job) (loomcache_cluster_quorum) == 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "no node of {{ $labels.job }} sees a leader for every group"
          description: >-
            A majority is down or cut off: some or all keys cannot be written. Nothing is lost: bring nodes
            back, or replace one that will not come (docs/operations.md).

      - alert: LoomcacheNodeWithoutQuorum
        expr: (loomcache_cluster_quorum == 0) unless on (job) (max by (job) (loomcache_cluster_quorum) == 0)
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} sees no leader for some group, others do"
          description: This node is cut off; its clients get errors, those of other nodes are served.

      - alert: LoomcacheReplicationLag
        expr: loomcache_raft_replication_lag > 10000
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.peer }} is {{ $value | humanize }} log entries behind {{ $labels.instance }}"
          description: >-
            A slow disk or network at that peer, or one that is catching up after a start. Beyond what the
            log keeps it gets a snapshot.

      - alert: LoomcacheBreakerOpen
        expr: loomcache_circuit_breaker_state == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has given up on {{ $labels.peer }} for now"
          description: Requests are not forwarded there; it is tried again by itself. Is that node up?

      - alert: LoomcachePeerSuspected
        expr: loomcache_peer_phi > 8
        for: 30s
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} suspects that {{ $labels.peer }} is down"
          description: Its heartbeats are late beyond what their past makes likely (phi over 8).

      - alert: LoomcacheReplicasDiffer
        expr: loomcache_check_divergent_groups > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} groups that are {{ $labels.state }}"
          description: >-
            Its data differ from other members', and it has not been reinstalled. Where a group is disputed no
            majority agrees, and an operator must choose a copy. See loomctl cluster check.

      - alert: LoomcacheReplicaDiffered
        expr: increase(loomcache_check_divergences_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} found its data to differ from other members' within the last hour"
          description: >-
            Even if it has healed itself, the cause is still there: bad memory, or a defect. The evidence is in
            loomctl cluster check.

      - alert: LoomcacheLeadersUnstable
        expr: >-
          sum by (job) (increase(loomcache_raft_elections_total[15m]))
          > 10 * (1 + count by (job) (count by (job, group) (loomcache_raft_leader)))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} elections in {{ $labels.job }} within 15 minutes"
          description: >-
            More than ten for each group: heartbeats come late. A loaded machine, a slow disk, or a
            cluster.election_timeout that is too short for the network.

  - name: loomcache-tls
    rules:
      - alert: LoomcacheCertificateExpiresInAMonth
        expr: 7 * 86400 < loomcache_tls_expiry_timestamp_seconds{file!="crl_file"} - time() <= 30 * 86400
        # cert-manager renews a certificate of 90 days when 30 are left: that takes a moment.
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "tls.{{ $labels.file }} of {{ $labels.instance }} expires within 30 days"
          description: Replace the file; the node reads it by itself.

      - alert: LoomcacheCertificateExpiresInAWeek
        expr: loomcache_tls_expiry_timestamp_seconds{file!="crl_file"} - time() <= 7 * 86400
        labels: {severity: critical}
        annotations:
          summary: "tls.{{ $labels.file }} of {{ $labels.instance }} expires within 7 days"
          description: After that no client and no node can connect. Replace the file; the node reads it by itself.

      - alert: LoomcacheRevocationListExpires
        expr: loomcache_tls_expiry_timestamp_seconds{file="crl_file"} - time() <= 86400
        labels: {severity: critical}
        annotations:
          summary: "tls.crl_file of {{ $labels.instance }} expires within a day"
          description: After that every certificate of that authority is refused. Have it issue a new list.

      - alert: LoomcacheCertificateNotLoaded
        expr: loomcache_tls_files_refused == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use its new TLS files"
          description: The former ones stay in charge, but a restart would fail. Its log says what is wrong.
