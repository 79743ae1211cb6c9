# This hook refuses an upgrade or a rollback before any pod is replaced. Its container has the image,
# the plugins, the variables, the files and the limits of a new node.
{{- $pod := include "loomcache.checkPod" . }}
apiVersion: batch/v1
kind: Job
metadata: {{- include "loomcache.checkMetadata" (dict "root" . "suffix" (include "loomcache.hookSuffix" (list . "-check" $pod))) | nindent 2 }}
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 240
  ttlSecondsAfterFinished: 86400
  template: {{- $pod | nindent 4 }}

{{- /* Takes a dict with root, suffix, and optionally the weight of the hook. */}}
{{- define "loomcache.checkMetadata" -}}
{{ include "loomcache.metadata" (dict "root" .root "suffix" .suffix "labels" (dict "app.kubernetes.io/component" "check")
  "annotations" (dict "helm.sh/hook" "pre-upgrade,pre-rollback" "helm.sh/hook-weight" (.weight | default "0")
    "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" "helm.sh/hook-output-log-policy" "hook-failed")) }}
{{- end }}

{{- define "loomcache.checkPod" -}}
{{- $fullname := include "loomcache.fullname" . }}
{{- $node := dict "root" . "isCheck" true -}}
metadata:
  labels: {{- include "loomcache.toolLabels" (dict "root" . "role" "check") | nindent 4 }}
  annotations: {checksum/secrets: {{ include "loomcache.secretsChecksum" . | quote }}}
spec:
  {{- include "loomcache.podSpec" . | nindent 2 }}
  restartPolicy: Never
  automountServiceAccountToken: false
  {{- with include "loomcache.pluginContainers" . }}
  initContainers: {{- . | nindent 4 }}
  {{- end }}
  containers:
    - name: check
      {{- $resources := dict "limits" ((.Values.resources).limits | default dict) "requests" (dict "cpu" "10m" "memory" "32Mi") }}
      {{- include "loomcache.toolContainer" (dict "root" . "resources" $resources) | nindent 6 }}
      {{- include "loomcache.script" (dict "root" . "name" "check-change configure check-start" "shell" "bash") | nindent 6 }}
      env:
        - {name: ARCHITECTURE, value: {{ .Values.architecture }}}
        - {name: PODS, value: {{ include "loomcache.replicas" . | quote }}}
        - {name: SERVICE_HOST, value: {{ $fullname }}}
        - {name: SERVICE_PORT, value: {{ .Values.service.ports.redis | quote }}}
        - {name: ALIKE, value: {{ include "loomcache.alike" . | quote }}}
        {{- /* A connected Helm knows the generated values, and a rollback may bring back an older one. */}}
        {{- range $name, $credential := include "loomcache.credentials" . | fromYaml }}
        {{- $generated := include "loomcache.isConnected" $ | empty | ternary $credential.generated list }}
        - {name: {{ upper $name }}_PLACES, value: {{ concat $credential.existing $generated | join " " | quote }}}
        {{- end }}
        {{- include "loomcache.configureEnv" . | nindent 8 }}
        {{- include "loomcache.nodeEnv" $node | nindent 8 }}
      volumeMounts:
        - {name: running, mountPath: /running}
        - {name: running-secret, mountPath: /running-secret}
        - {name: scratch, mountPath: /scratch}
        {{- include "loomcache.configureMounts" . | nindent 8 }}
        {{- include "loomcache.nodeMounts" . | nindent 8 }}
  volumes:
    - {name: running, configMap: {name: {{ $fullname }}-release, optional: true}}
    - {name: running-secret, secret: {secretName: {{ $fullname }}, optional: true, defaultMode: 288}}
    - {name: scratch, emptyDir: {}}
    - {name: wal-data, emptyDir: {}}
    {{- include "loomcache.nodeVolumes" $node | nindent 4 }}
{{- end }}
