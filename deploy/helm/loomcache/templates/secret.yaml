{{- /* Maps each key to its configured value. An empty value is kept from the last release, or generated. */}}
{{- $wanted := dict }}
{{- if and .Values.auth.enabled (not .Values.auth.existingSecret) }}
  {{- $_ := set $wanted "password" .Values.auth.password }}
{{- end }}
{{- if and (include "loomcache.hasClusterSecret" .) (not .Values.cluster.secret.existingSecret) }}
  {{- $_ := set $wanted "cluster" "" }}
{{- end }}
{{- if and .Values.auth.acl.enabled (not .Values.auth.acl.userSecret) }}
  {{- range .Values.auth.acl.users }}{{ $_ := set $wanted (print "user-" .username) (.password | default "") }}{{ end }}
{{- end }}
{{- if and .Values.restore.enabled .Values.restore.existingClaim }}
  {{- $_ := set $wanted "restore" "" }}
{{- end }}
{{- if $wanted }}
{{- $kept := (lookup "v1" "Secret" .Release.Namespace (include "loomcache.fullname" .)).data | default dict }}
apiVersion: v1
kind: Secret
metadata: {{- include "loomcache.metadata" (dict "root" .) | nindent 2 }}
type: Opaque
data:
  {{- range $key, $value := $wanted }}
  {{ $key }}: {{ b64enc $value | default (get $kept $key) | default (randAlphaNum 32 | b64enc) | quote }}
  {{- end }}
{{- end }}
