# All pods share one certificate, because a StatefulSet mounts the same Secret in every pod.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: loomcache-tls
spec:
  secretName: loomcache-tls
  commonName: loomcache
  duration: 2160h
  # The certificate is renewed 35 days before it expires, which is before the nodes start to warn.
  renewBefore: 840h
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  usages: [digital signature, server auth, client auth]
  issuerRef: {kind: Issuer, name: loomcache-ca}
  ipAddresses: [127.0.0.1]
  # Add loomcache.NAMESPACE.svc for clients in other namespaces. Add more pod names before you scale
  # beyond seven pods. *.loomcache-headless does not work, because a wildcard must be followed by at
  # least two labels.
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
