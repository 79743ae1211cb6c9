{{- if and .Values.pdb.create (include "loomcache.isCluster" .) }}
# kubectl drain evicts one pod at a time, so that the others keep a quorum.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "loomcache.metadata" (dict "root" .) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "loomcache.selectorLabels" . | nindent 6 }}
{{- end }}
