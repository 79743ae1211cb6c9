# Adds a ServiceMonitor. The Prometheus operator's CRDs must be installed. To use it, add this line
# to your overlay's kustomization.yaml:
#   components: [../../components/servicemonitor]
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [servicemonitor.yaml]
