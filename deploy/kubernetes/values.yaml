# scripts/generate-chart renders the Helm chart with these values to produce base/ and components/.
# The values under `after` describe the components that must be applied first.
base:
  clusterDomain: ""
  auth: {enabled: false}
  cluster: {discovery: dns, secret: {enabled: false}}
  networkPolicy: {allowExternal: false}
  resources:
    requests: {cpu: "1", memory: 2Gi}
    limits: {memory: 2Gi}
  persistence: {size: 25Gi}
  extraEnvVars:
    # The env plugin reads this list. A later node contacts any of the initial nodes.
    - name: LOOMCACHE_NODES
      value: >-
        loomcache-0=loomcache-0.loomcache-headless:7654,
        loomcache-1=loomcache-1.loomcache-headless:7654,
        loomcache-2=loomcache-2.loomcache-headless:7654

components:
  kubernetes-discovery:
    description: |
      Selects the kubernetes discovery plugin, and adds its service account and Role.
    selectsDiscovery: true
    values:
      cluster: {discovery: kubernetes}
  password:
    description: |
      Requires a password from clients and a shared secret from nodes. Create the Secret first:
        kubectl create secret generic loomcache-password \
          --from-literal=password="$(openssl rand -hex 24)" --from-literal=cluster="$(openssl rand -hex 24)"
    values:
      auth: {enabled: true, existingSecret: loomcache-password}
      cluster: {secret: {enabled: true, existingSecret: loomcache-password}}
  tls:
    description: |
      Enables TLS on every port. It requires the Secret loomcache-tls, which components/cert-manager
      creates. To create it yourself, use a certificate for the names that are listed in that component:
        kubectl create secret generic loomcache-tls --from-file=tls.crt --from-file=tls.key --from-file=ca.crt
      When the Secret changes, the nodes reload it without a restart.
    values: &tls
      tls: {enabled: true, existingSecret: loomcache-tls}
  cert-manager:
    description: |
      Lets cert-manager issue and renew the Secret for components/tls, from a CA for this cluster only.
      Add pod names to the certificate before you scale beyond seven pods.
    after: *tls
    values:
      tls: {existingSecret: "", certManager: {enabled: true}}
  servicemonitor:
    description: |
      Adds a ServiceMonitor. The Prometheus operator's CRDs must be installed.
    values: &monitor
      metrics: {serviceMonitor: {enabled: true}}
  servicemonitor-tls:
    description: |
      Use this component instead of components/servicemonitor if the overlay includes components/tls.
    after: *tls
    values: *monitor
