# Use this component instead of components/servicemonitor if the overlay includes components/tls.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components: [../servicemonitor]
patches:
  - target: {kind: ServiceMonitor, name: loomcache}
    patch: |-
      - {op: add, path: /spec/endpoints/0/scheme, value: https}
      - op: add
        path: /spec/endpoints/0/tlsConfig
        value: {serverName: loomcache, ca: {secret: {name: loomcache-tls, key: ca.crt}}}
