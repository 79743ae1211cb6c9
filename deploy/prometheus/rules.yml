# Prometheus alert rules for LoomCache. See docs/guides/monitoring.md. The rules expect one job for
# each cluster, or for each set of single nodes, and identify a node by its instance label.
# rules.test.yml tests them with promtool, and the e2e suite `monitoring` tests them against running
# nodes.
groups:
  # These two rules cover every health check. The others need a history, or several nodes.
  - name: loomcache-doctor
    rules:
      - alert: LoomcacheProblem
        expr: loomcache_doctor_findings{level="bad"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.check }}"
          description: >-
            Run loomctl doctor for the details and the remedy. docs/guides/monitoring.md lists the checks.

      - alert: LoomcacheWarning
        expr: loomcache_doctor_findings{level="warn"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.check }}"
          description: >-
            Run loomctl doctor for the details and the remedy. docs/guides/monitoring.md lists the checks.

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

  - name: loomcache-cluster
    rules:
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

  - name: loomcache-sources
    rules:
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
            Run loomctl source list, and retry or discard the dead letters.
