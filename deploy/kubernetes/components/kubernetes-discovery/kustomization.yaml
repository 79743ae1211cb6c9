# scripts/generate-chart derives this file from the Helm chart. Do not edit it.
# Selects the kubernetes discovery plugin, and adds its service account and Role.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
- resources.yaml
patches:
- target:
    kind: StatefulSet
    name: loomcache
  patch: |
    - op: replace
      path: /spec/template/spec/automountServiceAccountToken
      value: true
    - op: add
      path: /spec/template/spec/serviceAccountName
      value: loomcache
    - op: add
      path: /spec/template/spec/containers/0/env/-
      value:
        name: LOOMCACHE_DISCOVERY_PLUGIN
        value: kubernetes
