# docs/kubernetes.md explains the chart. A misspelled key is refused.

# The image is not published. Build it with `make image`, and push it to your registry.
image:
  repository: millrace
  tag: latest
  pullPolicy: IfNotPresent
  pullSecrets: [] # names of Secrets

# The number of pods. Pod N has the node id N.
replicas: 3
# The first pods vote in the metadata quorum, at most so many: 1, 3, 5 or 7. It cannot be lowered.
voters: 3
# The ids that `millrace cluster decommission` has taken out. Lowering `replicas` needs them.
# Remove an id when its pod is added again.
decommissioned: []

# Separate controllers, in a StatefulSet of their own. The other pods are then only brokers, and do not
# vote. Controller N has the node id 9000 + N.
controllers:
  # 0, 1, 3, 5 or 7. It cannot be lowered, and not be raised from 0 after the installation.
  replicas: 0
  storage:
    size: 2Gi
    className: "" # the default is storage.className
  resources:
    requests:
      cpu: 100m
      memory: 512Mi
    limits:
      memory: 512Mi

# Only the pods of the cluster may reach port 9093. Everybody may reach the other ports. Policies add
# up, so leave it off if yours limit those.
networkPolicy: false

# Settings of the brokers, such as `num.partitions: 6`. A change restarts one pod after the other.
# They become arguments of the pods, so take passwords from a Secret with `config.providers`.
config: {}

security:
  # TLS, logins and ACLs. It cannot be changed after the installation.
  enabled: true
  # A Secret with the files of `millrace cluster secrets`. Without it the chart creates one.
  # Argo CD and `helm template` need it, because they would generate a new one each time.
  existingSecret: ""
  # Further names or addresses for the certificates of the brokers.
  certificateNames: []

# The schema registry, at port 8081 of the Service for clients. It has the security of the brokers.
schemas:
  enabled: false

# One volume for each pod. Kubernetes does not let an upgrade change these values.
storage:
  size: 20Gi
  className: "" # the default class

# These defaults let three pods fit into a small cluster. For production, docs/production.md has the
# formulas, and advises 4Gi: with 2Gi the broker halves its limits for requests, groups and offsets.
# Memory above the needs of the broker is page cache. A limit for the CPU would add latency.
resources:
  requests:
    cpu: 500m
    memory: 2Gi
  limits:
    memory: 2Gi

# `preferred` also runs on a single machine. `required` leaves a pod pending instead.
spread:
  zones: preferred # the same number of pods in each zone
  nodes: preferred # one pod on each node

# The label of the pod that becomes broker.rack. Kubernetes 1.35 copies this one from the node.
rackLabel: topology.kubernetes.io/zone

# A Service for each pod, for clients outside of Kubernetes.
external:
  enabled: false
  type: NodePort # or LoadBalancer
  # NodePort: pod N has the port firstNodePort + N.
  firstNodePort: 31090
  # LoadBalancer: the port of each load balancer.
  port: 9094
  # The name or address at which clients reach each pod, in the order of the pods.
  # NodePort without hosts uses the address of the node on which the pod runs.
  hosts: []
  # For each Service. `{host}` in a value becomes the host of its pod.
  annotations: {}
  loadBalancerSourceRanges: []

# A bucket in S3, or a directory that extraVolumes gives to all pods.
bucket:
  # millrace.bucket of the brokers, such as s3://name/prefix. Leave it empty for backups alone.
  url: ""
  # These six apply to the brokers and to the backups.
  endpoint: "" # for another server than Amazon S3
  region: ""
  credentials: "" # `instance` allows the role of the node, or EKS Pod Identity
  checksum: "" # crc32c or md5
  addressing: "" # path or virtual
  encryption: "" # AES256, aws:kms or aws:kms=KEY, if a policy demands it
  # A Secret with the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  existingSecret: ""

# A CronJob that runs `millrace backup`.
backup:
  schedule: "" # such as "*/5 * * * *"; empty: no backups
  url: "" # the default is bucket.url
  keep: "" # earlier states, such as 7d; 0 removes them; empty: as in the last run, and none at first
  keepDeleted: "" # such as 7d
  suspend: false
  resources:
    requests:
      cpu: 100m
      memory: 512Mi

# Objects for the Prometheus Operator and for Grafana.
metrics:
  serviceMonitor: false
  interval: 15s
  # For the ServiceMonitor and the PrometheusRule, such as `release: kube-prometheus-stack`.
  labels: {}
  # --set-file metrics.alerts=deploy/alerts.yaml creates a PrometheusRule.
  alerts: ""
  # --set-file metrics.dashboard=deploy/dashboard.json creates a ConfigMap for Grafana's sidecar.
  dashboard: ""

# OpenShift chooses the ids itself: set runAsUser, runAsGroup and fsGroup to null there.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault

# The label app.kubernetes.io/name, and the suffix of the names. The default is millrace, or the
# alias of a subchart. Neither of these two values can be changed after the installation.
nameOverride: ""
fullnameOverride: ""
clusterDomain: cluster.local
podLabels: {}
podAnnotations: {}
priorityClassName: ""
serviceAccountName: "" # of the brokers and the backups, for a role that may use the bucket
nodeSelector: {}
nodeAffinity: {}
tolerations: []
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
