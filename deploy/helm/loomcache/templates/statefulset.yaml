{{- include "loomcache.validate" . }}
{{- $fullname := include "loomcache.fullname" . }}
{{- $scheme := .Values.tls.enabled | ternary "HTTPS" "HTTP" }}
{{- $node := dict "root" . "isCheck" false }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "loomcache.metadata" (dict "root" .) | nindent 2 }}
spec:
  serviceName: {{ $fullname }}-headless
  replicas: {{ include "loomcache.replicas" . }}
  # OrderedReady would deadlock, because the first pod is not ready until there is a quorum. Rolling
  # updates still replace one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy: {{- toYaml .Values.updateStrategy | nindent 4 }}
  minReadySeconds: {{ .Values.minReadySeconds }}
  selector:
    matchLabels: {{- include "loomcache.selectorLabels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (include "loomcache.selectorLabels" . | fromYaml) .Values.podLabels .Values.commonLabels | toYaml | nindent 8 }}
      annotations: {{- merge (dict "checksum/secrets" (include "loomcache.secretsChecksum" .)) .Values.podAnnotations | toYaml | nindent 8 }}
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
      initContainers:
        {{- include "loomcache.pluginContainers" . | nindent 8 }}
        - name: configure
          {{- include "loomcache.toolContainer" (dict "root" .) | nindent 10 }}
          {{- include "loomcache.script" (dict "root" . "name" "configure") | nindent 10 }}
          env: {{- include "loomcache.configureEnv" . | nindent 12 }}
          volumeMounts: {{- include "loomcache.configureMounts" . | nindent 12 }}
        {{- if .Values.restore.enabled }}
        {{- include "loomcache.restoreContainers" . | nindent 8 }}
        {{- end }}
      containers:
        - name: loomcache
          image: {{ include "loomcache.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          terminationMessagePolicy: FallbackToLogsOnError
          args: [/etc/loomcache/loomcache.ini]
          env: {{- include "loomcache.nodeEnv" $node | nindent 12 }}
          ports:
            - {name: cache, containerPort: 7654}
            - {name: peer, containerPort: 17654}
            - {name: metrics, containerPort: 9090}
            - {name: health, containerPort: 8080}
            {{- range $name, $protocol := include "loomcache.protocols" . | fromJson }}
            - {name: {{ $name }}, containerPort: {{ int $protocol.port }}}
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
            - {name: config, mountPath: /etc/loomcache, readOnly: true}
            {{- include "loomcache.nodeMounts" . | nindent 12 }}
        {{- with .Values.sidecars }}
        {{- tpl (toYaml .) $ | nindent 8 }}
        {{- end }}
      volumes:
        {{- include "loomcache.nodeVolumes" $node | nindent 8 }}
        {{- if .Values.restore.enabled }}
        - {name: scratch, emptyDir: {}}
        {{- end }}
        {{- with .Values.persistence.existingClaim }}
        - {name: wal-data, persistentVolumeClaim: {claimName: {{ tpl . $ }}}}
        {{- end }}
  {{- if and (include "loomcache.isPersistent" .) (not .Values.persistence.existingClaim) }}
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
