# Enables TLS on the client, peer, health and metrics ports. It requires the Secret loomcache-tls
# with tls.crt, tls.key and ca.crt. components/cert-manager creates that Secret. To create it
# yourself, use a certificate for the names that are listed in that component:
#   kubectl create secret generic loomcache-tls --from-file=tls.crt --from-file=tls.key --from-file=ca.crt
# When the Secret changes, the nodes reload it without a restart.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {kind: StatefulSet, name: loomcache}
    patch: |-
      - op: add
        path: /spec/template/spec/volumes/-
        # 288 is mode 0440, which lets the pod's fsGroup read the files.
        value: {name: tls, secret: {secretName: loomcache-tls, defaultMode: 288}}
      # The whole directory is mounted, because Kubernetes never updates a subPath mount.
      - op: add
        path: /spec/template/spec/containers/0/volumeMounts/-
        value: {name: tls, mountPath: /etc/loomcache-tls, readOnly: true}
      - op: add
        path: /spec/template/spec/containers/0/envFrom
        value: [configMapRef: {name: loomcache-tls-settings}]
      # The kubelet does not verify the certificate.
      - {op: add, path: /spec/template/spec/containers/0/startupProbe/httpGet/scheme, value: HTTPS}
      - {op: add, path: /spec/template/spec/containers/0/livenessProbe/httpGet/scheme, value: HTTPS}
      - {op: add, path: /spec/template/spec/containers/0/readinessProbe/httpGet/scheme, value: HTTPS}
resources: [settings.yaml]
