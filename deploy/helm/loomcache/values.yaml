# A comment that begins with "--" describes a value, and "@schema" restricts it. The script
# scripts/generate-chart derives values.schema.json and the table in README.md from this file.

# -- `replication` is a Raft cluster that loses no acknowledged write. `cache` shards one copy of
# each key over the memory of the pods. `standalone` is one pod. An upgrade cannot change it.
# @schema {enum: [replication, cache, standalone]}
architecture: replication
# -- The number of pods. Change it to scale up or down. `standalone` runs one pod at most.
# @schema {minimum: 0, maximum: 128}
replicaCount: 3
# -- Replaces the name of the chart in labels and in the names of objects.
nameOverride: ""
# -- Replaces the name of the StatefulSet and of the client Service.
fullnameOverride: ""
# -- The DNS domain of the Kubernetes cluster. If it is empty, nodes announce short names, which
# only clients in the same namespace can resolve.
clusterDomain: cluster.local
# -- Labels for all objects.
commonLabels: {}
# -- Annotations for all objects.
commonAnnotations: {}

image:
  # -- The registry of the image. `global.imageRegistry` takes precedence.
  registry: ""
  # -- The repository of the image.
  repository: loomcache
  # -- The tag of the image. The default is the `appVersion` of the chart.
  tag: ""
  # -- The digest of the image. It takes precedence over the tag.
  digest: ""
  # -- The pull policy of all images.
  # @schema {enum: [Always, IfNotPresent, Never]}
  pullPolicy: IfNotPresent
  # -- The names of Secrets for pulling images, in addition to `global.imagePullSecrets`.
  pullSecrets: []

# -- Any settings of the INI file, by section, such as `{eviction: {policy: sieve}}`. A change
# is checked first, and then restarts the pods one by one. `exporter.plugins` and `plugins.load` add
# to the chart's own lists. The port of each `protocol.NAME` is added to the client Service.
# @schema {additionalProperties: {type: object}}
configuration: {}
# -- Third-party plugins that are not in `image`, as a list of `{image, files, libraries}`. The image
# must have a shell. The nodes load the `files` as plugins. The `libraries` are the shared libraries
# that these need, under the names that `ldd` shows. Select the plugins in `configuration`.
# @schema {items: {type: object, required: [image, files], additionalProperties: false,
# properties: {image: {type: string}, files: {type: array, minItems: 1, items: {type: string}},
# libraries: {type: array, items: {type: string}}}}}
plugins: []

auth:
  # -- Whether clients need a password.
  enabled: true
  # -- The password. If it is empty, the chart generates one and keeps it during upgrades.
  password: ""
  # -- Another accepted password, for use while `auth.password` is being replaced.
  secondPassword: ""
  # -- An existing Secret with the password. This value is a template.
  existingSecret: ""
  # -- The key of the password in `auth.existingSecret`.
  existingSecretPasswordKey: password
  # -- The key of another accepted password in `auth.existingSecret`.
  existingSecretSecondPasswordKey: ""
  acl:
    # -- Whether the users in `auth.acl.users` are defined.
    enabled: false
    # -- ACL users, as a list of `{username, password, enabled, commands, keys, channels}`. A
    # missing password is generated. Missing permissions allow nothing.
    # @schema {items: {type: object, required: [username], additionalProperties: false, properties: {
    # username: {type: string, pattern: "^[A-Za-z0-9][A-Za-z0-9_.-]*$", not: {const: default}},
    # password: {type: string}, enabled: {enum: ["on", "off", true, false]},
    # commands: {type: string}, keys: {type: string}, channels: {type: string}}}}
    users: []
    # -- An existing Secret with the users' passwords. Its keys are the user names.
    userSecret: ""

memcached:
  # -- Whether the nodes also serve the memcached protocol. It uses TLS if `tls.enabled` is true.
  enabled: false
  # -- The database of the memcached clients, from 0 to 15. It has no default, because `flush_all`
  # empties it.
  # @schema {type: [integer, string], minimum: 0, maximum: 15, maxLength: 0}
  database: ""
  # -- The ACL user of memcached clients that do not log in: `default`, or one of `auth.acl.users`.
  # If it is empty, `auth.enabled` makes them log in with SASL.
  user: ""

cluster:
  # -- The number of copies of each key. Use an odd number. The chart refuses
  # a smaller `replicaCount`, except 0.
  # @schema {minimum: 1, maximum: 7}
  replicas: 3
  # -- The discovery plugin: `kubernetes`, `dns`, or any other, whose options then belong into
  # `configuration`. `dns` needs no Role, but it does not know zones. Except with `kubernetes`, a
  # scale-down must remove one pod at a time, each followed by `loomctl cluster remove`.
  # @schema {pattern: "^[a-z0-9_]{1,47}$"}
  discovery: kubernetes
  secret:
    # -- Whether nodes must prove that they have a shared secret.
    enabled: true
    # -- The shared secret. If it is empty, the chart generates one and keeps it during upgrades.
    value: ""
    # -- Another accepted secret, for use while `cluster.secret.value` is being replaced.
    secondValue: ""
    # -- An existing Secret with the shared secret. This value is a template.
    existingSecret: ""
    # -- The key of the shared secret in `cluster.secret.existingSecret`.
    existingSecretKey: cluster
    # -- The key of another accepted secret in `cluster.secret.existingSecret`.
    existingSecretSecondKey: ""

tls:
  # -- Whether the client, peer, health and metrics ports use TLS.
  enabled: false
  # -- An existing Secret with `tls.crt`, `tls.key` and `ca.crt`. This value is a template.
  existingSecret: ""
  certManager:
    # -- Whether cert-manager issues and renews the certificate.
    enabled: false
    # -- The issuer, as `{kind, name}`. If it is empty, the chart creates a CA for this release.
    issuerRef: {}
    # -- Additional DNS names for the certificate.
    extraDnsNames: []

persistence:
  # -- Whether each pod has a volume. `replication` requires this, and `cache` ignores it.
  enabled: true
  # -- An existing claim for `architecture=standalone`. This value is a template.
  existingClaim: ""
  # -- The size of each volume. To change it, see "Enlarge the volumes" in the guide.
  size: 10Gi
  # -- The storage class. The default is `global.defaultStorageClass`, or else that of the cluster.
  storageClass: ""
  # -- The access modes of each volume.
  accessModes: [ReadWriteOnce]
  # -- Annotations for the claims.
  annotations: {}

# -- The resources of a node. The memory limit determines `storage.max_memory`. A CPU limit
# determines `server.threads`, which is otherwise 2.
resources:
  requests: {cpu: 250m, memory: 1Gi}
  limits: {memory: 1Gi}
# -- The security context of all pods. The default meets the "restricted" Pod Security Standard.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 7654
  runAsGroup: 7654
  fsGroup: 7654
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
# -- The security context of all containers.
containerSecurityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
# -- The timing of the startup probe. It must cover the first start after a restore.
startupProbe: {periodSeconds: 1, timeoutSeconds: 2, failureThreshold: 600}
# -- The timing of the liveness probe.
livenessProbe: {periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 3}
# -- The timing of the readiness probe.
readinessProbe: {periodSeconds: 5, timeoutSeconds: 2, failureThreshold: 2}
# -- The update strategy of the StatefulSet. Only one pod may be replaced at a time.
updateStrategy: {type: RollingUpdate}
# -- A rolling update continues when the restarted pod has been ready for this long.
minReadySeconds: 5
# -- The time that a pod has to stop. In a scale-down, all but 90 s are for moving its replicas.
# @schema {minimum: 100}
terminationGracePeriodSeconds: 330
# -- Labels for the pods of the nodes.
podLabels: {}
# -- Annotations for the pods of the nodes.
podAnnotations: {}
# -- The priority class of the nodes.
priorityClassName: ""
# -- The node selector of all pods.
nodeSelector: {}
# -- The tolerations of all pods.
tolerations: []
# -- The affinity of the nodes.
affinity: {}
# -- Replaces the default constraints, which prefer different machines and zones.
topologySpreadConstraints: []
# -- Additional environment variables of a node.
extraEnvVars: []
# -- Additional volumes of a node.
extraVolumes: []
# -- Additional volume mounts of a node.
extraVolumeMounts: []
# -- Additional containers in the pods of the nodes. This value is a template.
sidecars: []

service:
  # -- The type of the client Service.
  # @schema {enum: [ClusterIP, NodePort, LoadBalancer]}
  type: ClusterIP
  ports:
    # -- The port of the client Service. Use 6379 for applications that expect the port of Redis.
    # @schema {minimum: 1, maximum: 65535}
    redis: 7654
    # -- The port of the client Service for the memcached protocol.
    # @schema {minimum: 1, maximum: 65535}
    memcached: 11211
  nodePorts:
    # -- The node port of the Redis protocol. If it is empty, Kubernetes chooses one.
    # @schema {type: [integer, string], minimum: 1, maximum: 65535, pattern: "^[0-9]*$"}
    redis: ""
    # -- The node port of the memcached protocol. If it is empty, Kubernetes chooses one.
    # @schema {type: [integer, string], minimum: 1, maximum: 65535, pattern: "^[0-9]*$"}
    memcached: ""
  # -- The networks that may use a `LoadBalancer` Service, such as `10.0.0.0/8`.
  # @schema {items: {type: string}}
  loadBalancerSourceRanges: []
  # -- Annotations for the client Service.
  annotations: {}

serviceAccount:
  # -- Whether the chart creates the service account that `kubernetes` discovery uses.
  create: true
  # -- The name of the service account. The default is the name of the StatefulSet.
  name: ""
  # -- Annotations for the service account.
  annotations: {}

rbac:
  # -- Whether the chart creates the Roles for `kubernetes` discovery, and for generating secrets
  # after `helm template`.
  create: true

pdb:
  # -- Whether a disruption budget lets only one pod be evicted at a time.
  create: true

networkPolicy:
  # -- Whether a network policy restricts the client and peer ports.
  enabled: true
  # -- Whether every source may use the client ports. If false, a client pod must be in the same
  # namespace and have the label `FULLNAME-client: "true"`.
  allowExternal: true
  # -- Additional ingress rules.
  extraIngress: []

metrics:
  # -- Whether the nodes serve Prometheus metrics on port 9090.
  enabled: true
  serviceMonitor:
    # -- Whether the chart creates a ServiceMonitor for the Prometheus operator.
    enabled: false
    # -- The scrape interval.
    interval: 15s
    # -- Labels by which Prometheus selects the ServiceMonitor.
    additionalLabels: {}
  prometheusRule:
    # -- Whether the chart creates the alert rules for this release. They need the ServiceMonitor.
    enabled: false
    # -- Labels by which Prometheus selects the rules.
    additionalLabels: {}
    # -- Additional rules.
    rules: []
  dashboard:
    # -- Whether the chart creates a ConfigMap with the Grafana dashboard.
    enabled: false
    # -- Labels by which Grafana's sidecar selects the ConfigMap.
    labels: {grafana_dashboard: "1"}
  otlp:
    # -- The URL to which the nodes push OpenTelemetry metrics, such as
    # `http://collector:4318/v1/metrics`. Other options belong into `configuration`.
    endpoint: ""

backup:
  # -- Whether a CronJob makes backups. They go to S3 if `backup.s3.bucket` is set, and else to a
  # volume.
  enabled: false
  # -- The schedule, in cron syntax. The alert rules expect at least one backup a day.
  schedule: "0 3 * * *"
  # -- The number of backups to keep.
  # @schema {minimum: 1}
  keep: 7
  # -- A backup fails if it takes longer than this.
  activeDeadlineSeconds: 3600
  # -- The image that copies files for backups and restores. It must contain `rclone` and `sh`.
  rcloneImage: rclone/rclone:1.73.3
  # -- The resources of the containers that back up, restore and test.
  resources:
    requests: {cpu: 50m, memory: 128Mi}
    limits: {memory: 512Mi}
  # -- The service account of the backup pods, for access to S3 without keys.
  serviceAccountName: ""
  s3:
    # -- The bucket, which must exist.
    bucket: ""
    # -- The directory in the bucket. The default is `NAMESPACE/FULLNAME`.
    prefix: ""
    # -- The URL of the server. If it is empty, Amazon S3 is used.
    endpoint: ""
    # -- The region of the bucket.
    region: ""
    # -- A Secret with `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`. It can also set any
    # `RCLONE_S3_` variable.
    existingSecret: ""
  persistence:
    # -- An existing claim for the backups. Otherwise the chart creates `FULLNAME-backup`, which
    # outlives the release.
    existingClaim: ""
    # -- The size of the claim.
    size: 50Gi
    # -- The storage class of the claim.
    storageClass: ""

restore:
  # -- Whether a new release starts from a backup. Pods that have data ignore this.
  enabled: false
  # -- The name of the backup file. The default is the newest backup.
  file: ""
  # -- A claim with backups, such as `OLD_FULLNAME-backup`. Set this or `restore.s3.bucket`.
  existingClaim: ""
  s3:
    # -- The bucket with the backups.
    bucket: ""
    # -- The directory in the bucket, such as `NAMESPACE/OLD_FULLNAME`.
    prefix: ""
    # -- The URL of the server. If it is empty, Amazon S3 is used.
    endpoint: ""
    # -- The region of the bucket.
    region: ""
    # -- A Secret like `backup.s3.existingSecret`.
    existingSecret: ""
