# scripts/generate-chart derives this file from the Helm chart. Do not edit it.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: loomcache
  labels:
    app.kubernetes.io/name: loomcache
    app.kubernetes.io/part-of: loomcache
spec:
  serviceName: loomcache-headless
  replicas: 3
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  minReadySeconds: 5
  selector:
    matchLabels:
      app.kubernetes.io/name: loomcache
  template:
    metadata:
      labels:
        app.kubernetes.io/name: loomcache
    spec:
      enableServiceLinks: false
      securityContext:
        fsGroup: 7654
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 7654
        runAsNonRoot: true
        runAsUser: 7654
        seccompProfile:
          type: RuntimeDefault
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 330
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels:
            app.kubernetes.io/name: loomcache
      - maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels:
            app.kubernetes.io/name: loomcache
      containers:
      - name: loomcache
        image: loomcache:1.0
        imagePullPolicy: IfNotPresent
        terminationMessagePolicy: FallbackToLogsOnError
        args:
        - /etc/loomcache/loomcache.ini
        env:
        - name: LOOMCACHE_NODE_ID
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: LOOMCACHE_NODE_MACHINE
          valueFrom:
            fieldRef:
              fieldPath: spec.nodeName
        - name: LOOMCACHE_CLUSTER_HOST
          value: $(LOOMCACHE_NODE_ID).loomcache-headless
        - name: LOOMCACHE_DISCOVERY_DNS_NAME
          value: loomcache-headless
        - name: LOOMCACHE_DISCOVERY_KUBERNETES_SERVICE
          value: loomcache-headless
        - name: LOOMCACHE_PLUGINS_OPTIONAL_VARIABLES
          value: LOOMCACHE_DISCOVERY_DNS_NAME, LOOMCACHE_DISCOVERY_KUBERNETES_SERVICE, LOOMCACHE_NODES,
            LOOMCACHE_HEALTH_BIND, LOOMCACHE_EXPORTER_PROMETHEUS_BIND, LOOMCACHE_PERSISTENCE_DIR
        - name: LOOMCACHE_NODES
          value: loomcache-0=loomcache-0.loomcache-headless:7654, loomcache-1=loomcache-1.loomcache-headless:7654,
            loomcache-2=loomcache-2.loomcache-headless:7654
        ports:
        - name: cache
          containerPort: 7654
        - name: peer
          containerPort: 17654
        - name: metrics
          containerPort: 9090
        - name: health
          containerPort: 8080
        livenessProbe:
          httpGet:
            path: /livez
            port: health
            scheme: HTTP
          failureThreshold: 3
          periodSeconds: 10
          timeoutSeconds: 5
        readinessProbe:
          httpGet:
            path: /readyz
            port: health
            scheme: HTTP
          failureThreshold: 2
          periodSeconds: 5
          timeoutSeconds: 2
        startupProbe:
          httpGet:
            path: /livez
            port: health
            scheme: HTTP
          failureThreshold: 600
          periodSeconds: 1
          timeoutSeconds: 2
        lifecycle:
          preStop:
            exec:
              command:
              - sleep
              - '5'
        resources:
          limits:
            memory: 2Gi
          requests:
            cpu: '1'
            memory: 2Gi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - name: config
          mountPath: /etc/loomcache
          readOnly: true
        - name: wal-data
          mountPath: /var/lib/loomcache/wal
      volumes:
      - name: config
        configMap:
          name: loomcache-config
  volumeClaimTemplates:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      name: wal-data
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 25Gi
