# Tests of the alerts that take a day to fire. The long interval keeps them fast. Run:
#   promtool test rules deploy/prometheus/rules.daily.test.yml
rule_files:
  - rules.yml
evaluation_interval: 5m

tests:
  # A restart resets the time to 0. A backup through any node counts for its cluster.
  - name: backups
    interval: 5m
    input_series:
      - {series: 'loomcache_backup_last_success_timestamp_seconds{job="old", instance="a"}', values: '60x3 0x327'}
      - {series: 'loomcache_backup_last_success_timestamp_seconds{job="never", instance="a"}', values: '0x330'}
      - {series: 'loomcache_backup_last_success_timestamp_seconds{job="new", instance="a"}', values: '60x330'}
      - {series: 'loomcache_backup_last_success_timestamp_seconds{job="new", instance="b"}', values: '_x300 90000x30'}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 27h
        exp_samples: [{labels: '{alertname="LoomcacheBackupOld", job="old"}', value: 1}]
