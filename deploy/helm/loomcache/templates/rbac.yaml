{{- if include "loomcache.usesApi" . }}
{{- if .Values.serviceAccount.create }}
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "loomcache.metadata" (dict "root" . "name" (include "loomcache.serviceAccountName" .) "annotations" .Values.serviceAccount.annotations) | nindent 2 }}
{{- end }}
{{- if .Values.rbac.create }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "loomcache.metadata" (dict "root" .) | nindent 2 }}
rules:
  # The EndpointSlices give the address, the zone and the machine of each node.
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list, watch]
  # The replica count tells a terminating pod whether it restarts or leaves permanently.
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [{{ include "loomcache.fullname" . }}]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "loomcache.metadata" (dict "root" .) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ include "loomcache.fullname" . }}}
subjects:
  - kind: ServiceAccount
    name: {{ include "loomcache.serviceAccountName" . }}
    namespace: {{ .Release.Namespace | quote }}
{{- end }}
{{- end }}
