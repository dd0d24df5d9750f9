//! The configuration of a member: every setting, read and checked once at the start.
//!
//! ```text
//!   --name a   ETCD_NAME=a   name: a
//!        └─────────┼────────────┘
//!              Settings          one value per row of `flags::table`, which holds every default
//!                  │
//!               Config           typed and consistent; what the rest of the server sees
//! ```
//!
//! The flags, the environment variables and the file format are etcd's, so that MetaStore's binary can
//! replace etcd's and nothing else changes. Each of the 113 flags of etcd 3.7 works, or has a
//! purpose that is always met. Settings with which etcd starts are accepted, unless that is unsafe.
//!
//! ```
//! let config = config::Config::from_flags(&["--name=a", "--max-txn-ops=256"])?.config;
//! assert_eq!(config.data_dir.to_str(), Some("a.etcd"));
//! assert_eq!(config.limits.txn_ops, 256);
//! # Ok::<(), config::ConfigError>(())
//! ```
//!
//! | directory | contents |
//! |---|---|
//! | `flags` | the table of flags, the kinds of their values, and the help text |
//! | `sources` | the command line, the environment and the file |
//! | `sections` | the parts of `Config`, and their checks |
//!
//! This crate opens none of the files that settings name.

mod error;
pub mod flags;
mod image;
mod notice;
mod program;
mod reload;
mod sections;
mod settings;
mod show;
mod sources;

use std::num::{NonZeroU32, NonZeroU64, NonZeroUsize};
use std::path::PathBuf;
use std::time::Duration;

pub use conventions::duration;
pub use error::repeated_key::RepeatedKey;
pub use error::{ConfigError, InvalidConfig, TokenSettingsError, UsageError, chain};
pub use flags::cipher_suites::TLS12_SUITES;
pub use flags::gates::{FeatureGates, GATES, Gate, GateSupport, Stage};
pub use flags::help;
pub use flags::log_levels::{LogLevel, LogLevels};
pub use flags::urls::{BindAddress, NotBindable, Scheme, Url, UrlError};
pub use flags::value::{Kind, Value};
pub use notice::Notice;
pub use program::{ETCD_VERSION, METASTORE_VERSION, Program};
pub use reload::Changes;
pub use sections::audit::{AuditLevel, AuditSettings};
pub use sections::auth::{AuthSettings, JwtSettings, LoginLimits, TokenAlgorithm};
pub use sections::backup::{BackupSettings, StoreTimeouts};
pub use sections::cluster;
pub use sections::cluster::{Bootstrap, BootstrapError, InitialCluster, InitialState, member_id};
pub use sections::compaction::CompactionBatches;
pub use sections::discovery::{Discovery, DiscoveryService, DnsDiscovery, Login};
pub use sections::encryption::{KeyCommand, KeySource};
pub use sections::listeners::{ListenSocket, Listeners, Schemes};
pub use sections::logging::{LogFormat, LogOutput, Logging, Rotation};
#[cfg(feature = "rocksdb")]
pub use sections::rocksdb::{Compression, RocksSettings};
pub use sections::tls::{
    AllowedNames, Certificate, CertificateFiles, CipherSuites, GeneratedCertificate, TlsConfig,
    TlsVersion, TlsVersions,
};
pub use sections::traces::TraceSettings;
pub use settings::{Settings, Source};
pub use sources::arguments::{Arguments, Request};
pub use sources::environment::Variables;

/// Bytes of events in a short queue. A stream that keeps up collects some while its thread is busy.
pub const WATCH_QUEUE_BYTES_SHORT: usize = 64 << 10;

/// The smallest budget for the events that wait for all watch streams.
pub const WATCH_QUEUES_BYTES_MIN: u64 = 8 << 20;

/// Prefixes that are counted.
pub const PREFIXES_MAX: usize = 100;

/// etcd advises against larger requests.
pub const RECOMMENDED_REQUEST_BYTES: u64 = 10 * 1024 * 1024;

/// The largest value of `--max-request-bytes`: a request becomes one record of the log, and several
/// copies of it are in memory at once.
pub const REQUEST_BYTES_MAX: u64 = 128 << 20;

/// A configuration and the remarks about it.
#[derive(Clone, Debug)]
pub struct Loaded {
    pub config: Config,
    /// To be logged once the log has been started.
    pub notices: Vec<Notice>,
    /// What the configuration was made of.
    pub settings: Settings,
    /// The file that contains the settings. [`Config::read_file`] reads it again.
    pub file: Option<PathBuf>,
}

/// The settings of a member. Only [`Config::load`] and [`Config::from_flags`] create one, so that
/// every value has been checked.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Config {
    pub name: String,
    /// The member shares its process with another program. No flag sets it.
    pub is_embedded: bool,
    pub data_dir: PathBuf,
    /// A folder for the log outside the data directory, for example on a disk of its own.
    pub log_dir: Option<PathBuf>,
    /// The engine that the flag names, or else `Memory`. A startup replaces it by the engine in use.
    pub engine: Engine,
    /// `--engine=auto`: the member keeps its engine, and takes RocksDB if its data does not fit the memory.
    pub is_engine_automatic: bool,
    /// What clients get as a snapshot of the whole cluster. `None` means etcd's format as long as there is no tenant.
    pub snapshot_format: Option<SnapshotFormat>,
    /// Encrypts the data directory. `None` if it is not encrypted.
    pub encryption_key: Option<KeySource>,
    #[cfg(feature = "rocksdb")]
    pub rocksdb: RocksSettings,
    pub listen: Listeners,
    /// TLS of the listeners for clients, HTTP and metrics.
    pub client_tls: TlsConfig,
    /// TLS between members.
    pub peer_tls: TlsConfig,
    pub advertise_client_urls: Vec<Url>,
    /// Used by the first start only.
    pub initial_cluster: InitialCluster,
    pub raft: RaftTiming,
    pub timeouts: Timeouts,
    pub threads: Threads,
    /// Whether a member asks the others before it starts an election, so that one that rejoins does not
    /// interrupt the leader.
    pub pre_vote: bool,
    /// Whether the first election after a start may come early.
    pub initial_election_tick_advance: bool,
    /// Whether membership changes that endanger the quorum are refused.
    pub strict_reconfig_check: bool,
    pub max_learners: usize,
    /// Whether this member continues alone with the data of its cluster.
    pub force_new_cluster: bool,
    /// Whether a takeover may leave out the keys of API v2.
    pub drops_v2_keys: bool,
    /// The data directory of an etcd whose data a new member begins with.
    pub adopt_etcd_data: Option<PathBuf>,
    /// Whether the data of this member is replaced by that of the leader.
    pub rebuild: bool,
    /// Whether this member repairs itself from the others.
    pub auto_repair: bool,
    /// Empty if the member has none.
    pub region: String,
    /// The members that add this one as a standby, if a recovery has lost it.
    pub rejoin: Vec<Url>,
    pub comparisons: Comparisons,
    /// Time between two checks of the version of the cluster.
    pub downgrade_check: Duration,
    pub log: LogFiles,
    pub limits: Limits,
    /// Whether the memory of the process is kept from being swapped out.
    pub locks_memory: bool,
    pub auto_compaction: AutoCompaction,
    /// `None` means that a compaction pauses only for requests.
    pub compaction_batches: Option<CompactionBatches>,
    /// Passwords and tokens.
    pub auth: AuthSettings,
    /// `None` means no audit log.
    pub audit: Option<AuditSettings>,
    /// `None` means no traces.
    pub traces: Option<TraceSettings>,
    /// `None` means no scheduled backups.
    pub backup: Option<BackupSettings>,
    /// Time between two progress notifications to an idle watcher.
    pub watch_progress_interval: Duration,
    /// Applying commands for longer than this is logged as slow.
    pub slow_apply: Duration,
    /// A request that takes longer than this is logged as slow.
    pub slow_request: Duration,
    /// The flight record is written after so much time without progress; `None` means never.
    pub stall: Option<Duration>,
    pub diagnosis: Diagnosis,
    pub keepalive: Keepalive,
    /// Whether JSON is served under `/v3/`.
    pub json_gateway: bool,
    /// Whether the REST API is served.
    pub rest: RestAccess,
    pub console: ConsoleAccess,
    /// Allowed origins of web pages, or `*` for all.
    pub cors: Vec<String>,
    /// Names by which HTTP requests without TLS may address this member, or `*` for all.
    pub host_names: Vec<String>,
    /// Whether other processes may listen on the same ports.
    pub share_ports: bool,
    pub logging: Logging,
    pub gates: FeatureGates,
}

/// How long a member waits for other members and for its disk, and keeps the connections of clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeouts {
    /// The age at which a client is asked to replace its connection; `None` means no limit.
    pub connection_age: Option<Duration>,
    /// The time that its requests have after that; `None` means no limit.
    pub connection_age_grace: Option<Duration>,
    /// Until another member accepts a connection, in addition to an election timeout.
    pub peer_dial: Duration,
    /// Until the members of a cluster tell one that joins who it is.
    pub join: Duration,
    /// Until the core thread has ended.
    pub stop: Duration,
}

/// The threads that serve requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Threads {
    /// For connections; `None` means one for each processor.
    pub clients: Option<NonZeroUsize>,
    /// For reads that take long or wait for a disk.
    pub readers: usize,
    pub has_default_readers: bool,
}

/// What a member shows about itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Diagnosis {
    /// Whether the stacks of its threads and CPU profiles are served.
    pub shows_stacks: bool,
    /// Files with flight records that are kept.
    pub flight_files: usize,
    /// Prefixes with the most requests that the metrics show.
    pub prefixes: usize,
    /// A disk whose syncs take longer is reported at the start.
    pub slow_sync: Duration,
    /// How long before its end a certificate is reported.
    pub certificate_notice: Duration,
}

/// Who is served by the REST API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestAccess {
    /// Everybody, unless the member has users or requires client certificates.
    Auto,
    On,
    Off,
}

/// Who is served by the web console.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConsoleAccess {
    /// Those whom the REST API serves.
    Auto,
    On,
    ReadOnly,
    Off,
}

/// The content of a snapshot that a client saves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotFormat {
    /// A database file of etcd.
    Etcd,
    /// A checkpoint, which is smaller.
    MetaStore,
}

/// The store of the data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Engine {
    /// Ordered maps in memory; durable through log and snapshot files.
    Memory,
    /// RocksDB, for data larger than memory.
    #[cfg(feature = "rocksdb")]
    RocksDb,
}

impl Engine {
    /// `None` if this binary has no such engine.
    pub fn named(name: &str) -> Option<Engine> {
        match name {
            "memory" => Some(Engine::Memory),
            #[cfg(feature = "rocksdb")]
            "rocksdb" => Some(Engine::RocksDb),
            _ => None,
        }
    }

    /// Its name in the configuration and in the manifest of a data directory.
    pub fn name(self) -> &'static str {
        match self {
            Engine::Memory => "memory",
            #[cfg(feature = "rocksdb")]
            Engine::RocksDb => "rocksdb",
        }
    }
}

/// Timeouts of raft: `0 < 5 × heartbeat ≤ election ≤ 50 s`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaftTiming {
    /// Time between two heartbeats of a leader: one tick.
    pub heartbeat: Duration,
    /// Time without a heartbeat after which a follower starts an election.
    pub election: Duration,
    /// The timeout of requests, if a flag sets it.
    pub request: Option<Duration>,
    /// A connection from another member is closed after this time without a sign of life.
    pub incoming_silence: Duration,
    /// The same for a connection to another member.
    pub outgoing_silence: Duration,
}

impl RaftTiming {
    pub fn election_ticks(&self) -> u32 {
        let ticks = self.election.as_millis() / self.heartbeat.as_millis();
        u32::try_from(ticks).expect("an election takes at most 50,000 ticks")
    }

    /// The timeout of a proposal or a linearizable read: by default 5 s and two elections, as in etcd.
    pub fn request_timeout(&self) -> Duration {
        self.request.unwrap_or(Duration::from_secs(5) + 2 * self.election)
    }

    /// The shortest lease in seconds: 1.5 election timeouts. As in etcd, ticks are rounded down, then
    /// seconds are rounded up.
    pub fn lease_ttl_min_s(&self) -> i64 {
        let ttl = self.heartbeat * (self.election_ticks() * 3 / 2);
        i64::try_from(ttl.as_millis().div_ceil(1000)).expect("at most 75 s")
    }
}

/// The raft log on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogFiles {
    pub segment_bytes: u64,
    /// A snapshot is due after so many bytes of log.
    pub snapshot_after_bytes: u64,
    /// Log that is kept although nobody needs it.
    pub kept_bytes: u64,
    /// Log that is kept for members that are behind.
    pub follower_log_bytes_max: u64,
    pub has_default_follower_log: bool,
    pub has_default_snapshot_after: bool,
    /// The most bytes of a snapshot that are sent to another member in a second.
    pub snapshot_rate: Option<NonZeroU64>,
    /// Whether writes are synced to the disk.
    pub sync: bool,
}

/// Limits on what clients use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Writes are refused above this size of the data; `None` means no limit.
    pub quota_bytes: Option<u64>,
    /// Operations in one list of a transaction.
    pub txn_ops: usize,
    /// Operations on all levels of a transaction; `None` means a multiple of `txn_ops`.
    pub txn_total_ops: Option<NonZeroUsize>,
    pub batch_keys: usize,
    pub request_bytes: usize,
    /// Open HTTP/2 streams of one connection.
    pub streams: u32,
    /// Size of the headers of one request.
    pub header_bytes: u32,
    /// Requests of a connection that its client may have cancelled before the member has looked at them.
    pub reset_streams: usize,
    /// Useless HTTP/2 frames per second from one address; `None` means no limit.
    pub useless_frame_rate: Option<NonZeroU32>,
    /// The time between two pings of a client that gets no data; zero means no limit.
    pub ping_interval_min: Duration,
    /// The time to send a request; `Duration::MAX` means no limit.
    pub request_receive: Duration,
    /// The time to complete the handshake of TLS.
    pub tls_handshake: Duration,
    pub memory: MemoryLimits,
    /// Connections of clients; `None` means as many as the memory and the limit on open files allow.
    pub connections: Option<NonZeroUsize>,
    /// Connections from one address; `None` means nearly all.
    pub source_connections: Option<NonZeroUsize>,
    /// Watches on all streams, and on one.
    pub watches: usize,
    pub stream_watches: usize,
    pub leases: usize,
    /// Requests per second, of all clients and of each user; `None` means no limit.
    pub request_rate: Option<NonZeroU32>,
    pub user_request_rate: Option<NonZeroU32>,
    /// Bytes of lists per second of each user while others are active; `None` means no limit.
    pub user_list_rate: Option<NonZeroU64>,
    /// The same for each tenant.
    pub tenant_list_rate: Option<NonZeroU64>,
    /// A stream that holds a view of the data ends if its client reads nothing for this long.
    pub unread_view: Duration,
}

/// `--max-memory-bytes`, and the flags that override a share of it. All are bytes, and `None` means the share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryLimits {
    /// `None` means what the container or the machine has.
    pub limit: Option<NonZeroU64>,
    pub reserve: Option<NonZeroU64>,
    pub requests: Option<NonZeroU64>,
    pub connection_requests: Option<NonZeroU64>,
    pub unread: Option<NonZeroU64>,
    pub watch_events: Option<NonZeroU64>,
    /// Events that wait for one watch stream.
    pub stream_events: usize,
}

impl Limits {
    /// The quota as `Status` reports it: -1 means none.
    pub fn quota_status(&self) -> i64 {
        self.quota_bytes.map_or(-1, |bytes| i64::try_from(bytes).unwrap_or(i64::MAX))
    }
}

/// Compaction without a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AutoCompaction {
    Off,
    /// Keeps the history of this duration.
    Periodic(Duration),
    /// Keeps this many revisions.
    Revision(u64),
}

/// Comparisons of the data of all members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Comparisons {
    /// The time between two of them; `None` means never.
    pub interval: Option<Duration>,
    /// Whether a member whose data differs does not start.
    pub at_start: bool,
}

/// HTTP/2 pings on client connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Keepalive {
    /// Idle time before a ping; `None` means never.
    pub interval: Option<Duration>,
    /// A connection is closed if the answer to a ping takes longer. `None` means no pings: their
    /// answers would make no difference.
    pub timeout: Option<Duration>,
}

impl Config {
    /// Reads and checks everything.
    pub fn load(arguments: &Arguments, variables: &Variables) -> Result<Loaded, InvalidConfig> {
        if let Some(stray) = arguments.stray() {
            return Err(InvalidConfig::Stray(stray.to_owned()));
        }
        let mut given = Settings::in_image(image::Image::detect(variables));
        if let Some(path) = named_file(arguments, variables) {
            sources::beside_file::check(arguments, variables, &mut given)?;
            return sources::file::read(&path, given);
        }
        sources::environment::read(variables, arguments, &mut given)?;
        for (name, value) in arguments.iter() {
            given.set(name, value.clone(), Source::Flag(name));
        }
        sections::from_given(given)
    }

    /// Reads a configuration file, and checks everything.
    pub fn read_file(path: PathBuf) -> Result<Loaded, InvalidConfig> {
        sources::file::read(&path, Settings::default())
    }

    /// The configuration of a command line without environment variables.
    pub fn from_flags(words: &[&str]) -> Result<Loaded, ConfigError> {
        let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
        match Request::parse(&words)? {
            Request::Start(arguments) => Ok(Config::load(&arguments, &[])?),
            // They print something instead of starting a member.
            Request::Help => Err(UsageError::Undefined("help".to_owned()).into()),
            Request::Version => Err(UsageError::Undefined("version".to_owned()).into()),
        }
    }
}

/// The path of the configuration file. The flag has precedence over the variable.
fn named_file(arguments: &Arguments, variables: &Variables) -> Option<PathBuf> {
    let named = match arguments.get("config-file") {
        Some(Value::Text(path)) if !path.is_empty() => Some(path.as_str()),
        _ => sources::environment::config_file(variables),
    };
    named.map(PathBuf::from)
}
