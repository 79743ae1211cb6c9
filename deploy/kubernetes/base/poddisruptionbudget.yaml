# scripts/generate-chart derives this file from the Helm chart. Do not edit it.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: loomcache
  labels:
    app.kubernetes.io/name: loomcache
    app.kubernetes.io/part-of: loomcache
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: loomcache
