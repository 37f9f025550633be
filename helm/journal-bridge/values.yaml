# docs/operations/deploy.md explains these values, with examples.

# bridge's configuration file, verbatim (docs/reference/configuration.md). It is stored in a ConfigMap, so
# refer to secrets with url_file, kafka.property_files or ${VAR}. Unless it sets them, the pods run
# with service.port 8080, service.host 0.0.0.0 and relay.on_fatal hold.
config: {}
#  app: shop
#  kafka:
#    bootstrap_servers: kafka:9092
#  journals:
#    orders:
#      url_file: /etc/bridge/secrets/orders-db/url
#      layout: bridge
#  records:
#    format: avro
#    schemas: /etc/bridge/schemas
#  schema_registry:
#    url: http://registry:8081

# Avro schemas by event type, as strings or mappings. Each becomes /etc/bridge/schemas/TYPE.avsc.
schemas: {}

nameOverride: ""
fullnameOverride: ""
# Added to every object and pod.
commonLabels: {}
# Leaves runAsUser, runAsGroup and fsGroup out, so that OpenShift assigns them.
openshift: false

# Shared with a parent chart.
global: {}
#  imageRegistry: mirror.example.com  # replaces the registry of every `image.repository`
#  imagePullSecrets: [mirror]

# ---- Pod settings. They apply to all pods. `relay`, `init`, `test`, `maintenance` and each projection
# ---- can set them again: mappings are merged, lists marked "appended" grow, anything else is replaced.
# ---- null removes a setting, or a key in it, but for image and logLevel.

image:
  # Build it with `make image` and push it to your registry.
  repository: journal-bridge
  # Default: the chart's appVersion.
  tag: ""
  # sha256:...; takes precedence over the tag.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []
# debug, info, warning or error.
logLevel: info
# Names of existing Secrets. Each key becomes the file /etc/bridge/secrets/NAME/KEY. Appended.
secretMounts: []
# Appended; a later variable replaces an earlier one of the same name.
env: []
# Appended.
envFrom: []
# Appended.
extraVolumes: []
# Appended.
extraVolumeMounts: []
# Containers that run beside bridge, in Jobs too, such as a database proxy or the token refresher of
# examples/rds-iam-values.yaml. They need Kubernetes 1.29.
# Without a securityContext, they get the one below. Appended.
sidecars: []
# Containers that run before bridge, after the sidecars have started. Appended.
initContainers: []
# The size limit of /tmp, such as 1Gi. Default: none.
tmpSizeLimit: ""
resources:
  requests:
    cpu: 100m
    memory: 256Mi
  limits:
    memory: 1Gi
podAnnotations: {}
podLabels: {}
# Any uid works.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  # Secret files are readable by this group only.
  fsGroup: 65532
  seccompProfile:
    type: RuntimeDefault
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
nodeSelector: {}
tolerations: []
affinity: {}
# Default: spread the pods of each Deployment over nodes and zones where possible.
topologySpreadConstraints: []
priorityClassName: ""
# While the brokers are down, a stop can take 60 s.
terminationGracePeriodSeconds: 70
# Relays and projections only.
startupProbe:
  periodSeconds: 2
  timeoutSeconds: 5
  failureThreshold: 60
livenessProbe:
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
readinessProbe:
  periodSeconds: 5
  timeoutSeconds: 5
  failureThreshold: 2
deploymentAnnotations: {}
# Default: rollingUpdate with maxSurge 1 and maxUnavailable 0.
strategy: {}

# The lists marked "appended", for only the pods that connect to one journal's database: its relays,
# its init Job, its test pod and a maintenance Job. Other pods then run without that journal's URL.
journals: {}
#  orders:
#    secretMounts: [orders-db]

# ---- Workloads

# One Deployment per journal.
relay: {}
#  replicas: 2  # default: config.relay.shards, plus one standby

# One Deployment per entry, running `journal-bridge project TARGET` from your own image.
projections: {}
#  order-totals:
#    target: totals:order_totals
#    image: {repository: registry.example.com/shop-projections, tag: "1.4"}
#    replicas: 1  # null leaves it to an autoscaler

# One Job per journal that runs `journal-bridge init` before each install and upgrade.
init:
  enabled: false
  activeDeadlineSeconds: 240
  backoffLimit: 2
  journals: {}
  #  orders:
  #    enabled: true
  #    urlFile: /etc/bridge/secrets/orders-owner/url  # URL of a role that owns the table
  #    relayRole: relay                               # the role to grant the relay's privileges to
  # secretMounts: [orders-owner]

# The pod of `helm test`, which runs `journal-bridge check --connect`.
test: {}

# A Job that runs one command. Give it an id to keep it in Git, or render it for kubectl:
#   helm template ... --set maintenance.args='cursors show' --show-only templates/maintenance.yaml
maintenance:
  # Arguments of journal-bridge: a list, or a string that is split at spaces.
  args: []
  # Ends the Job's name, and makes it part of the release. The command runs once for each id.
  id: ""
  # The command's default journal, whose secrets the Job gets. Default: the only one.
  journal: ""
  # Adds the settings of `init`, and connects with the journal's `urlFile` there.
  asOwner: false
  # Uses this projection's image and settings instead of the relays'.
  projection: ""
  # activeDeadlineSeconds: 3600

# ---- Other objects

serviceAccount:
  create: true
  # Default: the release's full name, or "default" if create is false.
  name: ""
  # For workload identity, such as eks.amazonaws.com/role-arn.
  annotations: {}

podDisruptionBudget:
  enabled: true
  maxUnavailable: 1

networkPolicy:
  enabled: false
  # Peers that may reach the service port, such as Prometheus. Empty: none. Probes always pass.
  ingressFrom: []
  # Egress rules for brokers and databases; DNS is added. Empty: egress is not restricted.
  egress: []

# Needs the Prometheus Operator. All pods of the release get the label job="NAMESPACE/FULLNAME".
podMonitor:
  enabled: false
  # Labels that your Prometheus selects PodMonitors by.
  labels: {}
  interval: 30s
  scrapeTimeout: 10s
  relabelings: []
  metricRelabelings: []

# The alerts of files/alerts.yaml. Needs the Prometheus Operator.
prometheusRule:
  enabled: false
  # Labels that your Prometheus selects rules by.
  labels: {}
  # Added to every alert, for routing.
  alertLabels: {}
  # Names of alerts to leave out.
  disabled: []
  # URL of the repository's root. With it, each alert gets the annotation runbook_url.
  runbookBaseUrl: ""

# files/dashboard.json in a ConfigMap, for Grafana's sidecar.
dashboard:
  enabled: false
  labels:
    grafana_dashboard: "1"
  annotations: {}

# A Strimzi KafkaUser. Its Secret is mounted at /etc/bridge/kafka-user.
kafkaUser:
  enabled: false
  # Strimzi before 0.49 needs kafka.strimzi.io/v1beta2.
  apiVersion: kafka.strimzi.io/v1
  # Name of the Kafka resource.
  cluster: ""
  # Also the user name. Default: the release's full name.
  name: ""
  # scram-sha-512 or tls.
  authentication: scram-sha-512
  # Name of the Secret, if the User Operator has a secretPrefix. Default: the user name.
  secretName: ""
  # The list that `bridge acls --format strimzi` prints.
  acls: []

# Further manifests, as objects or strings. Both are rendered as templates.
extraObjects: []
