//! The settings of the audit log.

use std::path::PathBuf;
use std::time::Duration;

use crate::error::InvalidConfig;
use crate::settings::Settings;
use crate::settings::numbers::{Bounds, bounded, positive};

/// A smaller file would be renamed after a few records.
const FILE_BYTES: Bounds = Bounds { min: 64 << 10, max: 1 << 40 };

/// See `api::audit::log`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditSettings {
    pub path: PathBuf,
    pub level: AuditLevel,
    /// The file is renamed and a new one begun above this size.
    pub file_bytes_max: u64,
    /// The same at this age; `None` means never.
    pub file_age_max: Option<Duration>,
    /// How many renamed files are kept; `None` means all.
    pub files_max: Option<usize>,
    /// Renamed files are deleted after this time; `None` means never.
    pub kept_for: Option<Duration>,
    /// Whether requests are refused that cannot be recorded.
    pub refuse_on_failure: bool,
}

/// What is recorded. Each level includes those before it, and each records what was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AuditLevel {
    /// Users, roles, logins, members, compactions, alarms and maintenance.
    Admin,
    /// Changes of keys and leases.
    Write,
    /// Reads and watches.
    All,
}

pub(crate) fn read(settings: &Settings) -> Result<Option<AuditSettings>, InvalidConfig> {
    let Some(path) = settings.nonempty("audit-log") else { return Ok(None) };
    Ok(Some(AuditSettings {
        path: path.into(),
        level: match settings.text("audit-log-level") {
            "admin" => AuditLevel::Admin,
            "write" => AuditLevel::Write,
            // The flag accepts no other word.
            _ => AuditLevel::All,
        },
        file_bytes_max: bounded(settings, "audit-log-file-bytes", FILE_BYTES)?,
        file_age_max: positive(settings, "audit-log-file-age"),
        files_max: usize::try_from(settings.uint("audit-log-keep")).ok().filter(|files| *files > 0),
        kept_for: positive(settings, "audit-log-kept-for"),
        refuse_on_failure: settings.text("audit-log-on-failure") == "refuse",
    }))
}
