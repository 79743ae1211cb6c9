# Prometheus alert rules for LoomCache. See docs/guides/monitoring.md. The rules expect one job for
# each cluster, or for each set of single nodes, and identify a node by its instance label.
# rules.test.yml tests them with promtool, and the e2e suite `monitoring` tests them against running
# nodes.
groups:
  - name: loomcache-nodes
    rules:
      - alert: LoomcacheNodeDown
        expr: up{job=~".*loomcache.*"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has been unreachable for one minute"
          description: >-
            Prometheus cannot scrape the metrics port. The node has exited or the network has failed. Check
            the node's log and exit code. Exit code 3 usually means a failed disk write.

      - alert: LoomcacheWritesRefused
        expr: >-
          (loomcache_wal_accepts_writes == 0)
          or (loomcache_writes_refused == 1)
          or (rate(loomcache_oom_total[5m]) > 0)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is rejecting writes"
          description: >-
            The node's disk is full or stalled (-MISCONF), or it is out of memory (-OOM). See
            docs/guides/troubleshooting.md.

      - alert: LoomcacheMemoryNearLimit
        expr: >-
          (loomcache_used_bytes / (loomcache_max_bytes > 0) > 0.9)
          and on (job, instance) (loomcache_info{policy="none"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has used {{ $value | humanizePercentage }} of storage.max_memory"
          description: >-
            With eviction.policy = none, the node rejects writes at the limit. Raise storage.max_memory, or
            select an eviction policy.

      - alert: LoomcacheResidentMemoryHigh
        expr: >-
          (loomcache_rss_bytes > 1.5 * (loomcache_max_bytes > 0)) and (loomcache_rss_bytes > 1e9)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanize1024 }}B of memory, over 1.5 times storage.max_memory"
          description: >-
            Connections, buffers or a snapshot use the extra memory. Check loomcache_memory_account_bytes.
            At server.process_memory_max, the node refuses commands.

      - alert: LoomcacheEvictionStorm
        expr: >-
          sum by (job, instance) (rate(loomcache_evictions_total[5m])) * 60
          > 0.1 * sum by (job, instance) (loomcache_items)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is evicting more than 10% of its keys per minute"
          description: >-
            Keys may be evicted before they are read. Check the hit ratio. Add memory, shorten the expiry
            times, or reduce the write rate.

      - alert: LoomcachePluginSlow
        expr: rate(loomcache_plugin_slow_total[5m]) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.kind }} plugin {{ $labels.plugin }} is slowing down {{ $labels.instance }}"
          description: >-
            More than one call per second runs for longer than plugins.slow, which delays all clients that
            need the same thread or lock. The node's log names the function.

      - alert: LoomcacheConnectionsNearLimit
        expr: loomcache_connections / loomcache_max_connections > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is using {{ $value | humanizePercentage }} of server.max_clients"
          description: >-
            The node rejects new clients at the limit. Inspect the connections with CLIENT LIST.

  - name: loomcache-disk
    rules:
      - alert: LoomcacheDiskFull
        expr: loomcache_disk_full == 1
        labels: {severity: critical}
        annotations:
          summary: "The data disk of {{ $labels.instance }} is full"
          description: >-
            The node cannot store writes or lead a Raft group. Free some space in persistence.dir. The node
            recovers without a restart.

      - alert: LoomcacheDiskStalled
        expr: loomcache_disk_stalled == 1
        labels: {severity: critical}
        annotations:
          summary: "The data disk of {{ $labels.instance }} does not respond"
          description: >-
            The node cannot store writes or lead a Raft group. Check the device and the kernel's log. The
            node recovers without a restart.

      - alert: LoomcacheLogFailing
        expr: loomcache_log_failing == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write its server log"
          description: >-
            Log lines are being lost. Check the disk of log.file, or the reader of standard error.

      - alert: LoomcacheAuditFailing
        expr: loomcache_audit_failing == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write its audit log"
          description: >-
            Audit events are delayed or lost. Check the disk of audit.dir.

      - alert: LoomcacheStorageFailing
        expr: loomcache_storage_failing == 1
        labels: {severity: warning}
        annotations:
          summary: "The storage backend of {{ $labels.instance }} is full, failing or unresponsive"
          description: >-
            Check /health and the node's log for the cause.

      - alert: LoomcacheFsyncSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le) (rate(loomcache_wal_fsync_seconds_bucket[5m])))
          > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The p99 fsync latency of {{ $labels.instance }} is above 100 ms"
          description: >-
            With persistence.sync = always, every write waits for fsync. Check for a busy or failing disk,
            or a network volume at its I/O quota.

      - alert: LoomcacheSnapshotOld
        expr: >-
          (loomcache_snapshot_age_seconds > 86400) and (increase(loomcache_wal_bytes_total[1d]) > 0)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The last snapshot of {{ $labels.instance }} is {{ $value | humanizeDuration }} old"
          description: >-
            Recovery must replay all writes since that snapshot. Run BGSAVE to take a snapshot, and check
            snapshot.entries.

      # A node forgets the time at a restart, so the rule looks back. It is silent if no backup was ever made.
      - alert: LoomcacheBackupOld
        expr: >-
          time() - (max by (job) (max_over_time(loomcache_backup_last_success_timestamp_seconds[7d])) > 0)
          > 26 * 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The last complete backup of {{ $labels.job }} is {{ $value | humanizeDuration }} old"
          description: >-
            A daily loomctl backup has failed or has not run. Check the exit code and the output of the
            scheduled job.

      - alert: LoomcacheSnapshotFailing
        expr: increase(loomcache_snapshot_failures_total[30m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A snapshot failed on {{ $labels.instance }}"
          description: >-
            The write-ahead log grows until a snapshot succeeds. Check the node's log. The usual cause is a
            full disk.

  - name: loomcache-cluster
    rules:
      - alert: LoomcacheLeaderMissing
        expr: sum by (job, group) (loomcache_raft_leader) == 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "Raft group {{ $labels.group }} of {{ $labels.job }} has no leader"
          description: >-
            The group's keys cannot be written, and can be read only after READONLY. An election normally
            takes less than a second, so a majority of the group is probably down or unreachable.

      - alert: LoomcacheTwoLeaders
        expr: sum by (job, group) (loomcache_raft_leader) > 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} nodes claim to lead Raft group {{ $labels.group }} of {{ $labels.job }}"
          description: >-
            Only one leader can commit writes. The other is cut off from the majority and has not stepped
            down yet. Check the network between the nodes.

      - alert: LoomcacheQuorumLost
        expr: max by (job) (loomcache_cluster_quorum) == 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has lost its quorum"
          description: >-
            No node sees a leader for every Raft group, so some or all keys cannot be written. No data has
            been lost. Restart the missing nodes, or see docs/guides/disaster-recovery.md.

      - alert: LoomcacheNodeWithoutQuorum
        expr: (loomcache_cluster_quorum == 0) unless on (job) (max by (job) (loomcache_cluster_quorum) == 0)
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach the leader of a Raft group"
          description: >-
            This node is cut off from the majority, and its clients get errors. Other nodes are still
            serving clients.

      - alert: LoomcacheReplicationLag
        expr: loomcache_raft_replication_lag > 10000
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.peer }} is {{ $value | humanize }} log entries behind {{ $labels.instance }}"
          description: >-
            The peer has a slow disk or network, or is catching up after a restart. If the leader has
            already discarded the missing entries, it sends a snapshot.

      - alert: LoomcacheBreakerOpen
        expr: loomcache_circuit_breaker_state == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The circuit breaker from {{ $labels.instance }} to {{ $labels.peer }} is open"
          description: >-
            The node does not forward requests to this peer, and retries it automatically. Check that the
            peer is running and reachable.

      - alert: LoomcachePeerSuspected
        expr: loomcache_peer_phi > 8
        for: 30s
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} suspects that {{ $labels.peer }} is down"
          description: >-
            The peer's heartbeats are unusually late. The failure detector's phi value is above 8.

      - alert: LoomcacheReplicasDiffer
        expr: loomcache_check_divergent_groups > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} Raft groups that are {{ $labels.state }}"
          description: >-
            The node's data differs from the other replicas and has not been repaired. In a disputed group
            no majority agrees, so an operator must choose the correct replica. Run loomctl cluster check.

      - alert: LoomcacheReplicaDiffered
        expr: increase(loomcache_check_divergences_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The data of {{ $labels.instance }} diverged from other replicas within the last hour"
          description: >-
            The replica may have been repaired automatically, but the cause remains: faulty memory or a bug.
            Run loomctl cluster check for details.

      - alert: LoomcacheLeadersUnstable
        expr: >-
          sum by (job) (increase(loomcache_raft_elections_total[15m]))
          > 10 * (1 + count by (job) (count by (job, group) (loomcache_raft_leader)))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} elections in {{ $labels.job }} within 15 minutes"
          description: >-
            There were more than ten elections per Raft group, which means that heartbeats arrive late.
            Check for an overloaded machine, a slow disk, or a cluster.election_timeout that is too short
            for the network.

  - name: loomcache-tls
    rules:
      - alert: LoomcacheCertificateExpiresInAMonth
        expr: 7 * 86400 < loomcache_tls_expiry_timestamp_seconds{file!="crl_file"} - time() <= 30 * 86400
        # By default cert-manager renews a 90-day certificate with 30 days left. Allow time for
        # that.
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "tls.{{ $labels.file }} of {{ $labels.instance }} expires within 30 days"
          description: >-
            Replace the file. The node reloads it automatically.

      - alert: LoomcacheCertificateExpiresInAWeek
        expr: loomcache_tls_expiry_timestamp_seconds{file!="crl_file"} - time() <= 7 * 86400
        labels: {severity: critical}
        annotations:
          summary: "tls.{{ $labels.file }} of {{ $labels.instance }} expires within 7 days"
          description: >-
            After it expires, clients and nodes cannot connect. Replace the file. The node reloads it
            automatically.

      - alert: LoomcacheRevocationListExpires
        expr: loomcache_tls_expiry_timestamp_seconds{file="crl_file"} - time() <= 86400
        labels: {severity: critical}
        annotations:
          summary: "tls.crl_file of {{ $labels.instance }} expires within a day"
          description: >-
            After it expires, the node rejects every certificate from that CA. Issue a new revocation list.

      - alert: LoomcacheCertificateNotLoaded
        expr: loomcache_tls_files_refused == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} failed to load its new TLS files"
          description: >-
            The previous certificates are still in use, but a restart would fail. Check the node's log for
            the cause.

      - alert: LoomcacheSourceBacklogOld
        expr: loomcache_source_backlog_age_seconds > 60
        labels: {severity: warning}
        annotations:
          summary: "Writes to source {{ $labels.source }} have waited for over a minute"
          description: >-
            The database lacks acknowledged writes. Look for "store failed" in the node's log.

      - alert: LoomcacheSourceBacklogNearlyFull
        expr: loomcache_source_backlog_bytes > 0.8 * loomcache_source_backlog_max_bytes
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The backlog of source {{ $labels.source }} is over 80% full"
          description: >-
            A full backlog refuses writes. Check the database, or raise backlog_max.

      - alert: LoomcacheSourceRejectsWrites
        expr: increase(loomcache_source_dead_letters_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Source {{ $labels.source }} has rejected writes"
          description: >-
            The dead-letter stream contains the writes and the reasons.

      - alert: LoomcacheSourceUnavailable
        expr: loomcache_source_breaker_open == 1 and increase(loomcache_source_load_errors_total[5m]) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot load keys from source {{ $labels.source }}"
          description: >-
            Misses fail or return stale values. Look for "load failed" in the node's log.

      - alert: LoomcacheSourceSectionsDiffer
        expr: loomcache_source_sections_differ == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} and another node have different sources"
          description: >-
            A leader without a key's section neither loads nor stores it. Give all nodes the same sections.
