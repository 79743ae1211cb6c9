# scripts/generate-chart derives this file from the Helm chart. Do not edit it.
# Enables TLS on every port. It requires the Secret loomcache-tls, which components/cert-manager
# creates. To create it yourself, use a certificate for the names that are listed in that component:
#   kubectl create secret generic loomcache-tls --from-file=tls.crt --from-file=tls.key --from-file=ca.crt
# When the Secret changes, the nodes reload it without a restart.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
- target:
    kind: StatefulSet
    name: loomcache
  patch: |
    - op: add
      path: /spec/template/spec/containers/0/env/-
      value:
        name: LOOMCACHE_TLS_CLIENTS
        value: 'on'
    - op: add
      path: /spec/template/spec/containers/0/env/-
      value:
        name: LOOMCACHE_TLS_HTTP
        value: 'on'
    - op: add
      path: /spec/template/spec/containers/0/env/-
      value:
        name: LOOMCACHE_TLS_CERT_FILE
        value: /etc/loomcache-tls/tls.crt
    - op: add
      path: /spec/template/spec/containers/0/env/-
      value:
        name: LOOMCACHE_TLS_KEY_FILE
        value: /etc/loomcache-tls/tls.key
    - op: add
      path: /spec/template/spec/containers/0/env/-
      value:
        name: LOOMCACHE_TLS_CA_FILE
        value: /etc/loomcache-tls/ca.crt
    - op: add
      path: /spec/template/spec/containers/0/env/-
      value:
        name: LOOMCACHE_TLS_PEERS
        value: 'on'
    - op: add
      path: /spec/template/spec/containers/0/env/-
      value:
        name: LOOMCACHE_TLS_PEER_NAMES
        value: loomcache-*.loomcache-headless
    - op: add
      path: /spec/template/spec/containers/0/env/-
      value:
        name: LOOMCTL_CACERT
        value: /etc/loomcache-tls/ca.crt
    - op: add
      path: /spec/template/spec/containers/0/env/-
      value:
        name: LOOMCTL_SNI
        value: loomcache
    - op: replace
      path: /spec/template/spec/containers/0/livenessProbe/httpGet/scheme
      value: HTTPS
    - op: replace
      path: /spec/template/spec/containers/0/readinessProbe/httpGet/scheme
      value: HTTPS
    - op: replace
      path: /spec/template/spec/containers/0/startupProbe/httpGet/scheme
      value: HTTPS
    - op: add
      path: /spec/template/spec/containers/0/volumeMounts/-
      value:
        name: tls
        mountPath: /etc/loomcache-tls
        readOnly: true
    - op: add
      path: /spec/template/spec/volumes/-
      value:
        name: tls
        secret:
          secretName: loomcache-tls
          defaultMode: 288
