# The Secret of components/tls, issued and renewed by cert-manager; needs its CRDs.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [authority.yaml, certificate.yaml]
