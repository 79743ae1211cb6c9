{{/* Renders the INI file. Takes a dict with root, and expect, which is the value of cluster.expect. */}}
{{- define "loomcache.ini" -}}
{{- $v := .root.Values }}
{{- $ini := dict
  "server" (dict "bind" "*" "port" 7654 "allow_open" true "persistence_enabled" (not (empty (include "loomcache.isPersistent" .root))))
  "health" (dict "bind" "*" "port" 8080)
  "log" (dict "format" "json") }}
{{- /* Without a CPU limit, the default would be the number of CPUs of the whole machine. */}}
{{- if not (($v.resources).limits).cpu }}
  {{- $_ := set $ini.server "threads" 2 }}
{{- end }}
{{- if include "loomcache.isPersistent" .root }}
  {{- $_ := set $ini "persistence" (dict "dir" "/var/lib/loomcache/wal") }}
{{- end }}
{{- if eq $v.architecture "replication" }}
  {{- $_ := set $ini "cluster" (dict "enabled" true "port" 17654 "expect" .expect "replicas" $v.cluster.replicas
    "auto_rejoin" true "leave_timeout" (printf "%ds" (sub $v.terminationGracePeriodSeconds 90))) }}
{{- else if eq $v.architecture "cache" }}
  {{- /* A cluster needs this many nodes to form, unless discovery reports the scale. */}}
  {{- $_ := set $ini "cluster" (dict "mode" "cache" "port" 17654 "expect" (min $v.replicaCount 3 | max 1)) }}
{{- end }}
{{- if $v.memcached.enabled }}
  {{- $_ := set $ini "protocol.memcached" (dict "port" 11211 "database" $v.memcached.database "user" $v.memcached.user) }}
{{- end }}
{{- $exporters := list }}
{{- if $v.metrics.enabled }}
  {{- $exporters = append $exporters "prometheus" }}
  {{- $_ := set $ini "exporter.prometheus" (dict "bind" "*" "port" 9090) }}
{{- end }}
{{- with $v.metrics.otlp.endpoint }}
  {{- $exporters = append $exporters "otlp" }}
  {{- $_ := set $ini "exporter.otlp" (dict "endpoint" .) }}
{{- end }}
{{- $_ := set $ini "exporter" (dict "plugins" $exporters) }}
{{- $files := list }}
{{- range $plugin := $v.plugins }}
  {{- range $plugin.files }}{{ $files = append $files (print "/opt/loomcache-plugins/" (base .)) }}{{ end }}
{{- end }}
{{- with $files }}
  {{- $_ := set $ini "plugins" (dict "load" .) }}
{{- end }}
{{- range $section, $settings := $v.configuration }}
  {{- include "loomcache.mergeSection" (list $ini $section $settings) }}
{{- end }}
{{- range $section, $settings := $ini }}

[{{ $section }}]
  {{- range $key, $value := $settings }}
{{ printf "%s = %s" $key (include "loomcache.iniValue" $value) | trim }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Takes a list of the INI file, a section name and its settings. A nested map is a section with a
dot in its name, so that --set configuration.eviction.lfu.KEY=VALUE works. */}}
{{- define "loomcache.mergeSection" -}}
{{- $ini := index . 0 }}
{{- $section := index . 1 }}
{{- range $key, $value := index . 2 }}
  {{- if kindIs "map" $value }}
    {{- include "loomcache.mergeSection" (list $ini (print $section "." $key) $value) }}
  {{- else if not (kindIs "invalid" $value) }}
    {{- $_ := set $ini $section (set (get $ini $section | default dict) $key $value) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Helm reads numbers as floats, and would print 1000000 as 1e+06. Quotes keep a text from becoming a comment. */}}
{{- define "loomcache.iniValue" -}}
{{ if kindIs "slice" . }}{{ join ", " . }}{{ else if kindIs "float64" . }}{{ toJson . }}{{ else if regexMatch "(^| )[;#]" (toString .) }}{{ if contains "\"" . }}'{{ . }}'{{ else }}"{{ . }}"{{ end }}{{ else }}{{ . }}{{ end }}
{{- end }}

{{/* Renders the ACL users as lines of "NAME RULES", without their passwords. */}}
{{- define "loomcache.users" -}}
{{- range .Values.auth.acl.users }}
{{- $state := has (toString .enabled) (list "off" "false") | ternary "off" "on" }}
{{ list .username $state .keys .channels .commands | compact | join " " }}
{{- end }}
{{- end }}

{{/* Changes whenever the nodes must restart. It omits cluster.expect, so that scaling restarts no pod. */}}
{{- define "loomcache.checksum" -}}
{{ list (include "loomcache.ini" (dict "root" . "expect" 0)) .Values.auth.password .Values.auth.acl | toJson | sha256sum }}
{{- end }}

{{/* Refuses combinations of values that the schema cannot describe. */}}
{{- define "loomcache.validate" -}}
{{- $v := .Values }}
{{- if eq $v.architecture "replication" }}
  {{- if not $v.persistence.enabled }}
    {{- fail "architecture=replication needs persistence.enabled=true. For pods without volumes, set architecture=cache or architecture=standalone." }}
  {{- end }}
  {{- if and $v.replicaCount (lt (int $v.replicaCount) (int $v.cluster.replicas)) }}
    {{- fail (printf "replicaCount=%v is less than cluster.replicas=%v, the number of copies of each key, so the cluster could lose its majority. Use at least %v pods, or architecture=standalone in a new release." $v.replicaCount $v.cluster.replicas $v.cluster.replicas) }}
  {{- end }}
{{- end }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "loomcache.fullname" .) }}
{{- $before := dig "metadata" "annotations" "loomcache/architecture" $v.architecture $running }}
{{- if ne $before $v.architecture }}
  {{- fail (printf "architecture cannot change from %s to %s. Install a new release, and restore a backup into it." $before $v.architecture) }}
{{- end }}
{{- if and (or $v.backup.enabled $v.restore.enabled) (not (include "loomcache.isPersistent" .)) }}
  {{- fail "backup.enabled and restore.enabled need persistence.enabled=true, and an architecture other than cache." }}
{{- end }}
{{- if and $v.restore.enabled (eq (empty $v.restore.s3.bucket) (empty $v.restore.existingClaim)) }}
  {{- fail "restore.enabled needs exactly one of restore.s3.bucket and restore.existingClaim." }}
{{- end }}
{{- if and $v.tls.enabled (eq (empty $v.tls.existingSecret) (not $v.tls.certManager.enabled)) }}
  {{- fail "tls.enabled needs exactly one of tls.existingSecret and tls.certManager.enabled." }}
{{- end }}
{{- if and $v.tls.certManager.enabled (not $v.tls.enabled) }}
  {{- fail "tls.certManager.enabled needs tls.enabled=true." }}
{{- end }}
{{- if and $v.auth.acl.enabled (not (and $v.auth.enabled $v.auth.acl.users)) }}
  {{- fail "auth.acl.enabled needs auth.enabled=true, and at least one entry in auth.acl.users." }}
{{- end }}
{{- if and $v.auth.acl.users (not $v.auth.acl.enabled) }}
  {{- fail "auth.acl.users needs auth.acl.enabled=true." }}
{{- end }}
{{- if $v.memcached.enabled }}
  {{- if kindIs "string" $v.memcached.database }}
    {{- fail "memcached.enabled needs memcached.database. Any memcached client can empty that database, so choose one from 0 to 15 that holds nothing else of value." }}
  {{- end }}
  {{- $users := list "" "default" }}
  {{- range $v.auth.acl.users }}{{ $users = append $users .username }}{{ end }}
  {{- if not (has $v.memcached.user $users) }}
    {{- fail (printf "memcached.user=%s is neither default nor a user of auth.acl.users." $v.memcached.user) }}
  {{- end }}
  {{- if eq (int $v.service.ports.memcached) (int $v.service.ports.redis) }}
    {{- fail "service.ports.memcached and service.ports.redis must differ." }}
  {{- end }}
{{- end }}
{{- if and $v.metrics.serviceMonitor.enabled (not $v.metrics.enabled) }}
  {{- fail "metrics.serviceMonitor.enabled needs metrics.enabled=true." }}
{{- end }}
{{- if and $v.metrics.prometheusRule.enabled (not $v.metrics.serviceMonitor.enabled) }}
  {{- fail "metrics.prometheusRule.enabled needs metrics.serviceMonitor.enabled=true, which sets the job label that the rules select." }}
{{- end }}
{{- end }}
