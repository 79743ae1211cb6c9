# This Prometheus configuration scrapes the three nodes of compose.yaml and loads the alert rules.
# For other nodes, change the targets. A node serves metrics on exporter.prometheus.port (9090). The
# alerts and the dashboard (grafana/loomcache.json) expect one job for each cluster, or for each set
# of single nodes, and identify a node by its instance label.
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
