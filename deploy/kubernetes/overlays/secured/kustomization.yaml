# Extends overlays/kubernetes with a client password, a cluster secret, and TLS on every port. It requires
# cert-manager.
#   kubectl create secret generic loomcache-password \
#     --from-literal=password="$(openssl rand -hex 24)" --from-literal=cluster="$(openssl rand -hex 24)"
#   kubectl apply -k deploy/kubernetes/overlays/secured
# Mount only ca.crt from the Secret loomcache-tls in client pods. tls.key is the nodes' private key.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../kubernetes]
components:
  - ../../components/password
  - ../../components/tls
  - ../../components/cert-manager
