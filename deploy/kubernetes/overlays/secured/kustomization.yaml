# overlays/dns with a password, a secret between the nodes, and TLS on every port by cert-manager.
#   kubectl create secret generic loomcache-password \
#     --from-literal=password="$(openssl rand -hex 24)" --from-literal=cluster="$(openssl rand -hex 24)"
#   kubectl apply -k deploy/kubernetes/overlays/secured
# Clients mount ca.crt of the Secret loomcache-tls, and that key alone: tls.key is a node's.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../dns]
components:
  - ../../components/password
  - ../../components/tls
  - ../../components/cert-manager
