# scripts/generate-chart derives this file from the Helm chart. Do not edit it.
apiVersion: v1
kind: Service
metadata:
  name: loomcache-headless
  labels:
    app.kubernetes.io/name: loomcache
    app.kubernetes.io/part-of: loomcache
    loomcache-service: nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: loomcache
  ports:
  - name: cache
    port: 7654
    targetPort: cache
  - name: peer
    port: 17654
    targetPort: peer
  - name: metrics
    port: 9090
    targetPort: metrics
  - name: health
    port: 8080
    targetPort: health
---
apiVersion: v1
kind: Service
metadata:
  name: loomcache
  labels:
    app.kubernetes.io/name: loomcache
    app.kubernetes.io/part-of: loomcache
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: loomcache
  ports:
  - name: cache
    port: 7654
    targetPort: cache
