# Lets cert-manager issue and renew the Secret for components/tls. Its CRDs must be installed.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [authority.yaml, certificate.yaml]
