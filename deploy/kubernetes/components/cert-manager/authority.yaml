# Creates a certificate authority (CA) for this cluster only. Anyone that can obtain a certificate
# from this Issuer can join the cluster as a node.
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
  # The key is reused when the CA is renewed, so existing certificates remain valid.
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
  issuerRef: {kind: Issuer, name: loomcache-root}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: loomcache-ca
spec:
  ca: {secretName: loomcache-ca}
