{{- include "loomcache.validate" . }}
{{- $fullname := include "loomcache.fullname" . }}
{{- $scheme := .Values.tls.enabled | ternary "HTTPS" "HTTP" }}
{{- $clusterKey := empty .Values.cluster.secret.existingSecret | ternary "cluster" .Values.cluster.secret.existingSecretKey }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "loomcache.metadata" (dict "root" . "annotations" (dict "loomcache/architecture" .Values.architecture)) | nindent 2 }}
spec:
  serviceName: {{ $fullname }}-headless
  replicas: {{ include "loomcache.replicas" . }}
  # OrderedReady would deadlock, because the first pod is not ready until there is a quorum. Rolling
  # updates still replace one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: {{ .Values.minReadySeconds }}
  selector:
    matchLabels: {{- include "loomcache.selectorLabels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (include "loomcache.selectorLabels" . | fromYaml) .Values.podLabels .Values.commonLabels | toYaml | nindent 8 }}
      annotations: {{- merge (dict "checksum/configuration" (include "loomcache.checksum" .)) .Values.podAnnotations | toYaml | nindent 8 }}
    spec:
      {{- include "loomcache.podSpec" . | nindent 6 }}
      automountServiceAccountToken: {{ not (empty (include "loomcache.usesApi" .)) }}
      {{- if or (include "loomcache.usesApi" .) (not .Values.serviceAccount.create) }}
      serviceAccountName: {{ include "loomcache.serviceAccountName" . }}
      {{- end }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        {{- with .Values.topologySpreadConstraints }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        # ScheduleAnyway still allows a test on one machine. The doctor reports a majority on one machine.
        {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
        - maxSkew: 1
          topologyKey: {{ . }}
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "loomcache.selectorLabels" $ | nindent 14 }}
        {{- end }}
        {{- end }}
      {{- if or .Values.plugins .Values.auth.acl.enabled .Values.restore.enabled }}
      initContainers:
        {{- range $i, $plugin := .Values.plugins }}
        - name: plugins-{{ $i }}
          {{- include "loomcache.toolContainer" (dict "root" $ "image" $plugin.image) | nindent 10 }}
          {{- include "loomcache.script" (dict "root" $ "name" "copy-plugins") | nindent 10 }}
          args: {{ prepend $plugin.files "copy-plugins" | toJson }}
          volumeMounts: [{name: plugins, mountPath: /loomcache-volume}]
        {{- end }}
        {{- if .Values.auth.acl.enabled }}
        - name: users
          {{- include "loomcache.toolContainer" (dict "root" .) | nindent 10 }}
          {{- include "loomcache.script" (dict "root" . "name" "add-users") | nindent 10 }}
          volumeMounts:
            - {name: config, mountPath: /config, readOnly: true}
            - {name: user-passwords, mountPath: /passwords, readOnly: true}
            - {name: config-with-users, mountPath: /etc/loomcache}
        {{- end }}
        {{- if .Values.restore.enabled }}
        {{- include "loomcache.restoreContainers" . | nindent 8 }}
        {{- end }}
      {{- end }}
      containers:
        - name: loomcache
          image: {{ include "loomcache.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          terminationMessagePolicy: FallbackToLogsOnError
          args: [/etc/loomcache/loomcache.ini]
          env:
            - name: LOOMCACHE_NODE_ID
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- if include "loomcache.isCluster" . }}
            {{- if eq .Values.cluster.discovery "dns" }}
            - name: LOOMCACHE_NODE_MACHINE
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            {{- end }}
            # This name stays the same when the pod's IP address changes.
            - {name: LOOMCACHE_CLUSTER_HOST, value: "$(LOOMCACHE_NODE_ID).{{ include "loomcache.podDomain" . }}"}
            - {name: LOOMCACHE_DISCOVERY_PLUGIN, value: {{ .Values.cluster.discovery }}}
            - {name: LOOMCACHE_DISCOVERY_DNS_NAME, value: {{ include "loomcache.podDomain" . }}}
            - {name: LOOMCACHE_DISCOVERY_KUBERNETES_SERVICE, value: {{ $fullname }}-headless}
            # Only one discovery plugin is used. The list repeats the optional variables of the image.
            - name: LOOMCACHE_PLUGINS_OPTIONAL_VARIABLES
              value: >-
                LOOMCACHE_DISCOVERY_DNS_NAME, LOOMCACHE_DISCOVERY_KUBERNETES_SERVICE, LOOMCACHE_NODES,
                LOOMCACHE_HEALTH_BIND, LOOMCACHE_EXPORTER_PROMETHEUS_BIND, LOOMCACHE_PERSISTENCE_DIR
            {{- end }}
            {{- if .Values.auth.enabled }}
            {{- $file := print "/etc/loomcache-password/" (include "loomcache.secretPasswordKey" .) }}
            {{- /* The node accepts a user without a login only with allow_open. */}}
            - {name: LOOMCACHE_SERVER_ALLOW_OPEN, value: "{{ and .Values.memcached.enabled (ne .Values.memcached.user "") }}"}
            - {name: LOOMCACHE_SERVER_REQUIREPASS_FILE, value: {{ $file }}}
            - {name: LOOMCTL_PASSWORD_FILE, value: {{ $file }}}
            {{- end }}
            {{- if include "loomcache.hasClusterSecret" . }}
            - {name: LOOMCACHE_CLUSTER_SECRET_FILE, value: /etc/loomcache-cluster/{{ $clusterKey }}}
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
            {{- with .Values.extraEnvVars }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: cache, containerPort: 7654}
            - {name: peer, containerPort: 17654}
            - {name: metrics, containerPort: 9090}
            - {name: health, containerPort: 8080}
            {{- if .Values.memcached.enabled }}
            - {name: memcached, containerPort: 11211}
            {{- end }}
          # Liveness requires only that the process responds, because a restart cannot restore a quorum.
          {{- range $probe, $path := dict "startupProbe" "/livez" "livenessProbe" "/livez" "readinessProbe" "/readyz" }}
          {{ $probe }}:
            httpGet: {path: {{ $path }}, port: health, scheme: {{ $scheme }}}
            {{- with get $.Values $probe }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- end }}
          lifecycle:
            # The pod must leave the endpoints of the Service first, so that no client finds a closed port.
            preStop:
              exec: {command: [sleep, "5"]}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- toYaml .Values.containerSecurityContext | nindent 12 }}
          volumeMounts:
            - {name: {{ .Values.auth.acl.enabled | ternary "config-with-users" "config" }}, mountPath: /etc/loomcache, readOnly: true}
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
            {{- toYaml . | nindent 12 }}
            {{- end }}
      # 288 is the mode 0440, which lets the pod's fsGroup read a Secret.
      volumes:
        - name: config
          configMap: {name: {{ $fullname }}-config}
        {{- if .Values.auth.enabled }}
        {{- $key := include "loomcache.secretPasswordKey" . }}
        - name: password
          secret:
            secretName: {{ include "loomcache.secretName" . }}
            items: [{key: {{ $key }}, path: {{ $key }}}]
            defaultMode: 288
        {{- end }}
        {{- if include "loomcache.hasClusterSecret" . }}
        - name: cluster-secret
          secret:
            secretName: {{ tpl .Values.cluster.secret.existingSecret . | default $fullname }}
            items: [{key: {{ $clusterKey }}, path: {{ $clusterKey }}}]
            defaultMode: 288
        {{- end }}
        {{- if .Values.tls.enabled }}
        - name: tls
          secret: {secretName: {{ include "loomcache.tlsSecretName" . }}, defaultMode: 288}
        {{- end }}
        {{- if .Values.auth.acl.enabled }}
        - {name: config-with-users, emptyDir: {medium: Memory}}
        - name: user-passwords
          secret:
            secretName: {{ tpl .Values.auth.acl.userSecret . | default $fullname }}
            defaultMode: 288
            items:
              {{- range .Values.auth.acl.users }}
              - {key: "{{ if not $.Values.auth.acl.userSecret }}user-{{ end }}{{ .username }}", path: {{ quote .username }}}
              {{- end }}
        {{- end }}
        {{- if .Values.plugins }}
        - {name: plugins, emptyDir: {}}
        {{- end }}
        {{- if .Values.restore.enabled }}
        - {name: scratch, emptyDir: {}}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  {{- if include "loomcache.isPersistent" . }}
  # The claims outlive a scale-down. If a scale-down is interrupted, scaling up again recovers the data.
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: wal-data
        {{- with .Values.persistence.annotations }}
        annotations: {{- toYaml . | nindent 10 }}
        {{- end }}
      spec:
        accessModes: {{ toJson .Values.persistence.accessModes }}
        {{- with .Values.persistence.storageClass | default (.Values.global).defaultStorageClass | default (.Values.global).storageClass }}
        storageClassName: {{ eq . "-" | ternary "" . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
  {{- end }}
