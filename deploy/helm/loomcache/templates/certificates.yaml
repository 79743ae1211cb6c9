{{- if .Values.tls.certManager.enabled }}
{{- $fullname := include "loomcache.fullname" . }}
{{- if not .Values.tls.certManager.issuerRef }}
# These three objects are a CA for this release only.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {{- include "loomcache.metadata" (dict "root" . "suffix" "-root") | nindent 2 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "loomcache.metadata" (dict "root" . "suffix" "-ca") | nindent 2 }}
spec:
  isCA: true
  commonName: {{ $fullname }}-ca
  secretName: {{ $fullname }}-ca
  duration: 87600h
  # The key is reused when the CA is renewed, so existing certificates remain valid.
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
  issuerRef: {kind: Issuer, name: {{ $fullname }}-root}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {{- include "loomcache.metadata" (dict "root" . "suffix" "-ca") | nindent 2 }}
spec:
  ca: {secretName: {{ $fullname }}-ca}
---
{{- end }}
# All pods share one certificate, because a StatefulSet mounts the same Secret in every pod.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "loomcache.metadata" (dict "root" . "suffix" "-tls") | nindent 2 }}
spec:
  secretName: {{ include "loomcache.tlsSecretName" . }}
  commonName: {{ $fullname }}
  duration: 2160h
  # The certificate is renewed 35 days before it expires, which is before the nodes start to warn.
  renewBefore: 840h
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  usages: [digital signature, server auth, client auth]
  issuerRef: {{ .Values.tls.certManager.issuerRef | default (dict "kind" "Issuer" "name" (print $fullname "-ca")) | toJson }}
  ipAddresses: [127.0.0.1]
  dnsNames:
    - localhost
    - {{ $fullname }}
    {{- if .Values.clusterDomain }}
    - {{ $fullname }}.{{ .Release.Namespace }}
    - {{ $fullname }}.{{ .Release.Namespace }}.svc
    - {{ $fullname }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
    - "*.{{ include "loomcache.podDomain" . }}"
    {{- else }}
    # A wildcard must be followed by at least two labels, so the pods are listed.
    {{- range until (max .Values.replicaCount 7 | int) }}
    - {{ $fullname }}-{{ . }}.{{ include "loomcache.podDomain" $ }}
    {{- end }}
    {{- end }}
    {{- range .Values.tls.certManager.extraDnsNames }}
    - {{ quote . }}
    {{- end }}
{{- end }}
