apiVersion: v1
kind: ConfigMap
metadata: {{- include "loomcache.metadata" (dict "root" . "suffix" "-config") | nindent 2 }}
data:
  loomcache.ini: |
    {{- include "loomcache.ini" (dict "root" . "expect" (max .Values.replicaCount .Values.cluster.replicas)) | trim | nindent 4 }}
  {{- if .Values.auth.acl.enabled }}
  users: |
    {{- include "loomcache.users" . | trim | nindent 4 }}
  {{- end }}
