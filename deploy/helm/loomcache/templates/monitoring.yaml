{{- $metrics := .Values.metrics }}
{{- $fullname := include "loomcache.fullname" . }}
{{- if $metrics.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {{- include "loomcache.metadata" (dict "root" . "labels" $metrics.serviceMonitor.additionalLabels) | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "loomcache.selectorLabels" . | nindent 6 }}
      loomcache-service: nodes
  endpoints:
    - port: metrics
      interval: {{ $metrics.serviceMonitor.interval }}
      relabelings:
        - {action: replace, targetLabel: job, sourceLabels: [namespace], replacement: "loomcache/${1}/{{ $fullname }}"}
        - {action: replace, targetLabel: instance, sourceLabels: [pod]}
      {{- if .Values.tls.enabled }}
      scheme: https
      tlsConfig:
        serverName: {{ $fullname }}
        ca: {secret: {name: {{ include "loomcache.tlsSecretName" . }}, key: ca.crt}}
      {{- end }}
{{- end }}
{{- if $metrics.prometheusRule.enabled }}
{{- /* Each metric is restricted to the job of this release, so that two releases do not repeat alerts. */}}
{{- $job := printf "job=%q" (include "loomcache.job" .) }}
{{- $groups := (.Files.Get "files/rules.yml" | fromYaml).groups }}
{{- range $group := $groups }}
  {{- range $rule := $group.rules }}
    {{- $expr := regexReplaceAll `\b(up|loomcache_\w+)\{` $rule.expr (printf "${1}{%s," $job) }}
    {{- $_ := set $rule "expr" (regexReplaceAll `\b(loomcache_\w+)([^\w{]|$)` $expr (printf "${1}{%s}${2}" $job)) }}
  {{- end }}
{{- end }}
{{- if .Values.backup.enabled }}
  {{- $groups = append $groups (include "loomcache.backupRules" . | fromYaml) }}
{{- end }}
{{- with $metrics.prometheusRule.rules }}
  {{- $groups = append $groups (dict "name" "additional" "rules" .) }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- include "loomcache.metadata" (dict "root" . "labels" $metrics.prometheusRule.additionalLabels) | nindent 2 }}
spec:
  groups: {{- toYaml $groups | nindent 4 }}
{{- end }}
{{- if $metrics.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "loomcache.metadata" (dict "root" . "suffix" "-dashboard" "labels" $metrics.dashboard.labels) | nindent 2 }}
data:
  loomcache.json: {{ .Files.Get "files/dashboard.json" | toJson }}
{{- end }}

{{- /* LoomcacheBackupOld needs one good backup in the last week. This rule covers the other case. */}}
{{- define "loomcache.backupRules" -}}
name: loomcache-scheduled-backups
rules:
  - alert: LoomcacheBackupMissing
    expr: max by (job) (max_over_time(loomcache_backup_last_success_timestamp_seconds{job="{{ include "loomcache.job" . }}"}[7d])) == 0
    for: 26h
    labels: {severity: warning}
    annotations:
      summary: "No recent backup of {{ include "loomcache.job" . }} has succeeded"
      description: Check the pods of the CronJob {{ include "loomcache.fullname" . }}-backup.
{{- end }}
