# This Service gives each pod a DNS name, and is the source for discovery. It includes pods that are
# not ready, because the cluster could not form otherwise.
apiVersion: v1
kind: Service
metadata: {{- include "loomcache.metadata" (dict "root" . "suffix" "-headless" "labels" (dict "loomcache-service" "nodes")) | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "loomcache.selectorLabels" . | nindent 4 }}
  ports:
    - {name: cache, port: 7654, targetPort: cache}
    - {name: peer, port: 17654, targetPort: peer}
    - {name: metrics, port: 9090, targetPort: metrics}
    - {name: health, port: 8080, targetPort: health}
---
# Clients use this Service, which selects any ready pod. A node forwards commands to the leader.
apiVersion: v1
kind: Service
metadata: {{- include "loomcache.metadata" (dict "root" . "annotations" .Values.service.annotations) | nindent 2 }}
spec:
  type: {{ .Values.service.type }}
  {{- with .Values.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector: {{- include "loomcache.selectorLabels" . | nindent 4 }}
  ports:
    - {name: cache, port: {{ .Values.service.ports.redis }}, targetPort: cache{{ with .Values.service.nodePorts.redis }}, nodePort: {{ . }}{{ end }}}
    {{- if .Values.memcached.enabled }}
    - {name: memcached, port: {{ .Values.service.ports.memcached }}, targetPort: memcached{{ with .Values.service.nodePorts.memcached }}, nodePort: {{ . }}{{ end }}}
    {{- end }}
    {{- range $name, $protocol := omit (include "loomcache.protocols" . | fromJson) "memcached" }}
    - {name: {{ $name }}, port: {{ int $protocol.port }}, targetPort: {{ $name }}}
    {{- end }}
