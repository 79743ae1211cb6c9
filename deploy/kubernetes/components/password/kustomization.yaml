# scripts/generate-chart derives this file from the Helm chart. Do not edit it.
# Requires a password from clients and a shared secret from nodes. Create the Secret first:
#   kubectl create secret generic loomcache-password \
#     --from-literal=password="$(openssl rand -hex 24)" --from-literal=cluster="$(openssl rand -hex 24)"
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
        name: LOOMCACHE_SERVER_ALLOW_OPEN
        value: 'false'
    - op: add
      path: /spec/template/spec/containers/0/env/-
      value:
        name: LOOMCACHE_SERVER_REQUIREPASS_FILE
        value: /etc/loomcache-password/password
    - op: add
      path: /spec/template/spec/containers/0/env/-
      value:
        name: LOOMCTL_PASSWORD_FILE
        value: /etc/loomcache-password/password
    - op: add
      path: /spec/template/spec/containers/0/env/-
      value:
        name: LOOMCACHE_CLUSTER_SECRET_FILE
        value: /etc/loomcache-cluster/cluster
    - op: add
      path: /spec/template/spec/containers/0/volumeMounts/-
      value:
        name: password
        mountPath: /etc/loomcache-password
        readOnly: true
    - op: add
      path: /spec/template/spec/containers/0/volumeMounts/-
      value:
        name: cluster-secret
        mountPath: /etc/loomcache-cluster
        readOnly: true
    - op: add
      path: /spec/template/spec/volumes/-
      value:
        name: cluster-secret
        secret:
          secretName: loomcache-password
          items:
          - key: cluster
            path: cluster
          defaultMode: 288
    - op: add
      path: /spec/template/spec/volumes/-
      value:
        name: password
        secret:
          secretName: loomcache-password
          items:
          - key: password
            path: password
          defaultMode: 288
