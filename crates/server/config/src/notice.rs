//! Remarks about a configuration that was accepted.
//!
//! The configuration is read before the log has been started. The remarks are collected and logged
//! later by [`Notice::log`]. Where etcd logs the same remark, message and keys are etcd's.

use std::path::PathBuf;

use tracing::{info, warn};

use crate::error::repeated_key::RepeatedKey;

/// A remark about a configuration that was accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// A variable has set a flag.
    Variable { name: String, value: String },
    /// The name of a variable that has our prefix and no flag. Its value may be a secret.
    UnknownVariable(String),
    /// A variable whose flag is only read from the command line.
    SpecialVariable(String),
    /// All settings come from this file.
    File(PathBuf),
    /// A key of the file that is not a setting.
    UnknownKey(String),
    /// A key that stands twice in the file.
    RepeatedKey(RepeatedKey),
    /// The file continues after its first YAML document.
    RestOfFile { line: usize },
    /// A variable or key that etcd does not read, and whose value cannot be used.
    Ignored { setting: String, why: String },
    /// A value that etcd accepts has been replaced by another.
    Adjusted { flag: &'static str, used: String },
    /// A duration whose unit was probably forgotten.
    TinyDuration { flag: &'static str, given: String },
    /// A removed flag that has no effect.
    NoEffect { flag: &'static str, instead: &'static str },
    /// A flag that has a new name, which was set.
    Renamed { flag: &'static str, now: String },
    /// Large requests delay small ones.
    LargeRequests(u64),
    /// More data than etcd supports: it could not be moved back to etcd.
    LargeQuota(u64),
    /// The interval was too short and has been raised to this.
    ProgressInterval { used_ms: u64 },
    /// Acknowledged writes can be lost.
    NoSync,
    /// A certificate is given, so that none is generated. The text is `client` or `peer`.
    AutoTlsIgnored(&'static str),
    /// Names are allowed, or certificates revoked, of clients that need not show one.
    NoCertificatesRequired(&'static str),
    /// Suites in `--cipher-suites` that only Go has.
    ObsoleteCipherSuites { ignored: Vec<String>, keeps_tls12: bool },
    /// A listener without TLS, although certificates are given.
    WithoutTls { side: &'static str, url: String },
    /// A listener without TLS, although certificates are required.
    WithoutClientCertificates(String),
    /// The log goes to stderr, which systemd writes to its journal.
    Journal,
}

/// Kubernetes sets variables for each Service, which may be called `etcd` or `metastore`, and
/// images of etcd name their processor.
fn is_of_platform(variable: &str) -> bool {
    variable.ends_with("_SERVICE_HOST")
        || variable.split('_').any(|word| word == "PORT")
        || variable == "ETCD_UNSUPPORTED_ARCH"
}

impl Notice {
    /// The key or variable, if it is ignored because its name is unknown or its value invalid.
    pub fn ignored_name(&self) -> Option<&str> {
        match self {
            Notice::UnknownVariable(name) if is_of_platform(name) => None,
            Notice::UnknownKey(name)
            | Notice::UnknownVariable(name)
            | Notice::Ignored { setting: name, .. } => Some(name),
            _ => None,
        }
    }

    pub fn log(&self) {
        match self {
            Notice::Variable { name, value } => info!(
                "variable-name" = %name,
                "variable-value" = %value,
                "recognized and used environment variable"
            ),
            Notice::UnknownVariable(name) => {
                warn!("environment-variable" = %name, "unrecognized environment variable");
            }
            Notice::SpecialVariable(name) => {
                warn!(key = %name, "cannot set special environment variable");
            }
            Notice::File(path) => info!(
                path = %path.display(),
                "loaded server configuration, other configuration command line flags and environment variables will be ignored if provided"
            ),
            Notice::UnknownKey(key) => warn!(%key, "unrecognized key in the configuration file"),
            Notice::RepeatedKey(key) => warn!("{key}"),
            Notice::RestOfFile { line } => warn!(
                line,
                "the configuration file is ignored from this line on: only its first document counts"
            ),
            Notice::Ignored { setting, why } => warn!(%setting, %why, "setting is ignored"),
            Notice::Adjusted { flag, used } => {
                warn!(flag = format!("--{flag}"), %used, "another value is used for this setting");
            }
            Notice::TinyDuration { flag, given } => log_tiny_duration(flag, given),
            Notice::NoEffect { flag, instead } => {
                warn!(flag = format!("--{flag}"), %instead, "setting has no effect");
            }
            Notice::Renamed { flag, now } => {
                warn!(flag = format!("--{flag}"), use_instead = %now, "setting has another name now");
            }
            Notice::LargeRequests(bytes) => warn!(
                "max-request-bytes" = bytes,
                "recommended-request-bytes" = super::RECOMMENDED_REQUEST_BYTES,
                "exceeded recommended request limit"
            ),
            Notice::LargeQuota(bytes) => {
                warn!("quota-size-bytes" = bytes, "quota is larger than etcd's greatest, 8 GiB");
            }
            Notice::ProgressInterval { used_ms } => {
                warn!(used_ms, "watch-progress-notify-interval is too short and has been raised")
            }
            Notice::NoSync => warn!(
                "writes are not synced to disk: acknowledged data is lost if the machine stops"
            ),
            Notice::AutoTlsIgnored(side) => warn!("ignoring {side} auto TLS since certs given"),
            Notice::NoCertificatesRequired(side) => warn!(
                %side,
                "no certificates are required: allowed names and the list of revoked certificates have no effect"
            ),
            Notice::ObsoleteCipherSuites { ignored, keeps_tls12 } => {
                log_suites(ignored, *keeps_tls12)
            }
            Notice::WithoutTls { side, url } => warn!(
                %side,
                %url,
                "scheme is http or unix while key and cert files are present; ignoring key and cert files"
            ),
            Notice::WithoutClientCertificates(url) => warn!(
                %url,
                "scheme is http or unix while --client-cert-auth is enabled; ignoring client cert auth for this URL"
            ),
            Notice::Journal => warn!("systemd/journal is written through stderr"),
        }
    }
}

fn log_tiny_duration(flag: &str, given: &str) {
    warn!(
        flag = format!("--{flag}"),
        %given,
        "this duration is very short; in a file, a plain number means nanoseconds, so write 90s or 30d"
    );
}

fn log_suites(ignored: &[String], keeps_tls12: bool) {
    let effect = match keeps_tls12 {
        true => "",
        false => "; only TLS 1.3 works until the list has an ECDHE suite with GCM",
    };
    warn!(suites = ignored.join(","), "ignoring obsolete cipher suites{effect}");
}
