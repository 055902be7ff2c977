# docs/kubernetes.md explains the chart. values.schema.json checks these values.

# The nodes, 3 to 9. Each has a vote. Change the number with `helm upgrade`, never with `kubectl scale`.
replicas: 3

# `npm run image` builds it. The tag defaults to the chart's appVersion. Quote a tag such as '17.10', which YAML reads as 17.1.
image:
  repository: localhost/pgkeeper
  tag: ''
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The start of every name. The default is RELEASE-pgkeeper. It cannot change later.
fullnameOverride: ''

# Lets `helm upgrade` go on while a node is out of service. A number does so only for that revision of the
# release, so --reuse-values cannot carry it over. A refused upgrade prints the number. true is for every revision.
force: false

# With false, empty volumes never become a new cluster, not even by an installation, `startEmpty` or `restore`.
createCluster: true

# Nodes that have lost all volumes wait. To start with an empty cluster, upgrade with a new value here, such as the date.
startEmpty: ''

auth:
  # A Secret with the keys postgres-password and pgkeeper-password, and for `pooler` also pool-password.
  # Without one, the chart generates them.
  # Tools that run `helm template`, such as Argo CD, need one: they would generate new passwords each time.
  existingSecret: ''
  # A database to create at the first start.
  database: ''

# postgresql.conf, such as `shared_buffers: 1GB`. max_slot_wal_keep_size defaults to a quarter of the real volume.
# With backups, archive_timeout defaults to 4min.
settings: {}

# restricted: clients need TLS, postgres logs in only within a node's pod, pgkeeper not through the proxies, and the
# nodes get a NetworkPolicy. open: none of that. Empty: a new cluster is restricted, and an existing one stays as it is.
# Tools that run `helm template` cannot see what exists, so give them one of the two words.
access: ''

# With restricted access, only this release's pods reach the nodes' port 5432.
networkPolicy:
  enabled: true
  # More entries of `from` for port 5432, such as {podSelector: {matchLabels: {app: debezium}}}.
  serversFrom: []
  # The same for port 8008. Empty admits every pod.
  httpFrom: []

# Lines of pg_hba.conf. They go above the limits of `access`, and above `host all all all scram-sha-256`. Clients have the address of a proxy.
hba: []

# Files *.sql and *.sh by name. They run once, when the cluster is created.
initScripts: {}

# An upgrade with a larger size is refused, and prints the steps for a resize.
persistence:
  size: 10Gi
  storageClass: ''

tls:
  # More names and addresses for the generated certificates, which have those of the Services.
  names: []
  # Your own certificate: a Secret with tls.crt and tls.key, as cert-manager writes it. A renewed certificate is loaded by itself.
  existingSecret: ''
  # With existingSecret, refuses connections without TLS even if `access` or a line of `hba` admits them.
  required: false
  # The nodes verify each other's certificates against ca.crt of that Secret. The certificate must name every
  # node: RELEASE-pgkeeper-0 and so on.
  verifyNodes: false

backup:
  enabled: false
  # A backup is due at this time in UTC, and at each multiple of `every` from there. Units: s, m, h, d, w.
  at: '02:00'
  every: 1d
  # The backups between two full ones are incremental.
  fullEvery: 7d
  # The name of this cluster in the repository. The default is that of the StatefulSet.
  stanza: ''
  # The repository of pgBackRest, also for `restore`. Give a claim that all pods can mount (ReadWriteMany),
  # or a repo1-type in `options`.
  existingClaim: ''
  # The section [global] of pgbackrest.conf. A new release keeps 14 days of backups, and has compress-type: zst
  # and repo1-bundle: y. `helm upgrade` keeps what a release has. For large data, add process-max and repo1-block.
  options:
    start-fast: 'y'
  # A Secret whose keys become variables, such as PGBACKREST_REPO1_S3_KEY_SECRET.
  existingSecret: ''

restore:
  # Creates the cluster from the backups of this stanza, if all volumes are empty. It needs createCluster.
  stanza: ''
  # Such as '2026-03-01 12:00:00+01'. The default is the end of the archive.
  targetTime: ''

metrics:
  # A Secret whose key http-token has the token for the metrics and the dashboard. By default, a token is generated.
  # With `helm template`, as under Argo CD, give one for the PodMonitor: each rendering would make another token.
  existingSecret: ''
  # Adds the annotations prometheus.io/* to the nodes' pods. The job that follows them must send the token.
  annotations: true
  # Needs the Prometheus Operator.
  podMonitor:
    enabled: false
    labels: {}

# The Services for writes, for reads and for the pools.
service:
  type: ClusterIP
  port: 5432
  annotations: {}
  # The networks that a LoadBalancer admits. `hba` cannot do that, because it sees only the proxies.
  loadBalancerSourceRanges: []
  # PreferDualStack gives these Services an IPv4 and an IPv6 address.
  ipFamilyPolicy: ''

# The account of the pods, as for a cloud role. No pod gets a token for the API server.
serviceAccount:
  create: false
  # Without `create`, an account that exists. With it, the default is the name of the StatefulSet.
  name: ''
  annotations: {}

# Set no CPU limit: a throttled master can miss its lease, and is then replaced.
resources:
  requests: {cpu: 250m, memory: 512Mi}

# `required` never puts two nodes on one host. Use it if you have enough hosts.
antiAffinity: preferred
nodeAffinity: {}
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
priorityClassName: ''
# For all pods: the nodes, the proxies, the pools and the hook.
podAnnotations: {}
podLabels: {}
# More variables for the containers `postgres` and `backup`, such as POSTGRES_INITDB_ARGS.
env: []
# More volumes for the same two containers, as for the CA of an object store.
extraVolumes: []
extraVolumeMounts: []

# A master needs this time for a checkpoint, the switchover and a clean stop.
terminationGracePeriodSeconds: 120

# Leaves runAsUser, runAsGroup and fsGroup out of all pods, so that OpenShift assigns them.
openShift: false
# A volume with data needs the runAsUser that wrote them.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 999
  runAsGroup: 999
  fsGroup: 999
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

# HAProxy, which leads the two Services to the master and to the standbys.
proxy:
  replicas: 2
  # An image with HAProxy 2.6 or later. The default is the nodes' image.
  image: ''
  # For writes, and as many for reads.
  maxConnections: 4000
  # With `source`, a client's host keeps one standby, so that a cancel reaches its query.
  readBalance: leastconn
  resources:
    requests: {cpu: 50m, memory: 64Mi}

# PgBouncers in transaction mode, behind the Service RELEASE-pgkeeper-pool. Their clients get no error in a switchover
# or in an update of the nodes. A superuser cannot log in there.
pooler:
  enabled: false
  # Each has its own HAProxy. A change also replaces the nodes' pods.
  replicas: 2
  # A pgkeeper image with PgBouncer 1.22 or later. The default is the nodes' image, so a new one ends the pools'
  # sessions. Name one here to leave them running.
  image: ''
  # The server sessions of each pool. With 0, the pools share most of settings.max_connections, and a change of that
  # setting replaces them.
  sessions: 0
  # With `sessions: 0`, leaves the pools without a limit. A burst can then take all connections of the master.
  plainDefaults: false
  # pgbouncer.ini, such as `default_pool_size: 30`. A change replaces the pools.
  settings: {}
  # For each of the two containers. The default is a small request, and a small limit where `resources` has one.
  resources: {}

# The Job that checks the cluster before an upgrade or a rollback.
hook:
  # It fails after this time. Keep that below Helm's --timeout.
  deadlineSeconds: 280
  # The default is a small request, and a small limit where `resources` has one.
  resources: {}
  # These override podLabels and podAnnotations. Turn off a mesh's sidecar here if it keeps a Job from ending,
  # but not under strict mTLS: the hook would reach no node.
  podLabels: {}
  podAnnotations: {}
