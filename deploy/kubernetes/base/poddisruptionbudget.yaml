# kubectl drain evicts one pod at a time, so that the other two keep a quorum.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: loomcache
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: loomcache
