# Defines a three-node LoomCache cluster. Apply an overlay, which selects the discovery plugin:
#   kubectl apply -k deploy/kubernetes/overlays/kubernetes
# The manifests name no namespace, so kubectl uses the current one. See docs/guides/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - services.yaml
  - pod-services.yaml
  - statefulset.yaml
  - poddisruptionbudget.yaml
  - networkpolicy.yaml
# The ConfigMap's name includes a hash of the file, so a change causes a rolling restart.
configMapGenerator:
  - name: loomcache-config
    files: [loomcache.ini]
