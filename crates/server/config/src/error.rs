//! Errors of the configuration.
//!
//! Scripts tell two kinds apart: a command line that cannot be parsed ends with exit code 2 and the
//! usage; invalid settings end with exit code 1. Where etcd refuses the same setting, the message is
//! etcd's.

pub(crate) mod repeated_key;

use state::placement::REGION_NAME_RULE;

use std::error::Error;
use std::path::PathBuf;

use super::duration::GoDuration;
use crate::duration::EXPECTED;
use crate::flags::cipher_suites::TLS12_SUITES;
use crate::flags::urls::{NotBindable, UrlError};
use crate::flags::value::ValueError;
use repeated_key::RepeatedKey;

/// Why a member does not start with its settings.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The command line cannot be parsed: exit code 2.
    #[error(transparent)]
    Usage(#[from] UsageError),
    /// A setting is invalid or not available: exit code 1.
    #[error(transparent)]
    Invalid(#[from] InvalidConfig),
}

/// Why a command line cannot be parsed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UsageError {
    #[error("flag provided but not defined: -{0}")]
    Undefined(String),
    #[error("bad flag syntax: {0}")]
    Syntax(String),
    #[error("flag needs an argument: -{0}")]
    NoValue(&'static str),
    #[error("invalid value {value:?} for flag -{flag}")]
    Value { flag: &'static str, value: String, source: ValueError },
    #[error("invalid boolean value {value:?} for -{flag}")]
    Bool { flag: &'static str, value: String, source: ValueError },
    #[error("argument {0:?} is not UTF-8")]
    NotText(std::ffi::OsString),
}

/// Why settings that could be parsed are refused.
#[derive(Debug, thiserror::Error)]
pub enum InvalidConfig {
    #[error("{0:?} is not a valid flag")]
    Stray(String),
    /// Flag and variable are both set, even if to the same value: the operator decides which to remove.
    #[error(
        "conflicting environment variable is shadowed by corresponding command-line flag (either unset environment variable or disable flag): {0}"
    )]
    Shadowed(String),
    #[error(
        "{setting} is not read if there is a configuration file: remove it, and set {key} in the file"
    )]
    BesideFile { setting: String, key: &'static str },
    #[error("environment variables {0} and {1} are both set, to different values")]
    TwoVariables(String, String),
    #[error("both {0} and {1} contain data: set ETCD_DATA_DIR or --data-dir to one of them")]
    TwoDataDirs(PathBuf, PathBuf),
    #[error("invalid value {value:?} for {variable}")]
    Variable { variable: String, value: String, source: ValueError },
    #[error("open {path}")]
    OpenFile { path: PathBuf, source: std::io::Error },
    /// The file is neither YAML nor JSON.
    #[error("read configuration file {path}")]
    Syntax { path: PathBuf, source: Box<dyn Error + Send + Sync> },
    #[error("configuration file {path} does not hold keys with values")]
    NoKeys { path: PathBuf },
    #[error("key {key} of the configuration file takes {wanted}")]
    KeyType { key: String, wanted: &'static str },
    #[error("key {key} of the configuration file")]
    KeyValue { key: String, source: ValueError },
    #[error(
        "`{key}: {number}` in the configuration file means {number} nanoseconds, and would delete \
         files at once; add a unit, as in `{key}: {number}{unit}`"
    )]
    NoUnit { key: &'static str, number: i64, unit: &'static str },
    #[error("{key}")]
    RepeatedKey { key: RepeatedKey, source: Box<InvalidConfig> },
    #[error("--region={0:?} must be {REGION_NAME_RULE}")]
    Region(String),
    #[error("--rejoin needs the peer URLs of running members")]
    Rejoin(#[source] UrlError),
    #[error(
        "--rejoin returns to other members, and --force-new-cluster removes them: set only one"
    )]
    RejoinAlone,
    /// The setting is not available, and ignoring it would be unsafe.
    #[error("{setting} cannot be used with this version: {why}")]
    Unsafe { setting: String, why: &'static str },
    #[error(
        "--engine={0}: this binary was built without RocksDB; \
         build one with `make build`"
    )]
    Engine(String),
    #[error("--encryption-key-file and --encryption-key-command are both set")]
    TwoKeySources,
    #[error(transparent)]
    Bind(#[from] NotBindable),
    #[error("KeyFile and CertFile must both be present[key: {key}, cert: {certificate}]")]
    HalfCertificate { certificate: String, key: String },
    #[error(
        "ClientKeyFile and ClientCertFile must both be present or both absent: key: {key}, cert: {certificate}]"
    )]
    HalfClientCertificate { certificate: String, key: String },
    #[error(
        "TLS key/cert (--cert-file, --key-file) must be provided for client url {0} with HTTPS scheme"
    )]
    NoClientCertificate(String),
    #[error(
        "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url"
    )]
    NoMetricsCertificate,
    #[error("cannot listen on TLS for {0}: KeyFile and CertFile are not presented")]
    NoPeerCertificate(String),
    /// etcd ignores the second and the third flag, and with one of the others its members cannot connect.
    #[error(
        "--peer-auto-tls cannot be combined with --peer-client-cert-auth, --peer-trusted-ca-file or \
         --peer-cert-allowed-…: no authority signs generated certificates, so anybody could connect as a \
         member. Remove these flags, or set --peer-cert-file and --peer-key-file"
    )]
    GeneratedPeerCertificates,
    #[error("unexpected TLS version {0:?} (must be one of: TLS1.2, TLS1.3)")]
    TlsVersion(String),
    #[error("min version (TLS1.3) is greater than max version (TLS1.2)")]
    TlsVersions,
    #[error("unexpected TLS cipher suite {0:?} (must be one of: {known})", known = TLS12_SUITES.join(", "))]
    CipherSuite(String),
    #[error("--cipher-suites has no supported suite of TLS 1.2: allow TLS1.3, or add one of {}", TLS12_SUITES.join(", "))]
    NoCipherSuite,
    #[error("cipher suites cannot be configured when only TLS1.3 is enabled")]
    CipherSuitesOfTls13,
    #[error(
        "AllowedCNs and AllowedHostnames are mutually exclusive (cns=[{}], hostnames=[{}])",
        quoted(.common),
        quoted(.hosts)
    )]
    AllowedNames { common: Vec<String>, hosts: Vec<String> },
    /// `--listen-client-http-urls` asks for HTTP and gRPC on separate listeners.
    #[error(
        "cannot bind both --listen-client-urls and --listen-client-http-urls on the same url {0}"
    )]
    SameListener(String),
    #[error("--{0} has http and https on one address: remove one of them, or give it another port")]
    BothSchemes(&'static str),
    /// The default address would be advertised, where no client can connect.
    #[error("--advertise-client-urls is required when --listen-client-urls is set explicitly")]
    NotAdvertised,
    #[error("--heartbeat-interval must be >0 (set to {0}ms)")]
    Heartbeat(u64),
    /// One lost heartbeat must not cause an election.
    #[error(
        "--election-timeout[{election}ms] should be at least as 5 times as --heartbeat-interval[{heartbeat}ms]"
    )]
    ElectionShort { election: u64, heartbeat: u64 },
    #[error("--election-timeout[{0}ms] is too long, and should be set less than 50000ms")]
    ElectionLong(u64),
    #[error("v2 proxy is deprecated, and --discovery-fallback can't be configured as \"proxy\"")]
    ProxyFallback,
    #[error("error setting up initial cluster")]
    InitialCluster { source: UrlError },
    #[error(
        "multiple discovery or bootstrap flags are set. Choose one of \"initial-cluster\", \"discovery-endpoints\" or \"discovery-srv\""
    )]
    SeveralSources,
    #[error("both --discovery-token and --discovery-endpoints must be set")]
    HalfDiscovery,
    #[error("--discovery-srv-name is set without --discovery-srv: set that, or --initial-cluster")]
    DiscoveryName,
    #[error("--discovery-endpoints")]
    DiscoveryEndpoint { source: UrlError },
    #[error("unknown auto-compaction-mode {0:?}")]
    CompactionMode(String),
    #[error("error parsing CompactionRetention: time: invalid duration {0:?}: {EXPECTED}")]
    CompactionRetention(String),
    #[error("--compact-hash-check-time must be >0 (set to {0})")]
    CompactHashCheckTime(GoDuration),
    #[error("enabling feature gate {0} requires enabling feature gate {1}")]
    GateNeeds(&'static str, &'static str),
    #[error("unknown logger option {0:?}")]
    Logger(String),
    #[error("unknown log format: {0}, supported values json, console")]
    LogFormat(String),
    /// `default` cannot be combined with other outputs.
    #[error("multi logoutput for \"default\" is not supported yet")]
    LogOutputs,
    #[error("--log-outputs requires a single file path when --log-rotate-config-json is defined")]
    LogRotationOutput,
    #[error("improperly formatted log rotation config")]
    LogRotation(#[source] serde_json::Error),
    #[error(
        "--{0} must be at least 1ms; in a file, a number without a unit means nanoseconds, so write 90s or 30d"
    )]
    NoTime(&'static str),
    #[error("--auth-token")]
    AuthToken(#[source] TokenSettingsError),
    #[error("--{flag} must be between {min} and {max} (set to {value})")]
    OutOfBounds { flag: &'static str, value: u64, min: u64, max: u64 },
}

impl InvalidConfig {
    /// The flag or feature gate whose value is wrong, for the errors that a lenient setting can cause.
    pub(super) fn blamed(&self) -> Option<&str> {
        match self {
            InvalidConfig::NoTime(flag)
            | InvalidConfig::OutOfBounds { flag, .. }
            | InvalidConfig::GateNeeds(flag, _) => Some(flag),
            InvalidConfig::Unsafe { setting, .. } => setting.strip_prefix("--"),
            InvalidConfig::Engine(_) => Some("engine"),
            InvalidConfig::CompactHashCheckTime(_) => Some("compact-hash-check-time"),
            InvalidConfig::AllowedNames { .. } => Some("client-cert-allowed-cn"),
            _ => None,
        }
    }
}

/// A list as Go prints it.
fn quoted(names: &[String]) -> String {
    names.iter().map(|name| format!("{name:?}")).collect::<Vec<_>>().join(" ")
}

/// Why `--auth-token` is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenSettingsError {
    #[error("{0:?} is neither simple nor jwt")]
    Kind(String),
    #[error("{0:?} is not an option with a value")]
    Option(String),
    #[error(
        "sign-method {0:?} is not available: choose one of RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384, \
         ES512, EdDSA, HS256, HS384, HS512"
    )]
    Algorithm(String),
    #[error("ttl {0:?} is not a positive duration like 5m")]
    Ttl(String),
}

/// An error and its causes on one line.
pub fn chain(error: &dyn Error) -> String {
    let errors = std::iter::successors(Some(error), |error| (*error).source());
    errors.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
