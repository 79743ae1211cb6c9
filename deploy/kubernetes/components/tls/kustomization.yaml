# TLS for clients, between the nodes, and for health and metrics, by the Secret loomcache-tls with
# tls.crt, tls.key and ca.crt. components/cert-manager makes it; or, with a certificate for the names
# that are listed there:
#   kubectl create secret generic loomcache-tls --from-file=tls.crt --from-file=tls.key --from-file=ca.crt
# When the Secret changes, the nodes read it by themselves: none restarts.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {kind: StatefulSet, name: loomcache}
    patch: |-
      - op: add
        path: /spec/template/spec/volumes/-
        # 0440: for the pod's fsGroup.
        value: {name: tls, secret: {secretName: loomcache-tls, defaultMode: 288}}
      # The whole folder: a file that is mounted by subPath is never renewed.
      - op: add
        path: /spec/template/spec/containers/0/volumeMounts/-
        value: {name: tls, mountPath: /etc/loomcache-tls, readOnly: true}
      - op: add
        path: /spec/template/spec/containers/0/envFrom
        value: [configMapRef: {name: loomcache-tls-settings}]
      # The kubelet does not look at the certificate.
      - {op: add, path: /spec/template/spec/containers/0/startupProbe/httpGet/scheme, value: HTTPS}
      - {op: add, path: /spec/template/spec/containers/0/livenessProbe/httpGet/scheme, value: HTTPS}
      - {op: add, path: /spec/template/spec/containers/0/readinessProbe/httpGet/scheme, value: HTTPS}
resources: [settings.yaml]
