{{- if .Values.networkPolicy.enabled }}
# Only the nodes may connect to the peer port. The metrics and health ports are unrestricted.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "loomcache.metadata" (dict "root" .) | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "loomcache.selectorLabels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "loomcache.selectorLabels" . | nindent 14 }}
      ports: [{port: cache}, {port: peer}]
    - ports: [{port: cache}{{ range $name, $_ := include "loomcache.protocols" . | fromJson }}, {port: {{ $name }}}{{ end }}]
      {{- if not .Values.networkPolicy.allowExternal }}
      from:
        - podSelector:
            matchLabels:
              {{ include "loomcache.fullname" . }}-client: "true"
      {{- end }}
    - ports: [{port: metrics}, {port: health}]
    {{- with .Values.networkPolicy.extraIngress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
