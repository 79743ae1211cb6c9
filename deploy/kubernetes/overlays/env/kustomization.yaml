# The nodes read their peers from LOOMCACHE_NODES, which base/statefulset.yaml defines.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../../base]
patches:
  - target: {kind: StatefulSet, name: loomcache}
    patch: |-
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: {name: LOOMCACHE_DISCOVERY_PLUGIN, value: env}
