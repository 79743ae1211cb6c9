# The nodes discover each other, their zones and the replica count through the Kubernetes API. Only
# this overlay lets a scale-down work without loomctl.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../../base]
components: [../../components/kubernetes-discovery]
