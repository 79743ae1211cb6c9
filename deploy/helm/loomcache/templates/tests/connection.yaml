apiVersion: v1
kind: Pod
metadata:
  name: {{ include "loomcache.fullname" . }}-test
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "loomcache.toolLabels" (dict "root" . "role" "test") | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  {{- include "loomcache.podSpec" . | nindent 2 }}
  restartPolicy: Never
  automountServiceAccountToken: false
  containers:
    - name: test
      {{- include "loomcache.toolContainer" (dict "root" .) | nindent 6 }}
      {{- include "loomcache.script" (dict "root" . "name" "test") | nindent 6 }}
      env:
        {{- include "loomcache.clientEnv" . | nindent 8 }}
        - {name: CHECK, value: {{ include "loomcache.isCluster" . | empty | ternary "status" "cluster doctor" }}}
      volumeMounts: {{- include "loomcache.clientMounts" . | nindent 8 }}
  volumes: {{- include "loomcache.clientVolumes" . | nindent 4 }}
