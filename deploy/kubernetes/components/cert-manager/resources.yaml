# scripts/generate-chart derives this file from the Helm chart. Do not edit it.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: loomcache-ca
  labels:
    app.kubernetes.io/name: loomcache
    app.kubernetes.io/part-of: loomcache
spec:
  isCA: true
  commonName: loomcache-ca
  secretName: loomcache-ca
  duration: 87600h
  privateKey:
    algorithm: ECDSA
    size: 256
    rotationPolicy: Never
  issuerRef:
    kind: Issuer
    name: loomcache-root
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: loomcache-tls
  labels:
    app.kubernetes.io/name: loomcache
    app.kubernetes.io/part-of: loomcache
spec:
  secretName: loomcache-tls
  commonName: loomcache
  duration: 2160h
  renewBefore: 840h
  privateKey:
    algorithm: ECDSA
    size: 256
    rotationPolicy: Always
  usages:
  - digital signature
  - server auth
  - client auth
  issuerRef:
    kind: Issuer
    name: loomcache-ca
  ipAddresses:
  - 127.0.0.1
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
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: loomcache-root
  labels:
    app.kubernetes.io/name: loomcache
    app.kubernetes.io/part-of: loomcache
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: loomcache-ca
  labels:
    app.kubernetes.io/name: loomcache
    app.kubernetes.io/part-of: loomcache
spec:
  ca:
    secretName: loomcache-ca
