# The nodes discover each other through the _cache._tcp SRV records of the headless Service.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../../base]
patches:
  - target: {kind: StatefulSet, name: loomcache}
    patch: |-
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: {name: LOOMCACHE_DISCOVERY_PLUGIN, value: dns}
