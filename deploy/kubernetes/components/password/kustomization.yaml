# Clients send a password, and nodes a secret of their own. Make both first; they are in no file:
#   kubectl create secret generic loomcache-password \
#     --from-literal=password="$(openssl rand -hex 24)" --from-literal=cluster="$(openssl rand -hex 24)"
# then, in the overlay's kustomization.yaml:  components: [../../components/password]
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {kind: StatefulSet, name: loomcache}
    patch: |-
      - op: add
        path: /spec/template/spec/volumes/-
        # 0440: for the pod's fsGroup.
        value: {name: password, secret: {secretName: loomcache-password, defaultMode: 288}}
      - op: add
        path: /spec/template/spec/containers/0/volumeMounts/-
        value: {name: password, mountPath: /etc/loomcache-password, readOnly: true}
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: {name: LOOMCACHE_SERVER_ALLOW_OPEN, value: "false"}
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: {name: LOOMCACHE_SERVER_REQUIREPASS_FILE, value: /etc/loomcache-password/password}
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: {name: LOOMCACHE_CLUSTER_SECRET_FILE, value: /etc/loomcache-password/cluster}
      # For loomctl in the container.
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: {name: LOOMCTL_PASSWORD_FILE, value: /etc/loomcache-password/password}
