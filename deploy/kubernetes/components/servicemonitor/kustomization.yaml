# scripts/generate-chart derives this file from the Helm chart. Do not edit it.
# Adds a ServiceMonitor. The Prometheus operator's CRDs must be installed.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
- resources.yaml
