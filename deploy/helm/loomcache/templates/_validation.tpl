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
{{- include "loomcache.validateSettings" . }}
{{- if and $v.persistence.existingClaim (or (ne $v.architecture "standalone") (not $v.persistence.enabled)) }}
  {{- fail (printf "persistence.existingClaim needs architecture=standalone and persistence.enabled=true, because nodes cannot share a volume. A cluster uses existing claims if their names are wal-data-%s-0, -1 and so on." (include "loomcache.fullname" .)) }}
{{- end }}
{{- if ne (dig "rollingUpdate" "maxUnavailable" 1 $v.updateStrategy | toString) "1" }}
  {{- fail "updateStrategy.rollingUpdate.maxUnavailable must be 1, because a Raft group could otherwise lose its majority." }}
{{- end }}
{{- if empty $v.auth.existingSecret | ternary $v.auth.existingSecretSecondPasswordKey $v.auth.secondPassword }}
  {{- fail "Use auth.existingSecretSecondPasswordKey with auth.existingSecret, and auth.secondPassword without it." }}
{{- end }}
{{- if empty $v.cluster.secret.existingSecret | ternary $v.cluster.secret.existingSecretSecondKey $v.cluster.secret.secondValue }}
  {{- fail "Use cluster.secret.existingSecretSecondKey with cluster.secret.existingSecret, and cluster.secret.secondValue without it." }}
{{- end }}
{{- if and (or $v.service.nodePorts.redis $v.service.nodePorts.memcached) (eq $v.service.type "ClusterIP") }}
  {{- fail "service.nodePorts needs service.type=NodePort or LoadBalancer." }}
{{- end }}
{{- if and $v.service.loadBalancerSourceRanges (ne $v.service.type "LoadBalancer") }}
  {{- fail "service.loadBalancerSourceRanges needs service.type=LoadBalancer." }}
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
{{- range omit (include "loomcache.protocols" . | fromJson) "memcached" }}
  {{- if or (eq (int .port) (int $v.service.ports.redis)) (and $v.memcached.enabled (eq (int .port) (int $v.service.ports.memcached))) }}
    {{- fail (printf "The port %d of a protocol in configuration is also in service.ports. Choose another one." (int .port)) }}
  {{- end }}
{{- end }}
{{- $copied := list }}
{{- range $v.plugins }}
  {{- range concat .files (.libraries | default list) }}
    {{- if has (base .) $copied }}
      {{- fail (printf "plugins lists two files with the name %s, and one would replace the other. List it once, or rename one." (base .)) }}
    {{- end }}
    {{- $copied = append $copied (base .) }}
  {{- end }}
{{- end }}
{{- if and $v.metrics.serviceMonitor.enabled (not $v.metrics.enabled) }}
  {{- fail "metrics.serviceMonitor.enabled needs metrics.enabled=true." }}
{{- end }}
{{- if and $v.metrics.prometheusRule.enabled (not $v.metrics.serviceMonitor.enabled) }}
  {{- fail "metrics.prometheusRule.enabled needs metrics.serviceMonitor.enabled=true, which sets the job label that the rules select." }}
{{- end }}
{{- end }}

{{/* Refuses settings that the chart depends on, and unknown ones. The hook in check.yaml also checks their
values, but kubectl apply does not wait for hooks. */}}
{{- define "loomcache.validateSettings" -}}
{{- $given := include "loomcache.givenSettings" . | fromJson }}
{{- $known := .Files.Lines "files/settings.txt" }}
{{- $sections := list }}
{{- range $known }}{{ $sections = append $sections (regexReplaceAll `\.[^.]*$` . "") }}{{ end }}
{{- $own := splitList " " "node.id server.enabled server.port server.bind server.persistence_enabled persistence.dir health.port health.bind cluster.enabled cluster.mode cluster.port cluster.bind cluster.host cluster.expect cluster.replicas discovery.plugin" }}
{{- range $section, $settings := $given }}
  {{- /* An unknown section with a dot may belong to a third-party plugin. */}}
  {{- $isOpen := or (regexMatch `^(users$|(source|protocol)\.)` $section) (and (contains "." $section) (not (has $section $sections))) }}
  {{- range $key, $_ := $settings }}
    {{- $name := print $section "." $key }}
    {{- if and (eq $name "users.default") $.Values.auth.enabled }}
      {{- fail "configuration.users.default cannot be set, because backups, tests and loomctl in the pods log in as that user with auth.password. Give applications their own users in auth.acl.users." }}
    {{- else if has $name $own }}
      {{- fail (printf "configuration.%s cannot be set, because the chart sets it. Its README lists the values to use instead." $name) }}
    {{- else if not (or $isOpen (has $name $known) (has (trimSuffix "_file" $name) $known)) }}
      {{- fail (printf "configuration.%s is not a setting. Look up its name in docs/reference/configuration.md." $name) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
