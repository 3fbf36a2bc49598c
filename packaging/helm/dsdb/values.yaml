# See docs/guides/kubernetes.md.

image:
  # Required. No image is published, so build the Dockerfile and push the image to your registry.
  repository: ""
  # Defaults to the chart's appVersion. Quote a tag such as "1.10", which YAML would read as the number 1.1.
  tag: ""
  # A digest such as sha256:0123..., which takes precedence over the tag.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# These replace "dsdb" in the names of the objects, or the whole name. Do not change them after the installation,
# because the names of the volumes depend on them.
nameOverride: ""
fullnameOverride: ""

# Run `dsdb node remove` for the pods with the highest ordinals before you lower this number.
# The exception is 0, which stops the cluster and keeps its volumes.
replicas: 3
# The number of processes in each pod, which share its memory limit. Request one CPU for each. "auto" counts the cores
# of the host, unless there is a CPU limit.
processes: 1

# A Secret with the keys cluster-secret (at least 16 bytes) and admin-password. By default, the chart generates one.
# Required with `helm template` and Argo CD, which would generate different values every time.
existingSecret: ""
# The administrator and the optional database are created once, when the cluster is bootstrapped.
adminUser: admin
database: ""

# Lets a pod with an empty volume replace its previous node if other pods have replicas of all its shards.
replaceLostNode: false

# Starts new pods without the daemon, for commands that need a stopped node, such as `dsdbd recover`.
maintenance: false

# Additional variables for the daemon, such as DSDB_HTTP_LOG_ENABLED: "false".
# A value can also be a reference, such as {valueFrom: {secretKeyRef: {name: grafana, key: password}}}.
env: {}
extraVolumes: []
extraVolumeMounts: []

# Kubernetes does not allow these values to change after the installation.
persistence:
  size: 20Gi
  # Defaults to the cluster's default storage class.
  storageClass: ""

# The daemon derives its memory budget from the limit. A CPU limit would delay heartbeats, so there is none.
resources:
  requests: {cpu: 500m, memory: 2Gi}
  limits: {memory: 2Gi}

service:
  type: ClusterIP
  annotations: {}
clusterDomain: cluster.local

# The pod field that provides the DSDB zone. Use spec.nodeName to treat every host as a zone, or "" for no zones.
zoneField: metadata.labels['topology.kubernetes.io/zone']
# With DoNotSchedule, a pod remains pending if it cannot be spread evenly.
# Set zones to "" if your hosts have no zone label, because the scheduler would otherwise ignore both preferences.
spread:
  zones: ScheduleAnyway
  hosts: ScheduleAnyway

backup:
  # An S3 URL, or /backup if existingClaim is set. Scheduled backups are disabled if this is empty.
  destination: ""
  interval: 24h
  keep: 7
  # A Secret with variables such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  credentialsSecret: ""
  # A ReadWriteMany claim that every pod mounts at /backup.
  existingClaim: ""

# Requires the Prometheus Operator.
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}
  # Required if env sets DSDB_HTTP_HTTPS_ENABLED.
  tlsConfig: {}

# With /ready?for=query, the Service keeps pods that can serve queries but not writes.
# The chart always adds restored=true, which keeps a replaced pod unready until the lost replicas are restored.
readinessPath: /ready?restored=true
# The pause between two pods of a rolling upgrade, in which cached DNS records expire and hints are delivered.
minReadySeconds: 35
# How long a terminating pod continues to serve requests while it is removed from the Service.
preStopSeconds: 5

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
podLabels: {}
podAnnotations: {}
serviceAccountName: ""
priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}
