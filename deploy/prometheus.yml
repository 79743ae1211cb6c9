# prometheus.yml - scrapes the three nodes of compose.yaml, and evaluates the alerts beside it.
# For other nodes change the targets: a node shows its metrics on [exporter.prometheus] port, 9090.
# The alerts and the dashboard (grafana/loomcache.json) look at the labels job and instance: one job
# is one cluster, or one set of single nodes.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - prometheus/rules.yml

scrape_configs:
  - job_name: loomcache
    static_configs:
      - targets:
          - loomcache-node1:9090
          - loomcache-node2:9090
          - loomcache-node3:9090
