# scripts/generate-chart derives this file from the Helm chart. Do not edit it.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: loomcache
  labels:
    app.kubernetes.io/name: loomcache
    app.kubernetes.io/part-of: loomcache
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: loomcache
  policyTypes:
  - Ingress
  ingress:
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/name: loomcache
    ports:
    - port: cache
    - port: peer
  - ports:
    - port: cache
    from:
    - podSelector:
        matchLabels:
          loomcache-client: 'true'
  - ports:
    - port: metrics
    - port: health
