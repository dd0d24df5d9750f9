//! The rows of the table, which [`super`] explains.

use super::FlagSupport::{BecameGate, Ignored, Implies, Refused, Renamed, Warned};
use super::Kind::{
    Bool, Choice, Duration, Gates, Int, Levels, Sequence, Text, Texts, Uint, Uint32, Urls,
};
use super::{Flag, Group, met, reloaded, retired, works};

const NO_V2_DISCOVERY: &str = "there is no v2 API, and without discovery the member would bootstrap a separate cluster; use --discovery-endpoints or --initial-cluster";

/// The flags of etcd 3.7 and of MetaStore in the order of the help text.
pub const GROUPS: &[Group] = &[
    Group { title: "Member", flags: MEMBER },
    Group { title: "Storage of MetaStore", flags: STORAGE },
    Group { title: "Backups of MetaStore", flags: BACKUPS },
    Group { title: "MetaStore limits", flags: LIMITS },
    Group { title: "Limit overrides, rarely needed", flags: LIMIT_OVERRIDES },
    Group { title: "REST API of MetaStore", flags: REST },
    Group { title: "Clustering", flags: CLUSTERING },
    Group { title: "Security", flags: SECURITY },
    Group { title: "Auth", flags: AUTH },
    Group { title: "Audit log", flags: AUDIT },
    Group { title: "Profiling and monitoring", flags: MONITORING },
    Group { title: "Logging", flags: LOGGING },
    Group { title: "Distributed tracing", flags: TRACING },
    Group { title: "Features", flags: FEATURES },
    Group { title: "Unsafe features", flags: UNSAFE },
];

/// The groups that etcd does not have.
pub(super) const OWN_GROUPS: &[&[Flag]] = &[STORAGE, BACKUPS, LIMITS, LIMIT_OVERRIDES, REST, AUDIT];

/// The flags in other groups that etcd does not have.
pub(super) const OWN_FLAGS: &[&str] = &[
    "region",
    "rejoin",
    "cert-expiry-warning",
    "client-cert-allowed-cn",
    "client-threads",
    "flight-records-keep",
    "join-timeout",
    "metrics-prefixes",
    "open-keyspaces",
    "peer-dial-timeout",
    "request-timeout",
    "require-auth",
    "root-password-file",
    "stop-timeout",
    "strict-flags",
    "warning-stall-duration",
    "warning-sync-duration",
];

#[rustfmt::skip] // One flag, one row: the table is read down its columns.
const MEMBER: &[Flag] = &[
    works("name", Text, "default", "Name of this member, which selects its entry in --initial-cluster."),
    works("region", Text, "", "Region of this member: a site that can fail as a whole. Entries and snapshots for other regions are compressed."),
    works("rejoin", Text, "", "Peer URLs of running members, separated by commas. If the cluster was recovered without this member, the member moves its old data aside and rejoins as a standby. Remove the flag afterwards."),
    works("data-dir", Text, "${name}.etcd", "Directory of all files of the member."),
    works("wal-dir", Text, "", "Separate directory for the write-ahead log (WAL). The data directory then has a link to it."),
    met("snapshot-count", Uint, "10000", "Not used: --snapshot-log-bytes limits the WAL by its size instead. A snapshot contains all data, so writing one this often would slow down writes."),
    works("heartbeat-interval", Uint, "100", "Milliseconds between two heartbeats of a leader."),
    works("election-timeout", Uint, "1000", "Milliseconds without a heartbeat before an election; at least 5 heartbeats, at most 50000."),
    works("request-timeout", Duration, "0s", "Time after which a write or a linearizable read fails. A shutdown also waits this long for requests. 0s means 5s plus two election timeouts, as in etcd."),
    works("initial-election-tick-advance", Bool, "true", "Shorten the first election after startup. A single member does not wait for one."),
    works("listen-peer-urls", Urls, "http://localhost:2380", "URLs to listen on for other members."),
    works("listen-client-urls", Urls, "http://localhost:2379", "URLs to listen on for clients: gRPC, and HTTP unless --listen-client-http-urls is set."),
    works("listen-client-http-urls", Urls, "", "URLs to listen on for HTTP only. --listen-client-urls then serves gRPC only."),
    met("max-snapshots", Uint, "5", "Not used: old snapshots are always deleted. Each contains all data, and a startup can use only the newest two."),
    works("max-wals", Uint, "1", "Number of WAL files that a running member keeps even if it does not need them. 0 keeps all."),
    works("memory-mlock", Bool, "false", "Keep the memory of the process from being swapped out. Needs CAP_IPC_LOCK or no limit on locked memory. Freed memory then stays with the process."),
    reloaded("quota-backend-bytes", Int, "0", "Size of the data above which writes are rejected (alarm NOSPACE). 0 means 2 GiB, a negative value no limit."),
    met("backend-bbolt-freelist-type", Text, "map", "Not used: no engine has a list of free pages that could become slow."),
    met("backend-batch-interval", Duration, "0s", "Not used: the member commits each raft entry to the engine before it responds, so no change waits for a later commit."),
    met("backend-batch-limit", Int, "0", "Not used, like --backend-batch-interval."),
    reloaded("max-txn-ops", Uint, "128", "Maximum number of operations in a transaction."),
    reloaded("max-request-bytes", Uint, "1572864", "Maximum size of a client request in bytes. More than 128 MiB counts as 128 MiB."),
    works("max-concurrent-streams", Uint32, "4294967295", "Maximum number of open streams per client connection. 0 means no limit."),
    works("grpc-keepalive-min-time", Duration, "0s", "Minimum time between two pings of a client that receives no data. The member closes the connection at the third ping that comes too early. 0s means no limit."),
    works("grpc-keepalive-interval", Duration, "2h", "Idle time after which a client is pinged. 0s disables pings."),
    works("grpc-keepalive-timeout", Duration, "20s", "Time after a ping before the connection of a silent client is closed. 0s disables pings."),
    works("socket-reuse-port", Bool, "false", "Let several processes listen on one port."),
    met("socket-reuse-address", Bool, "false", "Bind a port whose last connections are still closing. Always on."),
    works("raft-read-timeout", Duration, "4s", "Time without a sign of life after which a connection from another member is closed, at least 4s."),
    works("raft-write-timeout", Duration, "4s", "Like --raft-read-timeout, for a connection to another member."),
    works("peer-dial-timeout", Duration, "1s", "Time in which another member must accept a connection, in addition to an election timeout."),
    works("join-timeout", Duration, "10s", "Time for which a member that joins a cluster waits for the response of another member."),
    works("stop-timeout", Duration, "30s", "Time for which a shutdown waits for the disk after the last request. If it expires, the next startup recovers as after a crash. Set the stop timeout of systemd or Kubernetes to a longer time."),
    works("client-threads", Uint, "0", "Number of threads that serve client connections. 0 means one for each core, but at most one for every 32 MiB of memory, and for every 32 files that the process may open."),
    works("enable-grpc-gateway", Bool, "true", "Serve JSON under /v3/."),
    works("feature-gates", Gates, "", "Features to enable or disable, as Name=true,Other=false, with etcd's names."),
];

#[rustfmt::skip]
const STORAGE: &[Flag] = &[
    works("engine", Choice(&["auto", "memory", "rocksdb"]), "auto", "Storage engine: memory (with log and snapshot files on disk) or rocksdb. A restart with the other one converts the data. With auto, a new member takes rocksdb if its quota and its volume both exceed what its memory holds, and memory otherwise. An existing member keeps its engine while the data fits the memory limit."),
    works("adopt-etcd-data", Text, "", "Data directory of a single-member etcd, which the first startup copies into --data-dir. To take over etcd's directory in place, pass it as --data-dir instead."),
    works("auto-repair", Bool, "true", "Let this member repair itself from the others if its data directory is empty, outdated or damaged. With false it stops instead."),
    works("rebuild", Bool, "false", "Replace the data of this member with a copy from the leader before it serves clients. The member's WAL must be intact."),
    works("encryption-key-file", Text, "", "File with the key that encrypts the data directory and scheduled backups: 64 hexadecimal digits. Older keys may follow on lines of their own."),
    works("encryption-key-command", Text, "", "Shell command that prints what --encryption-key-file would contain."),
    works("encryption-key-command-timeout", Duration, "30s", "Time after which --encryption-key-command is killed."),
    works("encryption-key-command-interval", Duration, "10m", "Time between two runs of --encryption-key-command, by which the member notices a new key."),
    works("log-segment-bytes", Uint, "16777216", "Size of a WAL file. Files are preallocated."),
    works("snapshot-log-bytes", Uint, "134217728", "Minimum growth of the WAL before the member saves a snapshot (memory engine) or flushes (rocksdb), so that it can delete old WAL files. With much data, snapshots are less frequent."),
    works("snapshot-format", Choice(&["auto", "etcd", "metastore"]), "auto", "Format of a snapshot of the whole cluster: etcd (its database file, which has no place for tenants, so the snapshot fails once there is one), metastore (smaller), or auto (etcd's until there is a tenant). A snapshot of one keyspace always has etcd's format."),
    works("follower-log-bytes", Uint, "1073741824", "Maximum size of the WAL that is kept for members that are behind. A member gets a snapshot instead if it is further behind, or has not responded for 900 election timeouts. While a member catches up, only the free disk space limits its WAL. With rocksdb, the default grows with the quota."),
    works("snapshot-bytes-per-second", Uint, "0", "Maximum speed of sending a snapshot to another member. 0 means no limit."),
    works("rocksdb-cache-bytes", Uint, "100663296", "Memory of the rocksdb engine for values, file blocks and write buffers. The default grows with the quota and the memory."),
    works("rocksdb-write-buffer-bytes", Uint, "33554432", "Size of a write buffer of the rocksdb engine, which is part of its cache."),
    works("rocksdb-bloom-bits", Uint, "10", "Bits per key of the bloom filters in rocksdb's files. 0 disables them."),
    works("rocksdb-compression", Choice(&["none", "lz4", "zstd"]), "lz4", "Compression of rocksdb's files."),
    works("rocksdb-background-jobs", Uint, "2", "Number of threads for flushes and compactions of rocksdb. The default grows with the quota and the cores."),
];

#[rustfmt::skip]
const BACKUPS: &[Flag] = &[
    works("backup-store", Text, "", "Directory, or s3://bucket/path, for scheduled backups. Without it, the member writes none."),
    works("backup-interval", Duration, "24h", "Time between full backups."),
    works("backup-keep", Uint, "7", "Number of full backups to keep, each with the incremental backups that follow it. 0 keeps all."),
    works("backup-keep-for", Duration, "0s", "Time for which every revision can be restored. Older backups are deleted. 0s means no limit."),
    works("backup-increment-interval", Duration, "10s", "Time between incremental backups, which make it possible to restore any revision. With 0s, only full backups are written."),
    works("backup-compaction-delay", Duration, "10m", "Longest time for which the member keeps compacted revisions because no backup contains them yet."),
    works("backup-request-timeout", Duration, "1m", "Longest wait for the response of S3 to a request, and for each further part of that response."),
    works("backup-retry-timeout", Duration, "1m", "Time for which a failed request to S3 is retried, from its first failure. After that, the backup fails."),
    works("backup-failure-pause", Duration, "1m", "Time after a failed full backup before the next attempt, which reads all data again."),
    works("backup-writer", Choice(&["leader", "member"]), "leader", "Which member writes the backups: leader (whichever member leads) or member (always this one). Use member for a directory that only this member can reach."),
];

#[rustfmt::skip]
const LIMITS: &[Flag] = &[
    works("max-memory-bytes", Uint, "0", "Memory that the process may use. The budgets for traffic are shares of it, and the member rejects new data when it comes near this limit. 0 means the limit of the container, or the memory of the machine."),
    reloaded("max-connections", Uint, "0", "Maximum number of client connections. 0 means one for each 171 KiB of --max-memory-bytes, and more while memory is free, within the limit on open files."),
    reloaded("max-connections-per-source", Uint, "0", "Maximum number of client connections from one IP address. 0 means all but a few, which are kept for other addresses."),
    works("max-connection-age", Duration, "0s", "Age at which a client is asked to replace its connection, so that clients return to a restarted member. It varies by a tenth in both directions. 0s means no limit."),
    works("max-connection-age-grace", Duration, "0s", "Time that requests and streams may continue after --max-connection-age. The member then closes the connection, even during a snapshot. 0s means no limit."),
    reloaded("max-requests-per-second", Uint32, "2000000", "Maximum rate of requests to this member. 0 means no limit. Lease renewals are always served."),
    reloaded("max-user-requests-per-second", Uint32, "1000000", "Maximum rate of requests of each user to this member. 0 means no limit."),
    reloaded("max-user-list-bytes-per-second", Int, "-1", "Maximum rate at which one user or tenant receives large range responses while others send requests to this member. 0 means no limit. A negative value means 32 MiB for tenants, and no limit for users."),
    reloaded("max-watches", Uint, "10000000", "Maximum number of watches on this member. Each needs a few hundred bytes of memory."),
    reloaded("max-leases", Uint, "10000000", "Maximum number of leases in the cluster."),
    reloaded("max-batch-keys", Uint, "10000", "Maximum number of keys in a batch request. Other writes wait while an atomic batch is applied."),
    works("max-header-bytes", Uint32, "65536", "Maximum size of the headers of a request."),
    reloaded("request-receive-timeout", Duration, "1m0s", "Time in which a client must send the whole of a request. 0s means no limit."),
    reloaded("unread-stream-timeout", Duration, "10m", "Time after which the member ends a large range response or a snapshot whose client has stopped reading. Until then, compactions cannot free the data in it."),
];

#[rustfmt::skip]
const LIMIT_OVERRIDES: &[Flag] = &[
    works("memory-reserve-bytes", Uint, "0", "When less memory than this is free, the member rejects new data. While the data is small, it may use half of this reserve. 0 means 1/8 of --max-memory-bytes. The maximum is a third of --max-memory-bytes."),
    works("max-in-flight-bytes", Uint, "0", "Size of the budget for requests and responses in progress. 0 means a third of the free memory."),
    works("max-in-flight-bytes-per-connection", Uint, "0", "Maximum part of --max-in-flight-bytes that one connection may use. 0 means about three quarters of it."),
    works("max-unread-bytes", Uint, "0", "Size of the budget for unread stream messages, and of the budget for unread large responses. 0 means a third of the free memory for each."),
    works("max-watch-queue-bytes", Uint, "0", "Size of the budget for events that are queued for watch streams. When half of it is used, slow streams read their events from the history instead. 0 means 1/32 of --max-memory-bytes, between 8 and 64 MiB."),
    works("max-watch-queue-bytes-per-stream", Uint, "8388608", "Maximum part of --max-watch-queue-bytes that one stream may use. A stream that needs more reads its events from the history instead."),
    reloaded("max-watches-per-stream", Uint, "1000000", "Maximum number of watches on one stream."),
    reloaded("max-txn-total-ops", Uint, "0", "Maximum number of operations on all levels of a transaction. 0 means 10000, or eight times --max-txn-ops if that is more."),
    works("max-useless-frames-per-second", Uint32, "0", "Rate at which one IP address may send abusive HTTP/2 frames: early resets, empty frames, continuations, and each KiB of overlong headers. A burst of 100 times this number is allowed. 0 means no limit."),
    works("max-reset-streams", Uint32, "0", "Maximum number of requests on a connection that are cancelled before the member has looked at them. 0 means no limit. Calls that time out while the member is paused count too."),
    works("tls-handshake-timeout", Duration, "1m0s", "Time in which a client must complete the handshake of TLS."),
    works("login-free-attempts", Uint32, "5", "Number of different wrong passwords for one user from one address before further attempts are delayed."),
    works("login-delay-max", Duration, "500ms", "Longest delay of a login after wrong passwords. Keep it below the timeouts of clients, because the real user is delayed too if an attacker shares its address."),
    works("login-queue-timeout", Duration, "30s", "Time for which a login waits for a thread that checks its password. Then it is rejected."),
    works("reader-threads", Uint, "16", "Threads for reads that take long or wait for the disk. The default is limited to one for every 32 MiB of memory."),
];

#[rustfmt::skip]
const REST: &[Flag] = &[
    works("enable-rest", Choice(&["auto", "on", "off"]), "auto", "Serve keys under /kv/ and the other paths of the REST API. With auto, they are served unless authentication is enabled or client certificates are required."),
    works("enable-console", Choice(&["auto", "on", "read-only", "off"]), "auto", "Serve the web console under /ui. With auto, it is served whenever the REST API is. With read-only, it is served but cannot change anything."),
];

#[rustfmt::skip]
const CLUSTERING: &[Flag] = &[
    works("initial-advertise-peer-urls", Urls, "http://localhost:2380", "URLs of this member for other members."),
    works("initial-cluster", Text, "${name}=${initial-advertise-peer-urls}", "Members that bootstrap the cluster, as name=url. Only the first startup uses it."),
    works("initial-cluster-state", Choice(&["new", "existing", "auto"]), "new", "Without data: bootstrap a cluster (new), join one (existing), or ask the members and wait (auto)."),
    works("initial-cluster-token", Text, "etcd-cluster", "Text that makes the ids of the cluster and its members unique."),
    works("advertise-client-urls", Urls, "http://localhost:2379", "URLs of this member for clients. Required if --listen-client-urls is set."),
    works("discovery-token", Text, "", "Token of the cluster at the discovery service."),
    works("discovery-endpoints", Texts, "", "Addresses of the discovery service, a cluster whose keys name the members."),
    works("discovery-dial-timeout", Duration, "2s", "Timeout of connecting to the discovery service."),
    works("discovery-request-timeout", Duration, "5s", "Timeout of requests to the discovery service."),
    works("discovery-keepalive-time", Duration, "2s", "Time between pings to the discovery service."),
    works("discovery-keepalive-timeout", Duration, "6s", "Time to wait for the response to such a ping."),
    works("discovery-insecure-transport", Bool, "true", "Connect to the discovery service without TLS."),
    works("discovery-insecure-skip-tls-verify", Bool, "false", "Do not verify the certificate of the discovery service."),
    works("discovery-cert", Text, "", "Client certificate for the discovery service."),
    works("discovery-key", Text, "", "Key of that certificate."),
    works("discovery-cacert", Text, "", "CAs that sign the certificate of the discovery service."),
    works("discovery-user", Text, "", "User, or user:password, of the discovery service."),
    works("discovery-password", Text, "", "Password of that user."),
    works("discovery-fallback", Choice(&["exit", "proxy"]), "exit", "Action when discovery fails. Only exit is available."),
    works("discovery-srv", Text, "", "DNS domain whose SRV records name the members."),
    works("discovery-srv-name", Text, "", "Suffix of the service name in the SRV records. For example, x selects _etcd-server-x."),
    works("strict-reconfig-check", Bool, "true", "Reject membership changes that would lose the quorum."),
    works("pre-vote", Bool, "true", "Run a pre-vote before an election, so that a member that rejoins does not interrupt the leader."),
    reloaded("auto-compaction-retention", Text, "0", "History to keep: hours or a duration (periodic), or a number of revisions. 0 disables compaction."),
    reloaded("auto-compaction-mode", Text, "periodic", "Unit of --auto-compaction-retention: periodic or revision."),
    works("v2-deprecation", Choice(&["write-only", "write-only-skip-check", "write-only-drop-data", "gone"]), "write-only", "With write-only-drop-data, a member takes over an etcd that has keys of API v2, and drops them."),
];

#[rustfmt::skip]
pub(super) const SECURITY: &[Flag] = &[
    works("cert-file", Text, "", "Certificate of the server for clients, in PEM format."),
    works("key-file", Text, "", "Key of that certificate."),
    works("client-cert-auth", Bool, "false", "Require client certificates."),
    met("client-cert-file", Text, "", "Not used: the member does not connect to itself."),
    met("client-key-file", Text, "", "Not used, like --client-cert-file."),
    works("client-crl-file", Text, "", "List of revoked client certificates (DER or PEM). Its signature is not verified."),
    works("client-cert-allowed-cn", Texts, "", "Allowed common names. A client certificate must have one of them."),
    works("client-cert-allowed-hostname", Texts, "", "Allowed host names and IP addresses. A client certificate must contain one of them."),
    works("trusted-ca-file", Text, "", "CAs that sign client certificates. With this flag, clients must present a certificate."),
    works("auto-tls", Bool, "false", "Use a generated certificate for clients."),
    works("peer-cert-file", Text, "", "Certificate of the server for other members, in PEM format."),
    works("peer-key-file", Text, "", "Key of that certificate."),
    works("peer-client-cert-auth", Bool, "false", "Require certificates of other members."),
    works("peer-client-cert-file", Text, "", "Client certificate for requests to other members. The default is --peer-cert-file."),
    works("peer-client-key-file", Text, "", "Key of that certificate."),
    works("peer-trusted-ca-file", Text, "", "CAs that sign the certificates of members. With this flag, other members must present a certificate."),
    works("peer-cert-allowed-cn", Texts, "", "Allowed common names. The certificate of another member must have one of them."),
    works("peer-cert-allowed-hostname", Texts, "", "Allowed host names and IP addresses. The certificate of another member must contain one of them."),
    works("peer-auto-tls", Bool, "false", "Use a generated certificate for other members. It encrypts the traffic, but no member verifies it."),
    works("peer-crl-file", Text, "", "List of revoked certificates of members, like --client-crl-file."),
    works("peer-skip-client-san-verification", Bool, "false", "Accept the certificate of a member from any address. Otherwise it must be for the address that the member connects from."),
    works("self-signed-cert-validity", Uint, "1", "Validity of generated certificates in years."),
    works("cert-expiry-warning", Duration, "336h", "The member logs a daily warning when a certificate expires within this time."),
    works("cipher-suites", Sequence, "", "Allowed cipher suites of TLS 1.2, with Go's names. Those of TLS 1.3 are always allowed."),
    works("cors", Texts, "", "Origins of the web pages of other sites that may use this member. * allows all, which is etcd's default."),
    works("host-whitelist", Texts, "*", "Host names and IP addresses that HTTP requests without TLS may use for this member. * allows all, except that web pages and the GET requests of the REST API need an IP address, localhost, or a name that is advertised or listed. It does not apply to --listen-metrics-urls."),
    works("tls-min-version", Text, "TLS1.2", "Minimum TLS version: TLS1.2 or TLS1.3."),
    works("tls-max-version", Text, "", "Maximum TLS version: TLS1.2 or TLS1.3."),
];

#[rustfmt::skip]
const AUTH: &[Flag] = &[
    works("auth-token", Text, "simple", "Type of tokens: simple, or jwt,sign-method=…,pub-key=…,priv-key=…,ttl=…."),
    works("bcrypt-cost", Uint, "10", "Cost of hashing a password, 4 to 31."),
    works("auth-token-ttl", Uint, "300", "Seconds for which a simple token is valid after its last use."),
    reloaded("require-auth", Bool, "false", "Close each keyspace that has no authentication, as if the keyspace default had it on. Only the roots of default, or the certificate root, and the certificates that are registered with the keyspace may use it."),
    reloaded("open-keyspaces", Texts, "", "Tenants that everybody may use while they have no authentication, although the cluster requires it."),
    works("root-password-file", Text, "", "File with a password. Whenever authentication is off, the member creates the user root with that password, and enables authentication. It implies --require-auth."),
];

#[rustfmt::skip]
const AUDIT: &[Flag] = &[
    works("audit-log", Text, "", "File that records who did what. Without it, there is no audit log."),
    reloaded("audit-log-level", Choice(&["admin", "write", "all"]), "write", "What is recorded: admin, write (admin and changes of keys) or all."),
    works("audit-log-file-bytes", Uint, "104857600", "Size at which the audit log is rotated."),
    works("audit-log-file-age", Duration, "24h", "Age at which the audit log is rotated. 0s means never."),
    works("audit-log-keep", Uint, "0", "Number of rotated audit logs to keep. 0 keeps all."),
    works("audit-log-kept-for", Duration, "0s", "Time after which rotated audit logs are deleted. 0s means never."),
    reloaded("audit-log-on-failure", Choice(&["continue", "refuse"]), "continue", "What happens to requests that cannot be recorded: continue or refuse."),
];

#[rustfmt::skip]
const MONITORING: &[Flag] = &[
    works("enable-pprof", Bool, "false", "Serve CPU profiles at /debug/pprof/profile, and the stacks of all threads at /debug/pprof/goroutine?debug=1. The stacks need eu-stack of elfutils. The other profiles of Go do not exist."),
    met("metrics", Text, "basic", "Not used: the member always serves all metrics, including the extensive ones."),
    works("listen-metrics-urls", Urls, "", "URLs to listen on for metrics and health checks only."),
    works("warning-sync-duration", Duration, "10ms", "The self-test at startup reports a slow disk if a sync takes longer than this."),
    works("warning-stall-duration", Duration, "5s", "Time without progress after which the member writes a flight record, a file with its recent activity. At least one election timeout is used. 0s means never."),
    works("flight-records-keep", Uint, "10", "Number of files with flight records to keep, of about 150 kB each."),
    works("metrics-prefixes", Uint, "20", "Number of prefixes with the most requests that the metrics show, at most 100."),
];

#[rustfmt::skip]
const LOGGING: &[Flag] = &[
    works("logger", Text, "zap", "Only zap, for compatibility with etcd."),
    works("log-outputs", Sequence, "default", "Outputs of the log: default (stderr), stderr, stdout or paths of files."),
    reloaded("log-level", Levels, "info", "Lowest level to log: debug, info, warn, error, panic or fatal, in upper or lower case. A module can have its own level, as in info,server::peer=debug. Module names begin with server::, node or storage."),
    works("log-format", Text, "", "json or console. The default is json if started as etcd, otherwise console."),
    works("enable-log-rotation", Bool, "false", "Rotate the files of --log-outputs when they are large."),
    works("log-rotation-config-json", Text, "{\"maxsize\": 100, \"maxage\": 0, \"maxbackups\": 0, \"localtime\": false, \"compress\": false}", "Size in MB at which a file is rotated (maxsize), days for which rotated files are kept (maxage), and their number (maxbackups). For the last two, 0 means no limit."),
    reloaded("warning-unary-request-duration", Duration, "300ms", "Time after which a request is logged as slow."),
];

#[rustfmt::skip]
const TRACING: &[Flag] = &[
    works("enable-distributed-tracing", Bool, "false", "Send traces of requests with OpenTelemetry (OTLP over gRPC)."),
    works("distributed-tracing-address", Text, "localhost:4317", "Host and port of the collector of traces."),
    works("distributed-tracing-service-name", Text, "etcd", "Name of the service in traces."),
    works("distributed-tracing-instance-id", Text, "", "Name of this member in traces."),
    works("distributed-tracing-sampling-rate", Int, "0", "Number of traces per million requests. Requests that their client traces are always traced."),
];

#[rustfmt::skip]
const FEATURES: &[Flag] = &[
    works("corrupt-check-time", Duration, "1m0s", "Time between comparisons of the data of all members, and checks of files. 0s disables both."),
    works("compact-hash-check-time", Duration, "1m", "Time between such comparisons with the feature gate CompactHashCheck. The shorter of this and --corrupt-check-time is used."),
    works("compaction-batch-limit", Int, "0", "Number of versions that a compaction removes between two pauses, rounded up by at most about 128. 0 means 1000 if --compaction-sleep-interval is set. If neither flag is set, a compaction pauses only to let requests run."),
    works("watch-progress-notify-interval", Duration, "10m", "Time between progress notifications to an idle watcher."),
    reloaded("warning-apply-duration", Duration, "100ms", "Time after which applying a command is logged as slow."),
    met("bootstrap-defrag-threshold-megabytes", Uint, "0", "Not used: both engines free the space of compacted data while the member runs."),
    works("max-learners", Int, "1", "Maximum number of learners in a cluster."),
    works("compaction-sleep-interval", Duration, "0s", "Pause of a compaction after each --compaction-batch-limit versions. 0s means 10ms if --compaction-batch-limit is set."),
    works("downgrade-check-time", Duration, "5s", "Time between checks whether a downgrade changes the version of the cluster."),
    met("snapshot-catchup-entries", Uint, "5000", "Not used: the WAL is kept for as long as a slow member needs it, up to --follower-log-bytes."),
];

#[rustfmt::skip]
const UNSAFE: &[Flag] = &[
    works("force-new-cluster", Bool, "false", "Remove all other members, and continue as a cluster of one with the data of this member. Use it only if the others are lost."),
    works("unsafe-no-fsync", Bool, "false", "Do not sync the WAL to the disk. Acknowledged writes can be lost if the machine crashes."),
];

const REMOVED: &str = "etcd has removed it";

/// Flags that etcd 3.7 has removed. Scripts still pass them, so that they are accepted with a warning;
/// `--strict-flags` refuses them, as etcd does. The last ones are those that etcd still ignores.
#[rustfmt::skip]
pub const RETIRED: &[Flag] = &[
    retired("experimental-initial-corrupt-check", Bool, "false", BecameGate("InitialCorruptCheck")),
    retired("experimental-compact-hash-check-enabled", Bool, "false", BecameGate("CompactHashCheck")),
    retired("experimental-enable-lease-checkpoint", Bool, "false", BecameGate("LeaseCheckpoint")),
    retired("experimental-enable-lease-checkpoint-persist", Bool, "false", BecameGate("LeaseCheckpointPersist")),
    retired("experimental-txn-mode-write-with-shared-buffer", Bool, "true", BecameGate("TxnModeWriteWithSharedBuffer")),
    retired("experimental-stop-grpc-service-on-defrag", Bool, "false", BecameGate("StopGRPCServiceOnDefrag")),
    retired("experimental-set-member-localaddr", Bool, "false", BecameGate("SetMemberLocalAddr")),
    retired("experimental-corrupt-check-time", Duration, "1m0s", Renamed("corrupt-check-time")),
    retired("experimental-compact-hash-check-time", Duration, "1m", Renamed("compact-hash-check-time")),
    retired("experimental-compaction-batch-limit", Int, "0", Renamed("compaction-batch-limit")),
    retired("experimental-compaction-sleep-interval", Duration, "0s", Renamed("compaction-sleep-interval")),
    retired("experimental-peer-skip-client-san-verification", Bool, "false", Renamed("peer-skip-client-san-verification")),
    retired("experimental-watch-progress-notify-interval", Duration, "10m", Renamed("watch-progress-notify-interval")),
    retired("experimental-warning-apply-duration", Duration, "100ms", Renamed("warning-apply-duration")),
    retired("experimental-warning-unary-request-duration", Duration, "300ms", Renamed("warning-unary-request-duration")),
    retired("experimental-bootstrap-defrag-threshold-megabytes", Uint, "0", Renamed("bootstrap-defrag-threshold-megabytes")),
    retired("experimental-backend-bbolt-freelist-type", Text, "map", Renamed("backend-bbolt-freelist-type")),
    retired("experimental-memory-mlock", Bool, "false", Renamed("memory-mlock")),
    retired("experimental-max-learners", Int, "1", Renamed("max-learners")),
    retired("experimental-downgrade-check-time", Duration, "5s", Renamed("downgrade-check-time")),
    retired("experimental-snapshot-catchup-entries", Uint, "5000", Renamed("snapshot-catchup-entries")),
    retired("experimental-snapshot-catch-up-entries", Uint, "5000", Renamed("snapshot-catchup-entries")),
    retired("experimental-enable-distributed-tracing", Bool, "false", Renamed("enable-distributed-tracing")),
    retired("experimental-distributed-tracing-address", Text, "localhost:4317", Renamed("distributed-tracing-address")),
    retired("experimental-distributed-tracing-service-name", Text, "etcd", Renamed("distributed-tracing-service-name")),
    retired("experimental-distributed-tracing-instance-id", Text, "", Renamed("distributed-tracing-instance-id")),
    retired("experimental-distributed-tracing-sampling-rate", Int, "0", Renamed("distributed-tracing-sampling-rate")),
    retired("experimental-wait-cluster-ready-timeout", Duration, "5s", Warned("requests are served as soon as the member is ready")),
    retired("experimental-enable-v2v3", Text, "", Warned("there is no v2 API")),
    retired("enable-v2", Bool, "false", Warned("there is no v2 API")),
    retired("debug", Bool, "false", Implies("log-level", "debug")),
    retired("log-output", Sequence, "default", Renamed("log-outputs")),
    retired("next-cluster-version-compatible", Bool, "false", Warned("the data of etcd 3.4 to 3.7 is always accepted")),
    retired("log-package-levels", Text, "", Warned("--log-level has levels of modules")),
    retired("proxy", Text, "off", Refused("there is no proxy mode, and the member would bootstrap a separate cluster; let clients connect to the members")),
    retired("proxy-failure-wait", Uint, "5000", Warned(REMOVED)),
    retired("proxy-refresh-interval", Uint, "30000", Warned(REMOVED)),
    retired("proxy-dial-timeout", Uint, "1000", Warned(REMOVED)),
    retired("proxy-write-timeout", Uint, "5000", Warned(REMOVED)),
    retired("proxy-read-timeout", Uint, "0", Warned(REMOVED)),
    retired("discovery", Text, "", Refused(NO_V2_DISCOVERY)),
    retired("discovery-proxy", Text, "", Refused(NO_V2_DISCOVERY)),
    retired("cluster-active-size", Bool, "false", Ignored),
    retired("cluster-remove-delay", Bool, "false", Ignored),
    retired("cluster-sync-interval", Bool, "false", Ignored),
    retired("config", Bool, "false", Ignored),
    retired("force", Bool, "false", Ignored),
    retired("max-result-buffer", Bool, "false", Ignored),
    retired("max-retry-attempts", Bool, "false", Ignored),
    retired("peer-heartbeat-interval", Bool, "false", Ignored),
    retired("peer-election-timeout", Bool, "false", Ignored),
    retired("retry-interval", Bool, "false", Ignored),
    retired("snapshot", Bool, "false", Ignored),
    retired("v", Bool, "false", Ignored),
    retired("vv", Bool, "false", Ignored),
    retired("test.coverprofile", Bool, "false", Ignored),
    retired("test.outputdir", Bool, "false", Ignored),
];
