# One certificate for all pods, as a StatefulSet gives them all the same Secret.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: loomcache-tls
spec:
  secretName: loomcache-tls
  commonName: loomcache
  duration: 2160h
  # 35 days: before the nodes warn.
  renewBefore: 840h
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  usages: [digital signature, server auth, client auth]
  issuerRef: {kind: Issuer, name: loomcache-ca}
  ipAddresses: [127.0.0.1]
  # Add loomcache.NAMESPACE.svc for clients of other namespaces, and more pods before there are more:
  # a wildcard needs two labels behind it.
  dnsNames:
    - localhost
    - loomcache
    - loomcache-0.loomcache-headless
    - loomcache-1.loomcache-headless
    - loomcache-2.loomcache-headless
    - loomcache-3.loomcache-headless
    - loomcache-4.loomcache-headless
    - loomcache-5.loomcache-headless
    - loomcache-6.loomcache-headless
