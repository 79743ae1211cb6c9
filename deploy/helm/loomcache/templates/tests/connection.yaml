{{- $spec := include "loomcache.testPod" . }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "loomcache.fullname" . }}{{ include "loomcache.hookSuffix" (list . "-test" $spec) }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "loomcache.toolLabels" (dict "root" . "role" "test") | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
spec: {{- $spec | nindent 2 }}

{{- define "loomcache.testPod" -}}
{{ include "loomcache.podSpec" . }}
restartPolicy: Never
automountServiceAccountToken: false
containers:
  - name: test
    {{- include "loomcache.toolContainer" (dict "root" .) | nindent 4 }}
    {{- include "loomcache.script" (dict "root" . "name" "test" "shell" "bash") | nindent 4 }}
    env:
      {{- include "loomcache.clientEnv" . | nindent 6 }}
      - {name: POD_DOMAIN, value: {{ include "loomcache.podDomain" . }}}
    volumeMounts:
      - {name: requested, mountPath: /requested}
      {{- include "loomcache.clientMounts" . | nindent 6 }}
volumes:
  - {name: requested, configMap: {name: {{ include "loomcache.fullname" . }}-release}}
  {{- include "loomcache.clientVolumes" . | nindent 2 }}
{{- end }}
