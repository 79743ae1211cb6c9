# scripts/generate-chart derives this file from the Helm chart. Do not edit it.
# Lets cert-manager issue and renew the Secret for components/tls, from a CA for this cluster only.
# Add pod names to the certificate before you scale beyond seven pods.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
- resources.yaml
