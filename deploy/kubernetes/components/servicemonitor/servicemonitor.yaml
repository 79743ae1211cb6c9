# This creates the job loomcache-headless with one instance per pod, as deploy/prometheus/rules.yml
# and the dashboard expect.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: loomcache
spec:
  selector:
    matchLabels:
      loomcache-service: nodes
  endpoints:
    - port: metrics
      interval: 15s
