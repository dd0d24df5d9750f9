# All settings of a member, with their defaults: metastore --config-file metastore.yaml
#
# To change a setting, remove the # before its name. The names are those of the flags, which are ignored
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

# Peer URLs of running members, with commas. If the cluster was recovered without this member, it
# keeps its old data aside and returns as a standby. Remove the flag afterwards.
#rejoin: ""

# Directory of all files of the member.
#data-dir: "default.etcd"

# Separate directory for the log. The data directory then has a link to it.
#wal-dir: ""

# Milliseconds between two heartbeats of a leader.
#heartbeat-interval: 100

# Milliseconds without a heartbeat before an election; at least 5 heartbeats, at most 50000.
#election-timeout: 1000

# Time after which a write or a linearizable read fails, and that a shutdown waits for requests. 0s
# means 5s and two election timeouts, as in etcd.
#request-timeout: "0s"

# Shorten the first election after startup. A single member does not wait for one.
#initial-election-tick-advance: true

# URLs to listen on for other members.
#listen-peer-urls: "http://localhost:2380"

# URLs to listen on for clients: gRPC, and HTTP unless --listen-client-http-urls is set.
#listen-client-urls: "http://localhost:2379"

# URLs to listen on for HTTP only. --listen-client-urls then serves gRPC only.
#listen-client-http-urls: ""

# Log files that a running member keeps even if it does not need them. 0 means all.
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
#max-concurrent-streams: 100000

# Minimum time between two pings of a client that gets no data. The third early one closes its
# connection. 0s: only floods are limited.
#grpc-keepalive-min-time: "0s"

# Idle time after which a client is pinged. 0s disables pings.
#grpc-keepalive-interval: "2h0m0s"

# Time to wait for the response to a ping before the connection is closed. 0s disables pings.
#grpc-keepalive-timeout: "20s"

# Let several processes listen on one port.
#socket-reuse-port: false

# Time in which another member must accept a connection, in addition to an election timeout.
#peer-dial-timeout: "1s"

# Time for which a member that joins a cluster waits for the response of another member.
#join-timeout: "10s"

# Time for which a shutdown waits for the disk after the last request. After that, the next startup
# recovers as after a crash. systemd and Kubernetes have limits of their own, which must be longer.
#stop-timeout: "30s"

# Threads that serve the connections of clients. 0 means one for each core, and at most one for 32
# open files.
#client-threads: 0

# Serve JSON under /v3/.
#enable-grpc-gateway: true

# Features to enable or disable, as Name=true,Other=false, with etcd's names.
#feature-gates: ""

# --- Storage of MetaStore ------------------------------------------------------------

# Storage engine: memory (with log and snapshot files on disk) or rocksdb.
#engine: "memory"

# Data directory of a single etcd, to be copied into another --data-dir at the first startup. Not
# needed to take over the directory itself.
#adopt-etcd-data: ""

# Replace the data of this member by that of the leader before it serves clients. Its log must be
# sound.
#rebuild: false

# File with the key that encrypts the data directory and scheduled backups: 64 hexadecimal digits.
# Older keys may follow on lines of their own.
#encryption-key-file: ""

# Shell command that prints what --encryption-key-file would contain.
#encryption-key-command: ""

# Time after which that command is killed.
#encryption-key-command-timeout: "30s"

# Time between runs of that command, which find a new key.
#encryption-key-command-interval: "10m0s"

# Size of a log file. Files are preallocated.
#log-segment-bytes: 16777216

# Minimum size of the log before a snapshot (memory engine) or a flush (rocksdb) allows to delete it.
# With much data snapshots are less frequent.
#snapshot-log-bytes: 134217728

# Format of the snapshots that clients save: a database file of etcd, or a smaller checkpoint of
# MetaStore. `metastore snapshot restore` reads both.
#snapshot-format: "etcd"

# Maximum size of the log that is kept for members that are behind. A member that lacks more, or was
# silent for 900 election timeouts, gets a snapshot.
#follower-log-bytes: 1073741824

# Maximum speed of sending a snapshot to another member. 0 means no limit.
#snapshot-bytes-per-second: 0

# Memory of the rocksdb engine for values, file blocks and write buffers.
#rocksdb-cache-bytes: 100663296

# Size of a write buffer of the rocksdb engine, which is part of its cache.
#rocksdb-write-buffer-bytes: 33554432

# Bits per key of the bloom filters in rocksdb's files. 0 disables them.
#rocksdb-bloom-bits: 10

# Compression of rocksdb's files.
#rocksdb-compression: "lz4"

# Number of threads for flushes and compactions of rocksdb.
#rocksdb-background-jobs: 2

# --- Backups of MetaStore ------------------------------------------------------------

# Directory, or s3://bucket/path, for scheduled backups. Empty: none.
#backup-store: ""

# Time between full backups.
#backup-interval: "24h0m0s"

# Number of full backups to keep, with the increments after them. 0 means all.
#backup-keep: 7

# Time for which every revision can be restored. Older backups are deleted. 0s: no limit.
#backup-keep-for: "0s"

# Time between backups of what has changed. With them, any revision can be restored. 0s: only full
# backups.
#backup-increment-interval: "10s"

# Longest time for which compacted revisions stay in the data until they are in a backup.
#backup-compaction-delay: "10m0s"

# Longest time until S3 responds to a request, and between two parts of its response.
#backup-request-timeout: "1m0s"

# Time for which a failed request to S3 is repeated, at most ten times. Then the backup has failed.
#backup-retry-timeout: "1m0s"

# Time after a failed full backup before the next attempt, which reads all data again.
#backup-failure-pause: "1m0s"

# Who writes: the leader of the moment, or always this member, for a directory that only this member
# has.
#backup-writer: "leader"

# --- MetaStore limits ------------------------------------------------------------

# Memory that the process may use. It sizes all budgets for traffic, and near it new data is
# rejected. 0 means the limit of the container, or the memory of the machine.
#max-memory-bytes: 0

# Maximum number of client connections. 0 means one for each 171 KiB of --max-memory-bytes, within
# the limit on open files.
#max-connections: 0

# Maximum number of client connections from one IP address. 0 means half of all.
#max-connections-per-source: 0

# Maximum rate of requests to this member. 0 means no limit. Lease renewals are always served.
#max-requests-per-second: 2000000

# Maximum rate of requests of each user to this member. 0 means no limit.
#max-user-requests-per-second: 1000000

# Speed of the lists of each user while other users send requests to this member. 0 means no limit.
#max-user-list-bytes-per-second: 33554432

# Maximum number of watches of this member, each a few hundred bytes of memory.
#max-watches: 10000000

# Number of leases in the cluster above which no further one is granted.
#max-leases: 10000000

# Maximum number of keys in a batch. Others wait while an atomic one is applied.
#max-batch-keys: 10000

# Maximum size of the headers of a request.
#max-header-bytes: 65536

# Time in which a client must send the whole of a request. 0s means no limit.
#request-receive-timeout: "1m0s"

# Time after which a large list or a snapshot ends if its client reads nothing. Until then,
# compactions cannot free its data.
#unread-stream-timeout: "10m0s"

# --- Limit overrides, rarely needed ------------------------------------------------------------

# Free memory below which new data is rejected, until twice as much is free. 0 means 1/8 of
# --max-memory-bytes; more than a third counts as a third.
#memory-reserve-bytes: 0

# Size of the budget for requests and responses in progress. 0 means 1/4 of --max-memory-bytes, at
# most 528 MiB.
#max-in-flight-bytes: 0

# The most that one connection gets of that budget. 0 means a third.
#max-in-flight-bytes-per-connection: 0

# Size of each of the two budgets for what clients have not read. 0 means some of the free memory, at
# most 512 MiB, and at least 1/8 of --max-memory-bytes for streams and 1/16 for large responses.
#max-unread-bytes: 0

# Size of the budget for events that wait for watch streams. Above half of it, slow streams continue
# from the history. 0 means 1/32 of --max-memory-bytes, from 8 to 64 MiB.
#max-watch-queue-bytes: 0

# The most that one watch stream gets of that budget. Above, it continues from the history.
#max-watch-queue-bytes-per-stream: 8388608

# The most that one stream gets of --max-watches.
#max-watches-per-stream: 1000000

# Maximum number of operations on all levels of a transaction. 0 means eight times --max-txn-ops.
#max-txn-total-ops: 0

# Rate at which an IP address may send abusive frames (early resets, empty frames, continuations,
# each KiB of overlong headers), after a burst of 100 times as many. 0 means no limit.
#max-useless-frames-per-second: 100

# Maximum number of requests on a connection that are cancelled before the member has looked at them.
#max-reset-streams: 1000

# Time in which a client must complete the handshake of TLS.
#tls-handshake-timeout: "10s"

# Wrong passwords of a user from one address before further attempts are delayed.
#login-free-attempts: 5

# Longest such delay. Keep it below the timeouts of clients: somebody who guesses may have the
# address of the user.
#login-delay-max: "2s"

# Time for which a login waits for a thread that checks its password. Then it is rejected.
#login-queue-timeout: "2s"

# Threads for reads that take long or wait for the disk.
#reader-threads: 16

# --- REST API of MetaStore ------------------------------------------------------------

# Serve keys under /kv/ and the other paths of the REST API. auto: unless the member has users or
# requires client certificates.
#enable-rest: "auto"

# Serve the web console under /ui. auto: where the REST API is served. read-only: on, without
# changes.
#enable-console: "auto"

# --- Clustering ------------------------------------------------------------

# URLs of this member for other members.
#initial-advertise-peer-urls: "http://localhost:2380"

# Members that bootstrap the cluster, as name=url. Only the first startup uses it.
#initial-cluster: "default=http://localhost:2380"

# Bootstrap a new cluster, or join an existing one. Only the first startup uses it.
#initial-cluster-state: "new"

# Text that makes the ids of the cluster and its members unique.
#initial-cluster-token: "etcd-cluster"

# URLs of this member for clients. Required with the flag --listen-client-urls.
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

# Suffix of the service name of those records: x for _etcd-server-x.
#discovery-srv-name: ""

# Reject membership changes that would lose the quorum.
#strict-reconfig-check: true

# Run a pre-vote before an election, so that a member that rejoins does not interrupt the leader.
#pre-vote: true

# History to keep: hours or a duration (periodic), or a number of revisions. 0 disables compaction.
#auto-compaction-retention: "0"

# Unit of --auto-compaction-retention: periodic or revision.
#auto-compaction-mode: "periodic"

# --- Security ------------------------------------------------------------

# Certificate of the server for clients, in PEM format.
#cert-file: ""

# Key of that certificate.
#key-file: ""

# Require client certificates.
#client-cert-auth: false

# List of revoked client certificates (DER or PEM). Its signature is not verified.
#client-crl-file: ""

# Common names, one of which a client certificate must have.
#client-cert-allowed-cn: ""

# Host names and IP addresses, one of which a client certificate must contain.
#client-cert-allowed-hostname: ""

# CAs that sign client certificates, which are then required.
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

# CAs that sign certificates of members, which are then required.
#peer-trusted-ca-file: ""

# Common names, one of which the certificate of a member must have.
#peer-cert-allowed-cn: ""

# Host names and IP addresses, one of which the certificate of a member must contain.
#peer-cert-allowed-hostname: ""

# Use a generated certificate for other members, which none of them verifies.
#peer-auto-tls: false

# List of revoked certificates of members, like --client-crl-file.
#peer-crl-file: ""

# Accept the certificate of a member from any address. Otherwise it must be for the address that the
# member connects from.
#peer-skip-client-san-verification: false

# Validity of generated certificates in years.
#self-signed-cert-validity: 1

# Time before the end of a certificate from which the log has a daily warning.
#cert-expiry-warning: "336h0m0s"

# Allowed cipher suites of TLS 1.2, with Go's names. Those of TLS 1.3 are always allowed.
#cipher-suites: []

# Allowed origins of web pages. * allows all.
#cors: "*"

# Host names by which HTTP requests without TLS may address this member. * allows all, except for the
# console.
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

# --- Audit log ------------------------------------------------------------

# File that records who did what. Empty: none.
#audit-log: ""

# What is recorded: admin, write (admin and changes of keys) or all.
#audit-log-level: "write"

# Size above which the audit log is renamed, and a new file begun.
#audit-log-file-bytes: 104857600

# Age at which the audit log is renamed, and a new file begun. 0s: never.
#audit-log-file-age: "24h0m0s"

# Number of renamed audit logs to keep. 0: all.
#audit-log-keep: 0

# Time after which renamed audit logs are deleted. 0s: never.
#audit-log-kept-for: "0s"

# What happens to requests that cannot be recorded: continue or refuse.
#audit-log-on-failure: "continue"

# --- Profiling and monitoring ------------------------------------------------------------

# Serve the stacks of all threads at /debug/pprof/goroutine?debug=1. Needs eu-stack of elfutils. The
# other profiles of Go do not exist.
#enable-pprof: false

# URLs to listen on for metrics and health checks only.
#listen-metrics-urls: ""

# Time of a sync above which the self-test at startup reports a slow disk.
#warning-sync-duration: "10ms"

# Time without progress after which the flight record is written; at least an election timeout. 0s:
# never.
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

# Lowest level to log: debug, info, warn, error, panic or fatal, in any case. info,server::peer=debug
# logs more of one module; names begin with server::, node or storage.
#log-level: "info"

# json or console. The default is json if started as etcd, otherwise console.
#log-format: ""

# Rename the files of --log-outputs when they are large.
#enable-log-rotation: false

# When a file is renamed (maxsize in MB), and how long (maxage in days) and how many (maxbackups)
# renamed files are kept. 0 means for ever, and all.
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

# Time between comparisons of the data of all members. 0s disables them.
#corrupt-check-time: "1m0s"

# The same for the feature gate CompactHashCheck; the shorter time counts.
#compact-hash-check-time: "1m0s"

# Versions that a compaction removes between two pauses, rounded up to a multiple of 128. 0 means
# 1000 with --compaction-sleep-interval; without either, a compaction pauses only for requests.
#compaction-batch-limit: 0

# Time between progress notifications to an idle watcher.
#watch-progress-notify-interval: "10m0s"

# Time after which applying a command is logged as slow.
#warning-apply-duration: "100ms"

# Maximum number of learners in a cluster.
#max-learners: 1

# Pause of a compaction after each --compaction-batch-limit versions. 0s means 10ms if that is set.
#compaction-sleep-interval: "0s"

# Time between checks whether a downgrade changes the version of the cluster.
#downgrade-check-time: "5s"

# --- Unsafe features ------------------------------------------------------------

# Remove all other members, which are lost, and continue alone with the data of this one.
#force-new-cluster: false

# Do not sync the log to the disk: acknowledged writes can be lost if the machine crashes.
#unsafe-no-fsync: false
