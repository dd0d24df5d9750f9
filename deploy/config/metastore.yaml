# All settings of a member, with their defaults: metastore --config-file metastore.yaml
#
# To change a setting, remove the # before its name. The names are those of the flags, which are not read
# if there is a file. Numbers stand bare, and all texts are in quotes. `metastore config check` finds
# mistakes, and `metastore config show` prints the settings of a start with flags in this form.
#
# development.yaml, production.yaml and cluster/m1.yaml are examples with few settings. A test writes this
# file from the table of flags.

# --- Member ------------------------------------------------------------

# Name of this member, which selects its entry in --initial-cluster.
#name: "default"

# Region of this member: a site that can fail as a whole. Entries and snapshots for other regions are
# compressed.
#region: ""

# Peer URLs of running members, separated by commas. If the cluster was recovered without this
# member, the member moves its old data aside and rejoins as a standby. Remove the flag afterwards.
#rejoin: ""

# Directory of all files of the member.
#data-dir: "default.etcd"

# Separate directory for the write-ahead log (WAL). The data directory then has a link to it.
#wal-dir: ""

# Milliseconds between two heartbeats of a leader.
#heartbeat-interval: 100

# Milliseconds without a heartbeat before an election; at least 5 heartbeats, at most 50000.
#election-timeout: 1000

# Time after which a write or a linearizable read fails. A shutdown also waits this long for
# requests. 0s means 5s plus two election timeouts, as in etcd.
#request-timeout: "0s"

# Shorten the first election after startup. A single member does not wait for one.
#initial-election-tick-advance: true

# URLs to listen on for other members.
#listen-peer-urls: "http://localhost:2380"

# URLs to listen on for clients: gRPC, and HTTP unless --listen-client-http-urls is set.
#listen-client-urls: "http://localhost:2379"

# URLs to listen on for HTTP only. --listen-client-urls then serves gRPC only.
#listen-client-http-urls: ""

# Number of WAL files that a running member keeps even if it does not need them. 0 keeps all.
#max-wals: 1

# Keep the memory of the process from being swapped out. Needs CAP_IPC_LOCK or no limit on locked
# memory. Freed memory then stays with the process.
#memory-mlock: false

# Size of the data above which writes are rejected (alarm NOSPACE). 0 means 2 GiB, a negative value
# no limit.
#quota-backend-bytes: 0

# Maximum number of operations in a transaction.
#max-txn-ops: 128

# Maximum size of a client request in bytes. More than 128 MiB counts as 128 MiB.
#max-request-bytes: 1572864

# Maximum number of open streams per client connection. 0 means no limit.
#max-concurrent-streams: 4294967295

# Minimum time between two pings of a client that receives no data. The member closes the connection
# at the third ping that comes too early. 0s means no limit.
#grpc-keepalive-min-time: "0s"

# Idle time after which a client is pinged. 0s disables pings.
#grpc-keepalive-interval: "2h0m0s"

# Time after a ping before the connection of a silent client is closed. 0s disables pings.
#grpc-keepalive-timeout: "20s"

# Let several processes listen on one port.
#socket-reuse-port: false

# Time in which another member must accept a connection, in addition to an election timeout.
#peer-dial-timeout: "1s"

# Time for which a member that joins a cluster waits for the response of another member.
#join-timeout: "10s"

# Time for which a shutdown waits for the disk after the last request. If it expires, the next
# startup recovers as after a crash. Set the stop timeout of systemd or Kubernetes to a longer time.
#stop-timeout: "30s"

# Number of threads that serve client connections. 0 means one for each core, but at most one for
# every 32 MiB of memory, and for every 32 files that the process may open.
#client-threads: 0

# Serve JSON under /v3/.
#enable-grpc-gateway: true

# Features to enable or disable, as Name=true,Other=false, with etcd's names.
#feature-gates: ""

# --- Storage of MetaStore ------------------------------------------------------------

# Storage engine: memory (with log and snapshot files on disk) or rocksdb. A restart with the other
# one converts the data. With auto, a new member takes rocksdb if its quota and its volume both
# exceed what its memory holds, and memory otherwise. An existing member keeps its engine while the
# data fits the memory limit.
#engine: "auto"

# Data directory of a single-member etcd, which the first startup copies into --data-dir. To take
# over etcd's directory in place, pass it as --data-dir instead.
#adopt-etcd-data: ""

# Let this member repair itself from the others if its data directory is empty, outdated or damaged.
# With false it stops instead.
#auto-repair: true

# Replace the data of this member with a copy from the leader before it serves clients. The member's
# WAL must be intact.
#rebuild: false

# File with the key that encrypts the data directory and scheduled backups: 64 hexadecimal digits.
# Older keys may follow on lines of their own.
#encryption-key-file: ""

# Shell command that prints what --encryption-key-file would contain.
#encryption-key-command: ""

# Time after which --encryption-key-command is killed.
#encryption-key-command-timeout: "30s"

# Time between two runs of --encryption-key-command, by which the member notices a new key.
#encryption-key-command-interval: "10m0s"

# Size of a WAL file. Files are preallocated.
#log-segment-bytes: 16777216

# Minimum growth of the WAL before the member saves a snapshot (memory engine) or flushes (rocksdb),
# so that it can delete old WAL files. With much data, snapshots are less frequent.
#snapshot-log-bytes: 134217728

# Format of a snapshot of the whole cluster: etcd (its database file, which has no place for tenants,
# so the snapshot fails once there is one), metastore (smaller), or auto (etcd's until there is a
# tenant). A snapshot of one keyspace always has etcd's format.
#snapshot-format: "auto"

# Maximum size of the WAL that is kept for members that are behind. A member gets a snapshot instead
# if it is further behind, or has not responded for 900 election timeouts. While a member catches up,
# only the free disk space limits its WAL. With rocksdb, the default grows with the quota.
#follower-log-bytes: 1073741824

# Maximum speed of sending a snapshot to another member. 0 means no limit.
#snapshot-bytes-per-second: 0

# Memory of the rocksdb engine for values, file blocks and write buffers. The default grows with the
# quota and the memory.
#rocksdb-cache-bytes: 100663296

# Size of a write buffer of the rocksdb engine, which is part of its cache.
#rocksdb-write-buffer-bytes: 33554432

# Bits per key of the bloom filters in rocksdb's files. 0 disables them.
#rocksdb-bloom-bits: 10

# Compression of rocksdb's files.
#rocksdb-compression: "lz4"

# Number of threads for flushes and compactions of rocksdb. The default grows with the quota and the
# cores.
#rocksdb-background-jobs: 2

# --- Backups of MetaStore ------------------------------------------------------------

# Directory, or s3://bucket/path, for scheduled backups. Without it, the member writes none.
#backup-store: ""

# Time between full backups.
#backup-interval: "24h0m0s"

# Number of full backups to keep, each with the incremental backups that follow it. 0 keeps all.
#backup-keep: 7

# Time for which every revision can be restored. Older backups are deleted. 0s means no limit.
#backup-keep-for: "0s"

# Time between incremental backups, which make it possible to restore any revision. With 0s, only
# full backups are written.
#backup-increment-interval: "10s"

# Longest time for which the member keeps compacted revisions because no backup contains them yet.
#backup-compaction-delay: "10m0s"

# Longest wait for the response of S3 to a request, and for each further part of that response.
#backup-request-timeout: "1m0s"

# Time for which a failed request to S3 is retried, from its first failure. After that, the backup
# fails.
#backup-retry-timeout: "1m0s"

# Time after a failed full backup before the next attempt, which reads all data again.
#backup-failure-pause: "1m0s"

# Which member writes the backups: leader (whichever member leads) or member (always this one). Use
# member for a directory that only this member can reach.
#backup-writer: "leader"

# --- MetaStore limits ------------------------------------------------------------

# Memory that the process may use. The budgets for traffic are shares of it, and the member rejects
# new data when it comes near this limit. 0 means the limit of the container, or the memory of the
# machine.
#max-memory-bytes: 0

# Maximum number of client connections. 0 means one for each 171 KiB of --max-memory-bytes, and more
# while memory is free, within the limit on open files.
#max-connections: 0

# Maximum number of client connections from one IP address. 0 means all but a few, which are kept for
# other addresses.
#max-connections-per-source: 0

# Age at which a client is asked to replace its connection, so that clients return to a restarted
# member. It varies by a tenth in both directions. 0s means no limit.
#max-connection-age: "0s"

# Time that requests and streams may continue after --max-connection-age. The member then closes the
# connection, even during a snapshot. 0s means no limit.
#max-connection-age-grace: "0s"

# Maximum rate of requests to this member. 0 means no limit. Lease renewals are always served.
#max-requests-per-second: 2000000

# Maximum rate of requests of each user to this member. 0 means no limit.
#max-user-requests-per-second: 1000000

# Maximum rate at which one user or tenant receives large range responses while others send requests
# to this member. 0 means no limit. A negative value means 32 MiB for tenants, and no limit for
# users.
#max-user-list-bytes-per-second: -1

# Maximum number of watches on this member. Each needs a few hundred bytes of memory.
#max-watches: 10000000

# Maximum number of leases in the cluster.
#max-leases: 10000000

# Maximum number of keys in a batch request. Other writes wait while an atomic batch is applied.
#max-batch-keys: 10000

# Maximum size of the headers of a request.
#max-header-bytes: 65536

# Time in which a client must send the whole of a request. 0s means no limit.
#request-receive-timeout: "1m0s"

# Time after which the member ends a large range response or a snapshot whose client has stopped
# reading. Until then, compactions cannot free the data in it.
#unread-stream-timeout: "10m0s"

# --- Limit overrides, rarely needed ------------------------------------------------------------

# When less memory than this is free, the member rejects new data. While the data is small, it may
# use half of this reserve. 0 means 1/8 of --max-memory-bytes. The maximum is a third of
# --max-memory-bytes.
#memory-reserve-bytes: 0

# Size of the budget for requests and responses in progress. 0 means a third of the free memory.
#max-in-flight-bytes: 0

# Maximum part of --max-in-flight-bytes that one connection may use. 0 means about three quarters of
# it.
#max-in-flight-bytes-per-connection: 0

# Size of the budget for unread stream messages, and of the budget for unread large responses. 0
# means a third of the free memory for each.
#max-unread-bytes: 0

# Size of the budget for events that are queued for watch streams. When half of it is used, slow
# streams read their events from the history instead. 0 means 1/32 of --max-memory-bytes, between 8
# and 64 MiB.
#max-watch-queue-bytes: 0

# Maximum part of --max-watch-queue-bytes that one stream may use. A stream that needs more reads its
# events from the history instead.
#max-watch-queue-bytes-per-stream: 8388608

# Maximum number of watches on one stream.
#max-watches-per-stream: 1000000

# Maximum number of operations on all levels of a transaction. 0 means 10000, or eight times
# --max-txn-ops if that is more.
#max-txn-total-ops: 0

# Rate at which one IP address may send abusive HTTP/2 frames: early resets, empty frames,
# continuations, and each KiB of overlong headers. A burst of 100 times this number is allowed. 0
# means no limit.
#max-useless-frames-per-second: 0

# Maximum number of requests on a connection that are cancelled before the member has looked at them.
# 0 means no limit. Calls that time out while the member is paused count too.
#max-reset-streams: 0

# Time in which a client must complete the handshake of TLS.
#tls-handshake-timeout: "1m0s"

# Number of different wrong passwords for one user from one address before further attempts are
# delayed.
#login-free-attempts: 5

# Longest delay of a login after wrong passwords. Keep it below the timeouts of clients, because the
# real user is delayed too if an attacker shares its address.
#login-delay-max: "500ms"

# Time for which a login waits for a thread that checks its password. Then it is rejected.
#login-queue-timeout: "30s"

# Threads for reads that take long or wait for the disk. The default is limited to one for every 32
# MiB of memory.
#reader-threads: 16

# --- REST API of MetaStore ------------------------------------------------------------

# Serve keys under /kv/ and the other paths of the REST API. With auto, they are served unless
# authentication is enabled or client certificates are required.
#enable-rest: "auto"

# Serve the web console under /ui. With auto, it is served whenever the REST API is. With read-only,
# it is served but cannot change anything.
#enable-console: "auto"

# --- Clustering ------------------------------------------------------------

# URLs of this member for other members.
#initial-advertise-peer-urls: "http://localhost:2380"

# Members that bootstrap the cluster, as name=url. Only the first startup uses it.
#initial-cluster: "default=http://localhost:2380"

# Without data: bootstrap a cluster (new), join one (existing), or ask the members and wait (auto).
#initial-cluster-state: "new"

# Text that makes the ids of the cluster and its members unique.
#initial-cluster-token: "etcd-cluster"

# URLs of this member for clients. Required if --listen-client-urls is set.
#advertise-client-urls: "http://localhost:2379"

# Token of the cluster at the discovery service.
#discovery-token: ""

# Addresses of the discovery service, a cluster whose keys name the members.
#discovery-endpoints: ""

# Timeout of connecting to the discovery service.
#discovery-dial-timeout: "2s"

# Timeout of requests to the discovery service.
#discovery-request-timeout: "5s"

# Time between pings to the discovery service.
#discovery-keepalive-time: "2s"

# Time to wait for the response to such a ping.
#discovery-keepalive-timeout: "6s"

# Connect to the discovery service without TLS.
#discovery-insecure-transport: true

# Do not verify the certificate of the discovery service.
#discovery-insecure-skip-tls-verify: false

# Client certificate for the discovery service.
#discovery-cert: ""

# Key of that certificate.
#discovery-key: ""

# CAs that sign the certificate of the discovery service.
#discovery-cacert: ""

# User, or user:password, of the discovery service.
#discovery-user: ""

# Password of that user.
#discovery-password: ""

# DNS domain whose SRV records name the members.
#discovery-srv: ""

# Suffix of the service name in the SRV records. For example, x selects _etcd-server-x.
#discovery-srv-name: ""

# Reject membership changes that would lose the quorum.
#strict-reconfig-check: true

# Run a pre-vote before an election, so that a member that rejoins does not interrupt the leader.
#pre-vote: true

# History to keep: hours or a duration (periodic), or a number of revisions. 0 disables compaction.
#auto-compaction-retention: "0"

# Unit of --auto-compaction-retention: periodic or revision.
#auto-compaction-mode: "periodic"

# With write-only-drop-data, a member takes over an etcd that has keys of API v2, and drops them.
#v2-deprecation: "write-only"

# --- Security ------------------------------------------------------------

# Certificate of the server for clients, in PEM format.
#cert-file: ""

# Key of that certificate.
#key-file: ""

# Require client certificates.
#client-cert-auth: false

# List of revoked client certificates (DER or PEM). Its signature is not verified.
#client-crl-file: ""

# Allowed common names. A client certificate must have one of them.
#client-cert-allowed-cn: ""

# Allowed host names and IP addresses. A client certificate must contain one of them.
#client-cert-allowed-hostname: ""

# CAs that sign client certificates. With this flag, clients must present a certificate.
#trusted-ca-file: ""

# Use a generated certificate for clients.
#auto-tls: false

# Certificate of the server for other members, in PEM format.
#peer-cert-file: ""

# Key of that certificate.
#peer-key-file: ""

# Require certificates of other members.
#peer-client-cert-auth: false

# Client certificate for requests to other members. The default is --peer-cert-file.
#peer-client-cert-file: ""

# Key of that certificate.
#peer-client-key-file: ""

# CAs that sign the certificates of members. With this flag, other members must present a
# certificate.
#peer-trusted-ca-file: ""

# Allowed common names. The certificate of another member must have one of them.
#peer-cert-allowed-cn: ""

# Allowed host names and IP addresses. The certificate of another member must contain one of them.
#peer-cert-allowed-hostname: ""

# Use a generated certificate for other members. It encrypts the traffic, but no member verifies it.
#peer-auto-tls: false

# List of revoked certificates of members, like --client-crl-file.
#peer-crl-file: ""

# Accept the certificate of a member from any address. Otherwise it must be for the address that the
# member connects from.
#peer-skip-client-san-verification: false

# Validity of generated certificates in years.
#self-signed-cert-validity: 1

# The member logs a daily warning when a certificate expires within this time.
#cert-expiry-warning: "336h0m0s"

# Allowed cipher suites of TLS 1.2, with Go's names. Those of TLS 1.3 are always allowed.
#cipher-suites: []

# Origins of the web pages of other sites that may use this member. * allows all, which is etcd's
# default.
#cors: ""

# Host names and IP addresses that HTTP requests without TLS may use for this member. * allows all,
# except that web pages and the GET requests of the REST API need an IP address, localhost, or a name
# that is advertised or listed. It does not apply to --listen-metrics-urls.
#host-whitelist: "*"

# Minimum TLS version: TLS1.2 or TLS1.3.
#tls-min-version: "TLS1.2"

# Maximum TLS version: TLS1.2 or TLS1.3.
#tls-max-version: ""

# --- Auth ------------------------------------------------------------

# Type of tokens: simple, or jwt,sign-method=…,pub-key=…,priv-key=…,ttl=….
#auth-token: "simple"

# Cost of hashing a password, 4 to 31.
#bcrypt-cost: 10

# Seconds for which a simple token is valid after its last use.
#auth-token-ttl: 300

# Close each keyspace that has no authentication, as if the keyspace default had it on. Only the
# roots of default, or the certificate root, and the certificates that are registered with the
# keyspace may use it.
#require-auth: false

# Tenants that everybody may use while they have no authentication, although the cluster requires it.
#open-keyspaces: ""

# File with a password. Whenever authentication is off, the member creates the user root with that
# password, and enables authentication. It implies --require-auth.
#root-password-file: ""

# --- Audit log ------------------------------------------------------------

# File that records who did what. Without it, there is no audit log.
#audit-log: ""

# What is recorded: admin, write (admin and changes of keys) or all.
#audit-log-level: "write"

# Size at which the audit log is rotated.
#audit-log-file-bytes: 104857600

# Age at which the audit log is rotated. 0s means never.
#audit-log-file-age: "24h0m0s"

# Number of rotated audit logs to keep. 0 keeps all.
#audit-log-keep: 0

# Time after which rotated audit logs are deleted. 0s means never.
#audit-log-kept-for: "0s"

# What happens to requests that cannot be recorded: continue or refuse.
#audit-log-on-failure: "continue"

# --- Profiling and monitoring ------------------------------------------------------------

# Serve CPU profiles at /debug/pprof/profile, and the stacks of all threads at
# /debug/pprof/goroutine?debug=1. The stacks need eu-stack of elfutils. The other profiles of Go do
# not exist.
#enable-pprof: false

# URLs to listen on for metrics and health checks only.
#listen-metrics-urls: ""

# The self-test at startup reports a slow disk if a sync takes longer than this.
#warning-sync-duration: "10ms"

# Time without progress after which the member writes a flight record, a file with its recent
# activity. At least one election timeout is used. 0s means never.
#warning-stall-duration: "5s"

# Number of files with flight records to keep, of about 150 kB each.
#flight-records-keep: 10

# Number of prefixes with the most requests that the metrics show, at most 100.
#metrics-prefixes: 20

# --- Logging ------------------------------------------------------------

# Only zap, for compatibility with etcd.
#logger: "zap"

# Outputs of the log: default (stderr), stderr, stdout or paths of files.
#log-outputs: ["default"]

# Lowest level to log: debug, info, warn, error, panic or fatal, in upper or lower case. A module can
# have its own level, as in info,server::peer=debug. Module names begin with server::, node or
# storage.
#log-level: "info"

# json or console. The default is json if started as etcd, otherwise console.
#log-format: ""

# Rotate the files of --log-outputs when they are large.
#enable-log-rotation: false

# Size in MB at which a file is rotated (maxsize), days for which rotated files are kept (maxage),
# and their number (maxbackups). For the last two, 0 means no limit.
#log-rotation-config-json: "{\"maxsize\": 100, \"maxage\": 0, \"maxbackups\": 0, \"localtime\": false, \"compress\": false}"

# Time after which a request is logged as slow.
#warning-unary-request-duration: "300ms"

# --- Distributed tracing ------------------------------------------------------------

# Send traces of requests with OpenTelemetry (OTLP over gRPC).
#enable-distributed-tracing: false

# Host and port of the collector of traces.
#distributed-tracing-address: "localhost:4317"

# Name of the service in traces.
#distributed-tracing-service-name: "etcd"

# Name of this member in traces.
#distributed-tracing-instance-id: ""

# Number of traces per million requests. Requests that their client traces are always traced.
#distributed-tracing-sampling-rate: 0

# --- Features ------------------------------------------------------------

# Time between comparisons of the data of all members, and checks of files. 0s disables both.
#corrupt-check-time: "1m0s"

# Time between such comparisons with the feature gate CompactHashCheck. The shorter of this and
# --corrupt-check-time is used.
#compact-hash-check-time: "1m0s"

# Number of versions that a compaction removes between two pauses, rounded up by at most about 128. 0
# means 1000 if --compaction-sleep-interval is set. If neither flag is set, a compaction pauses only
# to let requests run.
#compaction-batch-limit: 0

# Time between progress notifications to an idle watcher.
#watch-progress-notify-interval: "10m0s"

# Time after which applying a command is logged as slow.
#warning-apply-duration: "100ms"

# Maximum number of learners in a cluster.
#max-learners: 1

# Pause of a compaction after each --compaction-batch-limit versions. 0s means 10ms if
# --compaction-batch-limit is set.
#compaction-sleep-interval: "0s"

# Time between checks whether a downgrade changes the version of the cluster.
#downgrade-check-time: "5s"

# --- Unsafe features ------------------------------------------------------------

# Remove all other members, and continue as a cluster of one with the data of this member. Use it
# only if the others are lost.
#force-new-cluster: false

# Do not sync the WAL to the disk. Acknowledged writes can be lost if the machine crashes.
#unsafe-no-fsync: false
