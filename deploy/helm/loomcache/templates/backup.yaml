{{- if .Values.backup.enabled }}
{{- $backup := .Values.backup }}
{{- $fullname := include "loomcache.fullname" . }}
apiVersion: batch/v1
kind: CronJob
metadata: {{- include "loomcache.metadata" (dict "root" . "suffix" "-backup") | nindent 2 }}
spec:
  schedule: {{ quote $backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      activeDeadlineSeconds: {{ int $backup.activeDeadlineSeconds }}
      template:
        metadata:
          labels: {{- include "loomcache.toolLabels" (dict "root" . "role" "backup") | nindent 12 }}
        spec:
          {{- include "loomcache.podSpec" . | nindent 10 }}
          restartPolicy: Never
          automountServiceAccountToken: false
          {{- with $backup.serviceAccountName }}
          serviceAccountName: {{ . }}
          {{- end }}
          # The containers run in order, so the metric of the last backup changes only after the upload.
          initContainers:
            - name: backup
              {{- include "loomcache.toolContainer" (dict "root" .) | nindent 14 }}
              command: [loomctl, -h, $(SERVICE_HOST), -p, $(SERVICE_PORT), backup, --unconfirmed, /scratch/backup.loom]
              env: {{- include "loomcache.clientEnv" . | nindent 16 }}
              volumeMounts: {{- include "loomcache.clientMounts" . | nindent 16 }}
            - name: upload
              {{- include "loomcache.toolContainer" (dict "root" . "image" $backup.rcloneImage) | nindent 14 }}
              {{- include "loomcache.script" (dict "root" . "name" "s3-keys backup-upload") | nindent 14 }}
              env:
                - {name: NAME, value: {{ $fullname }}}
                - {name: KEEP, value: {{ int $backup.keep | quote }}}
                {{- if $backup.s3.bucket }}
                {{- $prefix := $backup.s3.prefix | default (print .Release.Namespace "/" $fullname) }}
                {{- include "loomcache.s3Env" (dict "s3" $backup.s3 "prefix" $prefix) | nindent 16 }}
                {{- else }}
                - {name: REMOTE, value: /backups}
                {{- end }}
              {{- with $backup.s3.existingSecret }}
              envFrom: [{secretRef: {name: {{ tpl . $ }}}}]
              {{- end }}
              volumeMounts:
                - {name: scratch, mountPath: /scratch}
                {{- if not $backup.s3.bucket }}
                - {name: backups, mountPath: /backups}
                {{- end }}
          containers:
            - name: confirm
              {{- include "loomcache.toolContainer" (dict "root" .) | nindent 14 }}
              command: [loomctl, -h, $(SERVICE_HOST), -p, $(SERVICE_PORT), confirm-backup]
              env: {{- include "loomcache.clientEnv" . | nindent 16 }}
              volumeMounts: {{- include "loomcache.clientMounts" . | nindent 16 }}
          volumes:
            {{- include "loomcache.clientVolumes" . | nindent 12 }}
            {{- if not $backup.s3.bucket }}
            - name: backups
              persistentVolumeClaim: {claimName: {{ tpl $backup.persistence.existingClaim . | default (print $fullname "-backup") }}}
            {{- end }}
{{- if not (or $backup.s3.bucket $backup.persistence.existingClaim) }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {{- include "loomcache.metadata" (dict "root" . "suffix" "-backup" "annotations" (dict "helm.sh/resource-policy" "keep")) | nindent 2 }}
spec:
  accessModes: [ReadWriteOnce]
  {{- with $backup.persistence.storageClass | default (.Values.global).defaultStorageClass }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests:
      storage: {{ $backup.persistence.size }}
---
# Most storage classes bind a claim only when a pod uses it, and helm --wait would wait for that
# until the first backup. This Job uses the claim at once, and checks that it is writable. A Job
# cannot be changed, so its name depends on its content.
{{- $pod := include "loomcache.bindPod" . }}
apiVersion: batch/v1
kind: Job
metadata: {{- include "loomcache.metadata" (dict "root" . "suffix" (print "-bind-" (sha256sum $pod | trunc 8))) | nindent 2 }}
spec:
  template: {{- $pod | nindent 4 }}
{{- end }}
{{- end }}

{{- define "loomcache.bindPod" -}}
metadata:
  labels: {{- include "loomcache.toolLabels" (dict "root" . "role" "bind") | nindent 4 }}
spec:
  {{- include "loomcache.podSpec" . | nindent 2 }}
  restartPolicy: Never
  automountServiceAccountToken: false
  containers:
    - name: bind
      {{- include "loomcache.toolContainer" (dict "root" .) | nindent 6 }}
      command: [test, -w, /backups]
      volumeMounts: [{name: backups, mountPath: /backups}]
  volumes:
    - name: backups
      persistentVolumeClaim: {claimName: {{ include "loomcache.fullname" . }}-backup}
{{- end }}
