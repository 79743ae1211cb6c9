# An authority of the cache's own: who may have a certificate from this Issuer can become a node.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: loomcache-root
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: loomcache-ca
spec:
  isCA: true
  commonName: loomcache-ca
  secretName: loomcache-ca
  duration: 87600h
  # With the same key, what it has signed stays good when it is renewed.
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
  issuerRef: {kind: Issuer, name: loomcache-root}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: loomcache-ca
spec:
  ca: {secretName: loomcache-ca}
