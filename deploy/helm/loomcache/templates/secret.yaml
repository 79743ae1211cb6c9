{{- $fullname := include "loomcache.fullname" . }}
{{- $own := include "loomcache.ownSecrets" . | fromJson }}
{{- if $own }}
{{- /* A connected Helm keeps a generated value from the last revision. Otherwise a Job generates it. */}}
{{- $isConnected := include "loomcache.isConnected" . }}
{{- $kept := (lookup "v1" "Secret" .Release.Namespace $fullname).data | default dict }}
{{- $data := dict }}
{{- $missing := list }}
{{- range $key, $value := $own }}
  {{- if or $value $isConnected }}
    {{- $_ := set $data $key (b64enc $value | default (get $kept $key) | default (randAlphaNum 32 | b64enc)) }}
  {{- else }}
    {{- $missing = append $missing $key }}
  {{- end }}
{{- end }}
# Even an empty `data` must be present. Otherwise kubectl apply could delete the generated keys.
apiVersion: v1
kind: Secret
metadata: {{- include "loomcache.metadata" (dict "root" .) | nindent 2 }}
type: Opaque
data: {{ toJson $data }}
---
# The check of an upgrade runs before the Secret above is changed, so it reads this copy.
apiVersion: v1
kind: Secret
metadata: {{- include "loomcache.checkMetadata" (dict "root" . "suffix" "-check" "weight" "-1") | nindent 2 }}
type: Opaque
data:
  {{- range $key, $_ := $own }}
  {{ $key }}: {{ get $data $key | default (b64enc "a placeholder for a generated value") | quote }}
  {{- end }}
{{- if $missing }}
{{- include "loomcache.secretGenerator" (dict "root" . "keys" $missing) }}
{{- end }}
{{- end }}

{{- /* A Job that may read and change only the chart's Secret. Takes a dict with root and keys. */}}
{{- define "loomcache.secretGenerator" }}
{{- $name := print (include "loomcache.fullname" .root) "-secrets" }}
{{- $metadata := include "loomcache.metadata" (dict "root" .root "name" $name) }}
{{- if not .root.Values.rbac.create }}
  {{- fail (printf "Without a connection to Kubernetes, generating the secrets %v needs rbac.create=true. Set that, or supply them in existing Secrets." .keys) }}
{{- end }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- $metadata | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- $metadata | nindent 2 }}
rules:
  - {apiGroups: [""], resources: [secrets], resourceNames: [{{ include "loomcache.fullname" .root }}], verbs: [get, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- $metadata | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects: [{kind: ServiceAccount, name: {{ $name }}, namespace: {{ .root.Release.Namespace | quote }}}]
---
{{- $pod := include "loomcache.secretGeneratorPod" . }}
# A Job cannot be changed, so its name depends on its content.
apiVersion: batch/v1
kind: Job
metadata: {{- include "loomcache.metadata" (dict "root" .root "name" (print $name "-" (sha256sum $pod | trunc 8))) | nindent 2 }}
spec:
  template: {{- $pod | nindent 4 }}
{{- end }}

{{- define "loomcache.secretGeneratorPod" -}}
metadata:
  labels: {{- include "loomcache.toolLabels" (dict "root" .root "role" "secrets") | nindent 4 }}
spec:
  {{- include "loomcache.podSpec" .root | nindent 2 }}
  restartPolicy: OnFailure
  serviceAccountName: {{ include "loomcache.fullname" .root }}-secrets
  containers:
    - name: generate
      {{- include "loomcache.toolContainer" (dict "root" .root) | nindent 6 }}
      {{- include "loomcache.script" (dict "root" .root "name" "generate-secrets" "shell" "bash") | nindent 6 }}
      env:
        - {name: SECRET, value: {{ include "loomcache.fullname" .root }}}
        - {name: KEYS, value: {{ join " " .keys | quote }}}
{{- end }}
