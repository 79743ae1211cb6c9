# docs/guides/tls.md explains these settings. After a change, run:
#   kubectl rollout restart statefulset/loomcache
apiVersion: v1
kind: ConfigMap
metadata:
  name: loomcache-tls-settings
data:
  LOOMCACHE_TLS_CLIENTS: "on"
  LOOMCACHE_TLS_PEERS: "on"
  LOOMCACHE_TLS_HTTP: "on"
  LOOMCACHE_TLS_CERT_FILE: /etc/loomcache-tls/tls.crt
  LOOMCACHE_TLS_KEY_FILE: /etc/loomcache-tls/tls.key
  LOOMCACHE_TLS_CA_FILE: /etc/loomcache-tls/ca.crt
  # Any pod of the StatefulSet may join, provided that the certificate contains its name.
  LOOMCACHE_TLS_PEER_NAMES: loomcache-*.loomcache-headless
  # loomctl inside the container reads this variable.
  LOOMCTL_CACERT: /etc/loomcache-tls/ca.crt
