# scripts/generate-chart derives this file from the Helm chart. Do not edit it.
# Use this component instead of components/servicemonitor if the overlay includes components/tls.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
- resources.yaml
