{{- if and .Values.restore.enabled .Values.restore.existingClaim }}
{{- $labels := include "loomcache.toolLabels" (dict "root" . "role" "restore") }}
# This pod serves the claim with the backups to the first node. The nodes cannot mount the claim
# themselves, because they would all mount it, and most volumes attach to only one machine.
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "loomcache.metadata" (dict "root" . "suffix" "-restore") | nindent 2 }}
spec:
  strategy: {type: Recreate}
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    metadata:
      labels: {{- $labels | nindent 8 }}
    spec:
      {{- include "loomcache.podSpec" . | nindent 6 }}
      automountServiceAccountToken: false
      containers:
        - name: server
          {{- include "loomcache.toolContainer" (dict "root" . "image" .Values.backup.rcloneImage) | nindent 10 }}
          command: [rclone, serve, webdav, /backups, --addr, ":8080", --read-only, --config, "", --user, restore]
          env:
            - {name: RCLONE_PASS, valueFrom: {secretKeyRef: {name: {{ include "loomcache.fullname" . }}, key: restore}}}
          ports: [{name: http, containerPort: 8080}]
          readinessProbe: {tcpSocket: {port: http}, periodSeconds: 2}
          volumeMounts: [{name: backups, mountPath: /backups, readOnly: true}]
      volumes:
        - name: backups
          persistentVolumeClaim: {claimName: {{ tpl .Values.restore.existingClaim . }}}
---
apiVersion: v1
kind: Service
metadata: {{- include "loomcache.metadata" (dict "root" . "suffix" "-restore") | nindent 2 }}
spec:
  selector: {{- $labels | nindent 4 }}
  ports: [{name: http, port: 8080, targetPort: http}]
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "loomcache.metadata" (dict "root" . "suffix" "-restore") | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- $labels | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "loomcache.selectorLabels" . | nindent 14 }}
{{- end }}
{{- end }}
