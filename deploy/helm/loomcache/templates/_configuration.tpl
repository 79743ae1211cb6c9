{{/* Renders the INI file. */}}
{{- define "loomcache.ini" -}}
{{- $v := .Values }}
{{- $ini := dict
  "server" (dict "bind" "*" "port" 7654 "allow_open" true "persistence_enabled" (not (empty (include "loomcache.isPersistent" .))))
  "health" (dict "bind" "*" "port" 8080)
  "log" (dict "format" "json") }}
{{- /* Without a CPU limit, the default would be the number of CPUs of the whole machine. */}}
{{- if not (($v.resources).limits).cpu }}
  {{- $_ := set $ini.server "threads" 2 }}
{{- end }}
{{- if include "loomcache.isPersistent" . }}
  {{- $_ := set $ini "persistence" (dict "dir" "/var/lib/loomcache/wal") }}
{{- end }}
{{- if eq $v.architecture "replication" }}
  {{- $_ := set $ini "cluster" (dict "enabled" true "port" 17654 "replicas" $v.cluster.replicas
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
{{- $files := list }}
{{- range $plugin := $v.plugins }}
  {{- range $plugin.files }}{{ $files = append $files (print "/opt/loomcache-plugins/" (base .)) }}{{ end }}
{{- end }}
{{- $_ := set $ini "exporter" dict }}
{{- range $section, $settings := $v.configuration }}
  {{- include "loomcache.mergeSection" (list $ini $section $settings) }}
{{- end }}
{{- include "loomcache.extendList" (list $ini "exporter" "plugins" $exporters) }}
{{- with $files }}{{ include "loomcache.extendList" (list $ini "plugins" "load" .) }}{{ end }}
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

{{/* Takes a list of the INI file, a section name, a key, and the chart's own items for that key. The
user's items are added, because replacing the list would silently undo other values. */}}
{{- define "loomcache.extendList" -}}
{{- $ini := index . 0 }}
{{- $settings := get $ini (index . 1) | default dict }}
{{- $items := index . 3 }}
{{- range get $settings (index . 2) | join "," | splitList "," }}{{ $items = append $items (trim .) }}{{ end }}
{{- $_ := set $ini (index . 1) (set $settings (index . 2) ($items | compact | uniq)) }}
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

{{/* Renders the user's settings as a map from sections to keys and values. */}}
{{- define "loomcache.givenSettings" -}}
{{- $given := dict }}
{{- range $section, $settings := .Values.configuration }}
  {{- include "loomcache.mergeSection" (list $given $section $settings) }}
{{- end }}
{{- toJson $given }}
{{- end }}

{{/* Renders the settings of each section [protocol.NAME] as a map from the name of its port. */}}
{{- define "loomcache.protocols" -}}
{{- $protocols := dict }}
{{- $memcached := .Values.memcached }}
{{- if $memcached.enabled }}
  {{- $_ := set $protocols "memcached" (dict "port" 11211 "user" $memcached.user) }}
{{- end }}
{{- range $section, $settings := include "loomcache.givenSettings" . | fromJson }}
  {{- if and $memcached.enabled (eq $section "protocol.memcached") }}
    {{- $_ := mergeOverwrite $protocols.memcached $settings }}
  {{- else if and (hasPrefix "protocol." $section) $settings.port }}
    {{- /* Not every NAME is a valid name for a port. */}}
    {{- $_ := set $protocols (printf "port-%d" (int $settings.port)) $settings }}
  {{- end }}
{{- end }}
{{- toJson $protocols }}
{{- end }}

{{/* The values in which nodes must be alike to connect, and which a rolling update therefore cannot change. */}}
{{- define "loomcache.alike" -}}
{{- $given := include "loomcache.givenSettings" . | fromJson -}}
tls.enabled={{ .Values.tls.enabled }}
{{- if include "loomcache.isCluster" . }}, cluster.secret.enabled={{ .Values.cluster.secret.enabled }}{{ end }}
{{- if eq .Values.architecture "cache" }}
  {{- with ($given.cluster).cache_lease }}, cluster.cache_lease={{ . }}{{ end }}
  {{- with ($given.storage).partitions }}, storage.partitions={{ . }}{{ end }}
  {{- range $section, $settings := $given }}
    {{- if hasKey $settings "sharded" }}, {{ $section }}.sharded={{ $settings.sharded }}{{ end }}
  {{- end }}
{{- end }}
{{- end }}
