{{/* True if Helm is connected to Kubernetes. It is not in `helm template`, which Argo CD uses. */}}
{{- define "loomcache.isConnected" -}}
{{ if lookup "v1" "Service" .Release.Namespace "" }}true{{ end }}
{{- end }}

{{/* Renders a map with `password` and `cluster`, if they are enabled. Each has the name of its Secret and
one or two keys. `existing` and `generated` list those keys as SECRET/KEY, unless they are in the values. */}}
{{- define "loomcache.credentials" -}}
{{- $all := dict }}
{{- if .Values.auth.enabled }}
  {{- with .Values.auth }}
  {{- $_ := set $all "password" (dict "secret" .existingSecret "value" .password "secondValue" .secondPassword
    "key" .existingSecretPasswordKey "secondKey" .existingSecretSecondPasswordKey) }}
  {{- end }}
{{- end }}
{{- if include "loomcache.hasClusterSecret" . }}
  {{- with .Values.cluster.secret }}
  {{- $_ := set $all "cluster" (dict "secret" .existingSecret "value" .value "secondValue" .secondValue
    "key" .existingSecretKey "secondKey" .existingSecretSecondKey) }}
  {{- end }}
{{- end }}
{{- range $name, $given := $all }}
{{- $secret := tpl $given.secret $ | default (include "loomcache.fullname" $) }}
{{ $name }}:
  secret: {{ quote $secret }}
  {{- if $given.secret }}
  {{- $keys := compact (list $given.key $given.secondKey) }}
  keys: {{ toJson $keys }}
  existing: [{{ range $keys }}"{{ $secret }}/{{ . }}", {{ end }}]
  generated: []
  {{- else }}
  keys: [{{ $name }}{{ if $given.secondValue }}, second-{{ $name }}{{ end }}]
  existing: []
  generated: [{{ if not $given.value }}"{{ $secret }}/{{ $name }}"{{ end }}]
  values: {{ dict $name $given.value | merge (empty $given.secondValue | ternary dict (dict (print "second-" $name) $given.secondValue)) | toJson }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Renders a map of the keys of the chart's own Secret. The value of a generated key is empty. */}}
{{- define "loomcache.ownSecrets" -}}
{{- $own := dict }}
{{- range include "loomcache.credentials" . | fromYaml }}
  {{- range $key, $value := .values }}{{ $_ := set $own $key $value }}{{ end }}
{{- end }}
{{- if and .Values.auth.acl.enabled (not .Values.auth.acl.userSecret) }}
  {{- range .Values.auth.acl.users }}{{ $_ := set $own (print "user-" .username) (.password | default "") }}{{ end }}
{{- end }}
{{- if and .Values.restore.enabled .Values.restore.existingClaim }}
  {{- $_ := set $own "restore" "" }}
{{- end }}
{{- toJson $own }}
{{- end }}

{{/* Changes when a password or secret in the values changes, because the nodes must then restart. */}}
{{- define "loomcache.secretsChecksum" -}}
{{ omit (include "loomcache.ownSecrets" . | fromJson) "restore" | toJson | sha256sum }}
{{- end }}
