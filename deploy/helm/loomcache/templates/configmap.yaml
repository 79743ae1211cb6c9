# These values describe the release. The nodes read `expect`, which is not in their own configuration
# so that scaling restarts no pod. The check of the next upgrade and `helm test` read the others.
apiVersion: v1
kind: ConfigMap
metadata: {{- include "loomcache.metadata" (dict "root" . "suffix" "-release") | nindent 2 }}
data:
  architecture: {{ .Values.architecture }}
  discovery: {{ quote .Values.cluster.discovery }}
  pods: {{ include "loomcache.replicas" . | quote }}
  copies: {{ eq .Values.architecture "replication" | ternary .Values.cluster.replicas 1 | quote }}
  expect: {{ max .Values.replicaCount .Values.cluster.replicas | quote }}
  alike: {{ include "loomcache.alike" . | quote }}
  {{- range $name, $credential := include "loomcache.credentials" . | fromYaml }}
  {{ $name }}: {{ concat $credential.existing $credential.generated | join " " | quote }}
  {{- end }}
