# This Service gives each pod a DNS name, such as loomcache-0.loomcache-headless. It includes pods
# that are not ready, because the cluster could not form otherwise. The port named `cache` produces
# the _cache._tcp SRV records for DNS discovery.
apiVersion: v1
kind: Service
metadata:
  name: loomcache-headless
  labels:
    loomcache-service: nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: loomcache
  ports:
    - {name: cache, port: 7654, targetPort: cache}
    - {name: peer, port: 17654, targetPort: peer}
    - {name: metrics, port: 9090, targetPort: metrics}
    - {name: health, port: 8080, targetPort: health}
---
# Clients use this Service, which selects any ready pod. A node forwards commands to the leader.
apiVersion: v1
kind: Service
metadata:
  name: loomcache
spec:
  selector:
    app.kubernetes.io/name: loomcache
  ports:
    - {name: cache, port: 7654, targetPort: cache}
