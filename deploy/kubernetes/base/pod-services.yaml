# These Services let other pods resolve the bare name of a pod, as in the scrape target
# loomcache-1:9090. Add one for each further pod. They are headless, so they add no variables to pods.
apiVersion: v1
kind: Service
metadata:
  name: loomcache-0
  labels: {app.kubernetes.io/name: loomcache, app.kubernetes.io/part-of: loomcache}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: loomcache-0}
  ports: [{name: metrics, port: 9090, targetPort: metrics}]
---
apiVersion: v1
kind: Service
metadata:
  name: loomcache-1
  labels: {app.kubernetes.io/name: loomcache, app.kubernetes.io/part-of: loomcache}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: loomcache-1}
  ports: [{name: metrics, port: 9090, targetPort: metrics}]
---
apiVersion: v1
kind: Service
metadata:
  name: loomcache-2
  labels: {app.kubernetes.io/name: loomcache, app.kubernetes.io/part-of: loomcache}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: loomcache-2}
  ports: [{name: metrics, port: 9090, targetPort: metrics}]
