{{/* The init containers that start a new release from a backup. files/restore-plan.sh explains them. */}}
{{- define "loomcache.restoreContainers" -}}
{{- $fullname := include "loomcache.fullname" . -}}
- name: restore-plan
  {{- include "loomcache.toolContainer" (dict "root" .) | nindent 2 }}
  {{- include "loomcache.script" (dict "root" . "name" "restore-plan" "shell" "bash") | nindent 2 }}
  env:
    - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
    - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
    - {name: POD_DOMAIN, value: {{ include "loomcache.podDomain" . }}}
    - {name: SERVICE_HOST, value: {{ $fullname }}}
    - {name: SERVICE_PORT, value: {{ .Values.service.ports.redis | quote }}}
  volumeMounts:
    - {name: scratch, mountPath: /scratch}
    - {name: wal-data, mountPath: /var/lib/loomcache/wal}
- name: restore-download
  {{- include "loomcache.toolContainer" (dict "root" . "image" .Values.backup.rcloneImage) | nindent 2 }}
  {{- include "loomcache.script" (dict "root" . "name" "s3-keys restore-download") | nindent 2 }}
  env:
    - {name: FILE, value: {{ quote .Values.restore.file }}}
    {{- if .Values.restore.existingClaim }}
    - {name: PASSWORD, valueFrom: {secretKeyRef: {name: {{ $fullname }}, key: restore}}}
    - {name: REMOTE, value: ":webdav:"}
    - {name: RCLONE_WEBDAV_URL, value: "http://{{ $fullname }}-restore:8080"}
    - {name: RCLONE_WEBDAV_USER, value: restore}
    {{- else }}
    {{- include "loomcache.s3Env" (dict "s3" .Values.restore.s3 "prefix" .Values.restore.s3.prefix) | nindent 4 }}
    {{- end }}
  {{- with .Values.restore.s3.existingSecret }}
  # The Secret is optional, so that the pods can still restart after it has been deleted.
  envFrom: [{secretRef: {name: {{ tpl . $ }}, optional: true}}]
  {{- end }}
  volumeMounts: [{name: scratch, mountPath: /scratch}]
- name: restore
  {{- include "loomcache.toolContainer" (dict "root" .) | nindent 2 }}
  {{- include "loomcache.script" (dict "root" . "name" "restore") | nindent 2 }}
  volumeMounts:
    - {name: scratch, mountPath: /scratch}
    - {name: wal-data, mountPath: /var/lib/loomcache/wal}
{{- end }}
