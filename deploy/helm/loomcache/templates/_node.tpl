{{/* The parts of a node's pod that the check of an upgrade has too. Where a template takes a dict with
root and isCheck, the check differs in one way: it must start even if a Secret does not exist, because
Argo CD also runs it before the first installation. */}}

{{- define "loomcache.pluginContainers" -}}
{{- range $i, $plugin := .Values.plugins }}
- name: plugins-{{ $i }}
  {{- include "loomcache.toolContainer" (dict "root" $ "image" $plugin.image) | nindent 2 }}
  {{- include "loomcache.script" (dict "root" $ "name" "copy-plugins") | nindent 2 }}
  args: {{ concat (list "copy-plugins") $plugin.files (list "--libraries") ($plugin.libraries | default list) | toJson }}
  volumeMounts: [{name: plugins, mountPath: /loomcache-volume}]
{{- end }}
{{- end }}

{{/* The next two templates are for files/configure.sh. Kubernetes would expand $(NAME) in a value. */}}
{{- define "loomcache.configureEnv" -}}
- name: CONFIGURATION
  value: |-
    {{- include "loomcache.ini" . | trim | replace "$" "$$" | nindent 4 }}
- {name: USERS, value: {{ include "loomcache.users" . | trim | replace "$" "$$" | quote }}}
{{- end }}

{{- define "loomcache.configureMounts" -}}
- {name: config, mountPath: /etc/loomcache}
{{- if .Values.auth.acl.enabled }}
- {name: user-passwords, mountPath: /passwords, readOnly: true}
{{- end }}
{{- end }}

{{- define "loomcache.nodeEnv" -}}
{{- $isCheck := .isCheck }}
{{- with .root }}
{{- $fullname := include "loomcache.fullname" . }}
{{- $credentials := include "loomcache.credentials" . | fromYaml -}}
- name: LOOMCACHE_NODE_ID
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
{{- if include "loomcache.isCluster" . }}
{{- if ne .Values.cluster.discovery "kubernetes" }}
- name: LOOMCACHE_NODE_MACHINE
  valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
{{- end }}
# This name stays the same when the pod's IP address changes.
- {name: LOOMCACHE_CLUSTER_HOST, value: "$(LOOMCACHE_NODE_ID).{{ include "loomcache.podDomain" . }}"}
- {name: LOOMCACHE_DISCOVERY_PLUGIN, value: {{ quote .Values.cluster.discovery }}}
- {name: LOOMCACHE_DISCOVERY_DNS_NAME, value: {{ include "loomcache.podDomain" . }}}
- {name: LOOMCACHE_DISCOVERY_KUBERNETES_SERVICE, value: {{ $fullname }}-headless}
# Only one discovery plugin is used. The list repeats the optional variables of the image.
- name: LOOMCACHE_PLUGINS_OPTIONAL_VARIABLES
  value: >-
    LOOMCACHE_DISCOVERY_DNS_NAME, LOOMCACHE_DISCOVERY_KUBERNETES_SERVICE, LOOMCACHE_NODES,
    LOOMCACHE_HEALTH_BIND, LOOMCACHE_EXPORTER_PROMETHEUS_BIND, LOOMCACHE_PERSISTENCE_DIR
{{- end }}
{{- if and (eq .Values.architecture "replication") (not $isCheck) }}
- name: LOOMCACHE_CLUSTER_EXPECT
  valueFrom: {configMapKeyRef: {name: {{ $fullname }}-release, key: expect}}
{{- end }}
{{- with $credentials.password }}
{{- $file := print "/etc/loomcache-password/" (first .keys) }}
{{- /* The node accepts a user without a login only with allow_open. */}}
{{- $isOpen := false }}
{{- range include "loomcache.protocols" $.root | fromJson }}{{ $isOpen = or $isOpen (not (empty .user)) }}{{ end }}
- {name: LOOMCACHE_SERVER_ALLOW_OPEN, value: "{{ $isOpen }}"}
- {name: LOOMCACHE_SERVER_REQUIREPASS_FILE, value: {{ $file }}}
- {name: LOOMCTL_PASSWORD_FILE, value: {{ $file }}}
{{- range rest .keys }}
- {name: LOOMCACHE_SERVER_SECOND_PASSWORD_FILE, value: /etc/loomcache-password/{{ . }}}
{{- end }}
{{- end }}
{{- with $credentials.cluster }}
- {name: LOOMCACHE_CLUSTER_SECRET_FILE, value: /etc/loomcache-cluster/{{ first .keys }}}
{{- range rest .keys }}
- {name: LOOMCACHE_CLUSTER_SECOND_SECRET_FILE, value: /etc/loomcache-cluster/{{ . }}}
{{- end }}
{{- end }}
{{- if .Values.tls.enabled }}
- {name: LOOMCACHE_TLS_CLIENTS, value: "on"}
- {name: LOOMCACHE_TLS_HTTP, value: "on"}
- {name: LOOMCACHE_TLS_CERT_FILE, value: /etc/loomcache-tls/tls.crt}
- {name: LOOMCACHE_TLS_KEY_FILE, value: /etc/loomcache-tls/tls.key}
- {name: LOOMCACHE_TLS_CA_FILE, value: /etc/loomcache-tls/ca.crt}
{{- if include "loomcache.isCluster" . }}
- {name: LOOMCACHE_TLS_PEERS, value: "on"}
- {name: LOOMCACHE_TLS_PEER_NAMES, value: "{{ $fullname }}-*.{{ include "loomcache.podDomain" . }}"}
{{- end }}
- {name: LOOMCTL_CACERT, value: /etc/loomcache-tls/ca.crt}
- {name: LOOMCTL_SNI, value: {{ $fullname }}}
{{- end }}
{{- $libraries := list }}
{{- range .Values.plugins }}{{ $libraries = concat $libraries (.libraries | default list) }}{{ end }}
{{- if $libraries }}
- {name: LD_LIBRARY_PATH, value: /opt/loomcache-plugins/lib}
{{- end }}
{{- range deepCopy .Values.extraEnvVars }}
{{- if $isCheck }}{{ include "loomcache.makeOptional" (list $.root (.valueFrom).secretKeyRef (.valueFrom).configMapKeyRef) }}{{ end }}
{{ list . | toYaml }}
{{- end }}
{{- end }}
{{- end }}

{{- define "loomcache.nodeMounts" -}}
{{- if include "loomcache.isPersistent" . }}
- {name: wal-data, mountPath: /var/lib/loomcache/wal}
{{- end }}
{{- if .Values.auth.enabled }}
- {name: password, mountPath: /etc/loomcache-password, readOnly: true}
{{- end }}
{{- if include "loomcache.hasClusterSecret" . }}
- {name: cluster-secret, mountPath: /etc/loomcache-cluster, readOnly: true}
{{- end }}
{{- if .Values.tls.enabled }}
- {name: tls, mountPath: /etc/loomcache-tls, readOnly: true}
{{- end }}
{{- if .Values.plugins }}
- {name: plugins, subPath: trusted, mountPath: /opt/loomcache-plugins, readOnly: true}
{{- end }}
{{- with .Values.extraVolumeMounts }}
{{- toYaml . | nindent 0 }}
{{- end }}
{{- end }}

{{/* 288 is the mode 0440, which lets the pod's fsGroup read a Secret. */}}
{{- define "loomcache.nodeVolumes" -}}
{{- $isCheck := .isCheck }}
{{- with .root }}
{{- $ownSecret := print (include "loomcache.fullname" .) ($isCheck | ternary "-check" "") }}
{{- $mode := print "defaultMode: 288" ($isCheck | ternary ", optional: true" "") -}}
- {name: config, emptyDir: {medium: Memory}}
{{- range $name, $credential := include "loomcache.credentials" . | fromYaml }}
- name: {{ eq $name "cluster" | ternary "cluster-secret" $name }}
  secret: {
    secretName: {{ empty $credential.existing | ternary $ownSecret $credential.secret | quote }},
    items: [{{ range $credential.keys }}{key: {{ quote . }}, path: {{ quote . }}}, {{ end }}],
    {{ $mode }}}
{{- end }}
{{- if .Values.tls.enabled }}
- name: tls
  secret: {secretName: {{ include "loomcache.tlsSecretName" . }}, {{ $mode }}}
{{- end }}
{{- if .Values.auth.acl.enabled }}
{{- $prefix := empty .Values.auth.acl.userSecret | ternary "user-" "" }}
- name: user-passwords
  secret: {
    secretName: {{ tpl .Values.auth.acl.userSecret . | default $ownSecret }},
    items: [{{ range .Values.auth.acl.users }}{key: "{{ $prefix }}{{ .username }}", path: {{ quote .username }}}, {{ end }}],
    {{ $mode }}}
{{- end }}
{{- if .Values.plugins }}
- {name: plugins, emptyDir: {}}
{{- end }}
{{- range deepCopy .Values.extraVolumes }}
{{- if $isCheck }}{{ include "loomcache.makeOptional" (list $.root .secret .configMap) }}{{ end }}
{{- /* The check must not write to a volume of the running nodes. */}}
{{ and $isCheck (hasKey . "persistentVolumeClaim") | ternary (dict "name" .name "emptyDir" dict) . | list | toYaml }}
{{- end }}
{{- end }}
{{- end }}

{{/* Takes a list of root and references to Secrets or ConfigMaps. A connected Helm checks only upgrades,
so there a missing one is a mistake, which must stop the check. */}}
{{- define "loomcache.makeOptional" -}}
{{- if not (include "loomcache.isConnected" (first .)) }}
  {{- range rest . | compact }}{{ $_ := set . "optional" true }}{{ end }}
{{- end }}
{{- end }}
