{{/* Names, labels and the parts that several pods share. A predicate renders "true" or nothing. */}}

{{- define "loomcache.name" -}}
{{ .Values.nameOverride | default .Chart.Name | trunc 45 | trimSuffix "-" }}
{{- end }}

{{/* The limit is 45 characters, because the CronJob adds "-backup" and may have 52. */}}
{{- define "loomcache.fullname" -}}
{{- $name := include "loomcache.name" . }}
{{- $full := contains $name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name $name) }}
{{- $full = .Values.fullnameOverride | default $full }}
{{- if gt (len $full) 45 }}
{{- $full = printf "%s-%s" (trunc 36 $full | trimSuffix "-") (sha256sum $full | trunc 8) }}
{{- end }}
{{- $full }}
{{- end }}

{{/* The DNS domain of the pods. */}}
{{- define "loomcache.podDomain" -}}
{{ include "loomcache.fullname" . }}-headless
{{- with .Values.clusterDomain }}.{{ $.Release.Namespace }}.svc.{{ . }}{{ end }}
{{- end }}

{{- define "loomcache.selectorLabels" -}}
app.kubernetes.io/name: {{ include "loomcache.name" . }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Takes a dict with root, and optionally a suffix for the name, labels and annotations. */}}
{{- define "loomcache.metadata" -}}
{{- $labels := include "loomcache.selectorLabels" .root | fromYaml }}
{{- $_ := set $labels "app.kubernetes.io/part-of" "loomcache" }}
{{- $_ = set $labels "app.kubernetes.io/managed-by" .root.Release.Service }}
{{- $_ = set $labels "helm.sh/chart" (printf "%s-%s" .root.Chart.Name .root.Chart.Version | replace "+" "_") -}}
name: {{ .name | default (print (include "loomcache.fullname" .root) (.suffix | default "")) }}
namespace: {{ .root.Release.Namespace | quote }}
labels: {{- merge $labels (.labels | default dict) .root.Values.commonLabels | toYaml | nindent 2 }}
{{- with merge dict (.annotations | default dict) .root.Values.commonAnnotations }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- define "loomcache.isCluster" -}}
{{ if ne .Values.architecture "standalone" }}true{{ end }}
{{- end }}

{{- define "loomcache.isPersistent" -}}
{{ if and .Values.persistence.enabled (ne .Values.architecture "cache") }}true{{ end }}
{{- end }}

{{- define "loomcache.usesApi" -}}
{{ if and (include "loomcache.isCluster" .) (eq .Values.cluster.discovery "kubernetes") }}true{{ end }}
{{- end }}

{{- define "loomcache.hasClusterSecret" -}}
{{ if and (include "loomcache.isCluster" .) .Values.cluster.secret.enabled }}true{{ end }}
{{- end }}

{{- define "loomcache.replicas" -}}
{{ include "loomcache.isCluster" . | empty | ternary (min .Values.replicaCount 1) (int .Values.replicaCount) }}
{{- end }}

{{- define "loomcache.image" -}}
{{- with (.Values.global).imageRegistry | default .Values.image.registry }}{{ . }}/{{ end }}
{{- .Values.image.repository }}
{{- with .Values.image.digest }}@{{ . }}{{ else }}:{{ .Values.image.tag | default .Chart.AppVersion }}{{ end }}
{{- end }}

{{- define "loomcache.serviceAccountName" -}}
{{ .Values.serviceAccount.name | default (.Values.serviceAccount.create | ternary (include "loomcache.fullname" .) "default") }}
{{- end }}

{{/* A parent chart can use this template and the next one to give the password to its application. */}}
{{- define "loomcache.secretName" -}}
{{ tpl .Values.auth.existingSecret . | default (include "loomcache.fullname" .) }}
{{- end }}

{{- define "loomcache.secretPasswordKey" -}}
{{ empty .Values.auth.existingSecret | ternary "password" .Values.auth.existingSecretPasswordKey }}
{{- end }}

{{- define "loomcache.tlsSecretName" -}}
{{ tpl .Values.tls.existingSecret . | default (print (include "loomcache.fullname" .) "-tls") }}
{{- end }}

{{/* The Prometheus job. The alert rules need one job for each release, with "loomcache" in its name. */}}
{{- define "loomcache.job" -}}
loomcache/{{ .Release.Namespace }}/{{ include "loomcache.fullname" . }}
{{- end }}

{{/* The fields that all pods have. */}}
{{- define "loomcache.podSpec" -}}
# Otherwise Kubernetes would set LOOMCACHE_PORT=tcp://... for a Service named loomcache.
enableServiceLinks: false
securityContext: {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- with concat ((.Values.global).imagePullSecrets | default list) .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ if kindIs "map" . }}{{ .name }}{{ else }}{{ . }}{{ end }}
  {{- end }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* The fields of every container other than the node. Takes a dict with root, and optionally image
and resources. */}}
{{- define "loomcache.toolContainer" -}}
image: {{ .image | default (include "loomcache.image" .root) | quote }}
imagePullPolicy: {{ .root.Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext: {{- toYaml .root.Values.containerSecurityContext | nindent 2 }}
resources: {{- .resources | default .root.Values.backup.resources | toYaml | nindent 2 }}
{{- end }}

{{/* The labels of a pod that is not a node. Its name differs, so that no Service selects it.
Takes a dict with root and role. */}}
{{- define "loomcache.toolLabels" -}}
app.kubernetes.io/name: {{ include "loomcache.name" .root }}-{{ .role }}
app.kubernetes.io/instance: {{ .root.Release.Name | quote }}
{{ include "loomcache.fullname" .root }}-client: "true"
{{- end }}

{{/* The next three templates let loomctl connect from another pod. */}}
{{- define "loomcache.clientEnv" -}}
- {name: SERVICE_HOST, value: {{ include "loomcache.fullname" . }}}
- {name: SERVICE_PORT, value: {{ .Values.service.ports.redis | quote }}}
{{- if .Values.auth.enabled }}
- {name: LOOMCTL_PASSWORD_FILE, value: /etc/loomcache-password/password}
{{- end }}
{{- if .Values.tls.enabled }}
- {name: LOOMCTL_CACERT, value: /etc/loomcache-ca/ca.crt}
{{- end }}
{{- end }}

{{- define "loomcache.clientMounts" -}}
- {name: scratch, mountPath: /scratch}
{{- if .Values.auth.enabled }}
- {name: password, mountPath: /etc/loomcache-password, readOnly: true}
{{- end }}
{{- if .Values.tls.enabled }}
- {name: ca, mountPath: /etc/loomcache-ca, readOnly: true}
{{- end }}
{{- end }}

{{- define "loomcache.clientVolumes" -}}
- {name: scratch, emptyDir: {}}
{{- if .Values.auth.enabled }}
- name: password
  secret:
    secretName: {{ include "loomcache.secretName" . }}
    items: [{key: {{ include "loomcache.secretPasswordKey" . }}, path: password}]
    defaultMode: 288
{{- end }}
{{- if .Values.tls.enabled }}
- name: ca
  secret:
    secretName: {{ include "loomcache.tlsSecretName" . }}
    items: [{key: ca.crt, path: ca.crt}]
{{- end }}
{{- end }}

{{/* Configures rclone for S3, and sets REMOTE to the directory. Takes a dict with s3 and prefix. */}}
{{- define "loomcache.s3Env" -}}
- {name: REMOTE, value: {{ printf ":s3:%s/%s" .s3.bucket .prefix | trimSuffix "/" | quote }}}
- {name: RCLONE_S3_ENV_AUTH, value: "true"}
- {name: RCLONE_S3_NO_CHECK_BUCKET, value: "true"}
- {name: RCLONE_S3_PROVIDER, value: {{ empty .s3.endpoint | ternary "AWS" "Other" }}}
{{- with .s3.endpoint }}
- {name: RCLONE_S3_ENDPOINT, value: {{ quote . }}}
{{- end }}
{{- with .s3.region }}
- {name: RCLONE_S3_REGION, value: {{ quote . }}}
{{- end }}
{{- end }}

{{/* The command that runs scripts from files/. Takes a dict with root and name, which can be several
names with spaces. Kubernetes would expand $(NAME) and $$ in a command, so every dollar sign is doubled. */}}
{{- define "loomcache.script" -}}
command:
  - {{ .shell | default "sh" }}
  - -c
  - |
    {{- range splitList " " .name }}
    {{- $.root.Files.Get (print "files/" . ".sh") | replace "$" "$$" | trim | nindent 4 }}
    {{- end }}
{{- end }}

{{/* Takes a list of root, the suffix of a hook's name, and its content. Helm replaces a hook, but kubectl
apply would try to change it, which Kubernetes refuses. There the name depends on the content. */}}
{{- define "loomcache.hookSuffix" -}}
{{ index . 1 }}{{ if not (include "loomcache.isConnected" (first .)) }}-{{ last . | sha256sum | trunc 8 }}{{ end }}
{{- end }}
