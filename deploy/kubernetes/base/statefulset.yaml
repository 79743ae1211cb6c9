apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: loomcache
spec:
  serviceName: loomcache-headless
  replicas: 3
  # OrderedReady would deadlock, because the first pod is not ready until there is a quorum. Rolling
  # updates still replace one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels:
      app.kubernetes.io/name: loomcache
  template:
    metadata:
      labels:
        app.kubernetes.io/name: loomcache
    spec:
      # Otherwise Kubernetes would set LOOMCACHE_PORT=tcp://... for the Service named loomcache.
      enableServiceLinks: false
      automountServiceAccountToken: false
      # This covers preStop (5 s) and the time limits of the eight shutdown phases (48 s). See
      # docs/guides/installation.md.
      terminationGracePeriodSeconds: 75
      securityContext:
        runAsNonRoot: true
        runAsUser: 7654
        runAsGroup: 7654
        fsGroup: 7654
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      # If two pods share a machine, a failure of that machine loses the quorum. ScheduleAnyway
      # still allows a test on a single machine.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: &nodes
            matchLabels:
              app.kubernetes.io/name: loomcache
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: *nodes
      containers:
        - name: loomcache
          image: loomcache:1.0
          imagePullPolicy: IfNotPresent
          args: [/etc/loomcache/loomcache.ini]
          env:
            - name: LOOMCACHE_NODE_ID
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            # Other nodes connect to this DNS name, which stays the same when the pod's IP address
            # changes.
            - name: LOOMCACHE_CLUSTER_HOST
              value: $(LOOMCACHE_NODE_ID).loomcache-headless
            # The overlay selects the discovery plugin. The dns plugin queries the SRV records of
            # this Service, and the env plugin reads the list. The list needs only the initial
            # nodes. A later node contacts any of them, and is then recorded in the cluster's
            # membership table.
            - {name: LOOMCACHE_DISCOVERY_DNS_NAME, value: loomcache-headless}
            - name: LOOMCACHE_NODES
              value: >-
                loomcache-0=loomcache-0.loomcache-headless:7654,
                loomcache-1=loomcache-1.loomcache-headless:7654,
                loomcache-2=loomcache-2.loomcache-headless:7654
          ports:
            - {name: cache, containerPort: 7654}
            - {name: peer, containerPort: 17654}
            - {name: metrics, containerPort: 9090}
            - {name: health, containerPort: 8080}
          # Liveness requires only that the process responds, because a restart cannot restore a
          # quorum. During recovery a node is live but not ready.
          startupProbe:
            httpGet: {path: /livez, port: health}
            periodSeconds: 1
            timeoutSeconds: 2
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /livez, port: health}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /readyz, port: health}
            periodSeconds: 5
            timeoutSeconds: 2
            failureThreshold: 2
          lifecycle:
            preStop:
              # Wait until the pod is removed from the Service endpoints, so that no client finds a
              # closed port.
              exec: {command: [sleep, "5"]}
          resources:
            requests: {cpu: "1", memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: config, mountPath: /etc/loomcache, readOnly: true}
            - {name: wal-data, mountPath: /var/lib/loomcache/wal}
      volumes:
        - name: config
          configMap: {name: loomcache-config}
  volumeClaimTemplates:
    - metadata:
        name: wal-data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
