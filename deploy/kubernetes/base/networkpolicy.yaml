# Only LoomCache pods may connect to the peer port. The client port also admits pods in this
# namespace with the label loomcache-client: "true". The metrics and health ports are unrestricted.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: loomcache
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: loomcache
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: loomcache
      ports:
        - {port: cache}
        - {port: peer}
    - from:
        - podSelector:
            matchLabels:
              loomcache-client: "true"
      ports:
        - {port: cache}
    - ports:
        - {port: metrics}
        - {port: health}
