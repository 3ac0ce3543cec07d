# split: consensus nodes, proxies, watch-hubs, lease-services and NATS as separate workloads.
# standalone: one StatefulSet of `holdfast` processes. The sections balancer, proxy, watchHub,
# leaseService and nats are then unused.
shape: split

# Prefix every name with the release name and add the release to every selector, so that a namespace
# can hold other workloads. false gives the names and selectors of deploy/kubernetes, and the network
# policies then isolate the whole namespace. Do not change it after the installation.
prefixNames: true

# The images are REPOSITORY/PROGRAM:TAG. Build them with `make images` and push them to your registry.
image:
  repository: holdfast
  tag: "" # default: the chart's appVersion
  pullPolicy: IfNotPresent
  pullSecrets: [] # names of Secrets

tls:
  # secrets: mutual TLS with Secrets that you create, for example with deploy/kubernetes/secrets.sh.
  # cert-manager: mutual TLS with certificates that cert-manager issues and renews.
  # none: no encryption and no client certificates.
  # The members store their peer URLs, so a running cluster cannot simply change to or from none.
  mode: secrets
  # With mode secrets: other names for the Secrets of consensus-node, proxy, watch-hub, lease-service,
  # nats, backup and hooks, for example {proxy: my-proxy-tls}.
  secretNames: {}
  certManager:
    # An issuerRef for each of client, peer and nats. The chart creates a self-signed CA for each one
    # that is missing. An issuer must put its CA in ca.crt. Use three different CAs: a certificate
    # opens every port that trusts its CA.
    issuers: {}
    duration: 8760h
    # Further names for the certificate of the client port.
    dnsNames: []
    # Users that get a client certificate, in the Secret RELEASE-user-NAME.
    users: [root]

# The Service for clients.
service:
  type: ClusterIP
  annotations: {}

# Environment variables for all Holdfast programs, as strings. Every flag has one. Each workload below
# also has its own `env`, which takes precedence.
env: {}

auth:
  # A Secret whose entry "password", which must not end with a newline, becomes the password of root. The
  # members enable authentication before they serve a call. With tls.mode secrets, `helm test` needs the
  # Secret RELEASE-hooks-tls, with client.crt, client.key and client-ca.crt of root.
  rootSecret: ""
  # A Secret whose entry "secret" becomes every process's --cluster-secret-file. With tls.mode none, the chart
  # generates one. Set this if your tool uses `helm template`, which cannot keep a generated secret.
  clusterSecret: ""

# The web console, on port 2400 of the Service RELEASE-console, for networkPolicy.admins.
console:
  enabled: false

# The audit log, on the standard output of members and proxies.
audit:
  enabled: false

zones:
  # required or preferred: spread each workload evenly over the zones.
  spread: ""
  # Prefer the own zone for reads and watches. Pods need the label topology.kubernetes.io/zone.
  routing: false

# If not empty, these replace the restricted defaults of all pods and of all containers. If you keep
# runAsNonRoot, also keep runAsUser, which the balancers need.
podSecurityContext: {}
securityContext: {}

# The Raft members: consensus nodes, or standalone processes.
members:
  # `helm upgrade` and `helm rollback` add and remove members to match.
  replicas: 3
  # Run the resize Job before every upgrade. Set it after the installation if your tool renders the
  # chart without access to the cluster, where a change of replicas cannot be detected.
  alwaysResize: false
  # RollingUpdate or OnDelete. Default: RollingUpdate, unless a member is not ready at the upgrade.
  updateStrategy: ""
  # existing: never start an empty cluster, even if all volumes are lost.
  initialClusterState: new
  clusterToken: holdfast-kubernetes
  dataDir: /data/holdfast
  # Defragment one member at a time.
  autoDefrag: true
  # Compress values in the database, in the log and between members. Releases before 0.4 cannot read the data then.
  compressValues: false
  # Leadership moves to the healthy member with the highest number; the default is 0. An ordinal takes
  # precedence over a zone, and zones need zones.routing.
  leaderPriority:
    ordinals: {} # for example {"0": 2, "1": 1}
    zones: {} # for example {eu-west-1a: 1}
  # required: one member per Kubernetes node. preferred: members may share a node.
  antiAffinity: required
  storage:
    size: 16Gi
    className: "" # default: the cluster's default class
  # In every workload, GOMEMLIMIT follows the memory limit, which must be in Mi or Gi.
  resources:
    requests: {cpu: 500m, memory: 1Gi}
    limits: {memory: 4Gi}
  disruptionBudget: {enabled: true, maxUnavailable: 1}
  # Every workload accepts these keys.
  env: {}
  envFrom: []
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""
  serviceAccountName: "" # an existing account, for example for S3 by web identity
  extraVolumes: [] # more files, such as the CA of a private bucket, which AWS_CA_BUNDLE then names
  extraVolumeMounts: []

# Members that serve reads and do not vote. They inherit the section members, and can override storage,
# antiAffinity, resources, disruptionBudget and the keys that every workload accepts.
readReplicas:
  replicas: 0

# HAProxy between the Service for clients and the proxies. It closes the connections to a frozen or
# disconnected proxy in time for a lease of 10 s. It needs an image.tag that is at least as new as the chart.
# Its port 8404 serves HAProxy's status page and /metrics to networkPolicy.monitoring.
balancer:
  enabled: false
  # Run the balancers, but send clients directly to the proxies. To turn the balancer on or off in a
  # running release, first upgrade with standby: true.
  standby: false
  # The networks of the balancers' pods, such as [10.244.0.0/16]. If this is empty, the proxies see a
  # balancer's address instead of the client's. In a running release, set or clear it with standby: true.
  proxyProtocolFrom: []
  image: haproxy:2.6 # or later; image.repository does not apply to it
  replicas: 2
  # The balancers find the proxies through the cluster's DNS.
  clusterDomain: cluster.local
  # The longest time for which that DNS caches an answer. A new proxy becomes ready only after that.
  dnsCacheSeconds: 30
  livenessFailures: 2 # as for a proxy
  livenessTimeoutSeconds: 1
  resources:
    requests: {cpu: 250m, memory: 128Mi}
    limits: {memory: 512Mi}
  disruptionBudget: {enabled: true, maxUnavailable: 1}

proxy:
  replicas: 2 # without autoscaling
  autoscaling: {enabled: true, minReplicas: 2, maxReplicas: 20, cpuPercent: 70}
  # A proxy is killed when it has not answered this many probes in a row, each within the timeout. A timeout
  # of 1 saves the 10 s leases of a frozen proxy's clients, but a slowdown can then kill all proxies at once.
  livenessFailures: 2
  livenessTimeoutSeconds: 0 # 0 selects 10 behind the balancer, and otherwise 1
  resources:
    requests: {cpu: 500m, memory: 256Mi}
    limits: {memory: 1Gi}
  disruptionBudget: {enabled: true, maxUnavailable: 1}

watchHub:
  replicas: 2 # without autoscaling
  autoscaling: {enabled: true, minReplicas: 2, maxReplicas: 10, cpuPercent: 70}
  resources:
    requests: {cpu: 250m, memory: 256Mi}
    limits: {memory: 1Gi}
  disruptionBudget: {enabled: true, maxUnavailable: 1}

# Not autoscaled, because leases move whenever the set of instances changes.
leaseService:
  replicas: 2
  resources:
    requests: {cpu: 250m, memory: 256Mi}
    limits: {memory: 1Gi}
  disruptionBudget: {enabled: true, maxUnavailable: 1}

# Without NATS, watch-hubs and lease-services stream changes directly from a consensus node.
nats:
  enabled: true
  image: nats:2.15.4 # must have the program at /nats-server, which the alpine variants do not
  replicas: 3
  resources:
    requests: {cpu: 100m, memory: 64Mi}
    limits: {memory: 512Mi}
  disruptionBudget: {enabled: true, maxUnavailable: 1}

# Continuous backup with `holdfast backup run`. With tls.mode secrets it needs the Secret
# RELEASE-backup-tls, with client.crt, client.key and client-ca.crt of a user that has the role root.
backup:
  enabled: false
  # A bucket, such as s3://BUCKET/PREFIX?endpoint=URL&region=NAME, with AWS_ACCESS_KEY_ID and
  # AWS_SECRET_ACCESS_KEY from envFrom. If empty, the backup goes to a volume, which an uninstall keeps.
  to: ""
  storage:
    size: 64Gi
    className: ""
  # A Secret whose entry "key" is a file of `holdfast backup keygen`. If empty, nothing is encrypted.
  encryptionKeySecret: ""
  # Further flags, such as --retention=720h.
  args: []
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 1Gi}

# Makes a new release the standby of another cluster, with `holdfast standby run`; see docs/standby.md.
# With tls.mode secrets it needs the Secret RELEASE-standby-tls, like that of the backup. The standby gets
# its users from the primary, so auth.rootSecret does not enable authentication while `from` is set.
standby:
  # The primary's client URLs. After a promotion, keep them until the old primary is fenced or emptied.
  from: []
  # A Secret with client.crt, client.key and client-ca.crt of a user that has the role root on the primary.
  tlsSecret: ""
  # A Secret whose entry "password" is that of the primary's user root.
  passwordSecret: ""
  # One pod copies, and another takes over if it fails.
  replicas: 2
  # Further flags, such as --atomic-catch-up-bytes=134217728.
  args: []
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 512Mi}

# The data with which `helm install` starts the cluster.
restore:
  # A new name for each restore. It is part of the data directory and the token, so keep it set.
  id: ""
  # The PersistentVolumeClaim that has the snapshot or the backup.
  claimName: ""
  # Either the path of a snapshot in that volume,
  snapshot: ""
  # or a backup's directory in it or s3:// URL. The credentials and the key are those of the section backup.
  backup: ""
  # Further flags of `holdfast backup restore`, such as --revision=81234.
  args: []
  # Added to the revision, so that clients which saw later revisions list again. 0 keeps the history.
  bumpRevision: 1000000000

# Each list holds NetworkPolicy peers. An empty list admits no one.
networkPolicy:
  enabled: true
  # May use the client port.
  clients:
    - namespaceSelector: {matchLabels: {holdfast.dev/client: "true"}}
  # May use the client port and the admin ports.
  admins:
    - podSelector: {matchLabels: {holdfast.dev/admin: "true"}}
  # May use the metrics ports.
  monitoring:
    - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}

# Needs the Prometheus Operator.
serviceMonitor:
  enabled: false
  interval: 15s
  labels: {} # those that your Prometheus selects
