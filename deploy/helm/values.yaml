# docs/operations/helm.md is the manual.

image: metastore:latest
imagePullPolicy: ""
# For example: [{ name: registry }]
imagePullSecrets: []

# The name of the Service, with which all other names begin. It is RELEASE-metastore if empty, and NAME below. It cannot change.
fullnameOverride: ""

# The number of members, usually 1, 3 or 5. An upgrade with another number resizes the cluster.
replicas: 3

# Flags for each member, for example engine: rocksdb. docs/configuration.md lists them.
flags:
  auto-compaction-retention: 1h

# Further variables and files for the members, as in a pod: the keys of a bucket, a directory for backups, an encryption key.
env: []
envFrom: []
volumes: []
volumeMounts: []

storage:
  size: 10Gi
  # The default class if empty. Choose one with local SSDs.
  class: ""

# Secrets with tls.crt, tls.key and ca.crt, as cert-manager writes them. Without them, connections are not encrypted, and everybody who
# reaches a member can read and change everything.
certificates:
  # Must contain NAME.NAMESPACE.svc, and *.NAME-members.NAMESPACE.svc.
  clients: ""
  # Must be valid for servers and clients, and contain two names: *.NAME-members.NAMESPACE.svc, which members dial, and
  # *.NAME-members.NAMESPACE.svc.cluster.local, which is the reverse lookup of their addresses. If your cluster domain is
  # not cluster.local, use yours.
  members: ""
  # The client certificate of the hooks. If empty, they use `clients`, which must then be valid for clients too.
  admin: ""

certManager:
  # Lets cert-manager issue the certificates that `certificates` does not name.
  enabled: false
  # The issuer of `clients` and `admin`, such as { kind: ClusterIssuer, name: company }. If empty, the chart creates a CA.
  issuerRef: {}
# For the names in these certificates, and in the flag host-whitelist.
clusterDomain: cluster.local

networkPolicy:
  # Without TLS between members, lets only members reach the peer port. Turn it off if your own policies do that.
  enabled: true

auth:
  # A secret with the password of the user root. The members create that user, and enable authentication.
  rootPassword:
    secret: ""
    key: password

# Creates the cluster from a backup. It needs `replicas: 1`; grow the cluster afterwards.
restore:
  # A snapshot, or a store of scheduled backups: /mnt/restore/backup.db, s3://bucket/path.
  from: ""
  # A PersistentVolumeClaim to mount at /mnt/restore.
  claim: ""
  # The branch of scheduled backups. A restore lists them if it is unclear which one you want.
  branch: ""
  # Flags of `metastore snapshot restore`, such as time or from-cluster.
  flags: {}

# Objects for the Prometheus operator, with the labels by which your Prometheus selects them.
serviceMonitor:
  enabled: false
  labels: {}
  interval: ""
alerts:
  enabled: false
  labels: {}
  # The URL of your copy of the repository, for the links to the runbooks.
  runbookBaseUrl: ""

# Near the limit, a member refuses writes: see docs/operations/sizing.md.
resources:
  requests:
    cpu: "1"
    memory: 4Gi
  limits:
    memory: 4Gi

nodeSelector: {}
tolerations: []
# If empty, members prefer different nodes.
affinity: {}
# A constraint without a labelSelector selects the members.
topologySpreadConstraints: []
priorityClassName: ""
podLabels: {}
podAnnotations: {}
# An existing account, for example one with a role for a bucket. It needs no rights in Kubernetes.
serviceAccountName: ""

# If empty, pods meet the restricted Pod Security level, as user and group 65532 with a read-only root. A value replaces the whole default.
podSecurityContext: {}
securityContext: {}

# Lets an upgrade restart a member although too many others are down. Writes then stop until a majority is back.
allowQuorumLoss: false

hooks:
  # Whether hooks check an upgrade and change the members before any pod changes. Never lower `replicas` without them.
  preUpgrade: true
  # For example, to keep a sidecar out of the pods of the hooks.
  podAnnotations: {}
  # If empty, a hook requests 50m of CPU and 128Mi of memory.
  resources: {}
