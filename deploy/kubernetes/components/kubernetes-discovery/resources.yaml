# scripts/generate-chart derives this file from the Helm chart. Do not edit it.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: loomcache
  labels:
    app.kubernetes.io/name: loomcache
    app.kubernetes.io/part-of: loomcache
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: loomcache
  labels:
    app.kubernetes.io/name: loomcache
    app.kubernetes.io/part-of: loomcache
rules:
- apiGroups:
  - discovery.k8s.io
  resources:
  - endpointslices
  verbs:
  - list
  - watch
- apiGroups:
  - apps
  resources:
  - statefulsets
  resourceNames:
  - loomcache
  verbs:
  - get
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: loomcache
  labels:
    app.kubernetes.io/name: loomcache
    app.kubernetes.io/part-of: loomcache
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: loomcache
subjects:
- kind: ServiceAccount
  name: loomcache
