# scripts/generate-chart derives this file from the Helm chart. Do not edit it.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: loomcache
  labels:
    app.kubernetes.io/name: loomcache
    app.kubernetes.io/part-of: loomcache
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: loomcache
      loomcache-service: nodes
  endpoints:
  - port: metrics
    interval: 15s
    relabelings:
    - action: replace
      targetLabel: job
      sourceLabels:
      - namespace
      replacement: loomcache/${1}/loomcache
    - action: replace
      targetLabel: instance
      sourceLabels:
      - pod
    scheme: https
    tlsConfig:
      serverName: loomcache
      ca:
        secret:
          name: loomcache-tls
          key: ca.crt
