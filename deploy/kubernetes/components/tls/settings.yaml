# See docs/guides/tls.md. After a change, run `kubectl rollout restart statefulset/loomcache`.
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
  # Every pod of the StatefulSet may join, if the certificate has its name.
  LOOMCACHE_TLS_PEER_NAMES: loomcache-*.loomcache-headless
  # For loomctl in the container.
  LOOMCTL_CACERT: /etc/loomcache-tls/ca.crt
