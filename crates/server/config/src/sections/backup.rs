//! The settings of scheduled backups.

use std::time::Duration;

use crate::error::InvalidConfig;
use crate::settings::Settings;
use crate::settings::numbers::{nonzero, positive};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupSettings {
    /// A directory, or an address that begins with `s3://`.
    pub store: String,
    /// Time between two full backups.
    pub interval: Duration,
    /// Time between two increments; `None` means none.
    pub increment_interval: Option<Duration>,
    /// Full backups that are kept; `None` means all.
    pub fulls_max: Option<usize>,
    /// Every moment within this time can be restored; `None` means for ever.
    pub age_max: Option<Duration>,
    /// How long a compaction waits for the next increment.
    pub compaction_delay_max: Duration,
    /// Whether this member writes backups even if it does not lead.
    pub writes_always: bool,
    pub timeouts: StoreTimeouts,
    /// The pause after a full backup has failed.
    pub failure_pause: Duration,
}

/// Timeouts of requests to S3.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoreTimeouts {
    /// Until an answer begins, and between two parts of it.
    pub answer: Duration,
    /// For how long a failed request is repeated.
    pub retry: Duration,
}

pub(crate) fn read(settings: &Settings) -> Result<Option<BackupSettings>, InvalidConfig> {
    let Some(store) = settings.nonempty("backup-store") else { return Ok(None) };
    let interval = nonzero(settings, "backup-interval")?;
    let fulls_max = usize::try_from(settings.uint("backup-keep")).unwrap_or(usize::MAX);
    Ok(Some(BackupSettings {
        store: store.to_owned(),
        interval,
        increment_interval: positive(settings, "backup-increment-interval"),
        fulls_max: Some(fulls_max).filter(|fulls| *fulls > 0),
        age_max: positive(settings, "backup-keep-for"),
        compaction_delay_max: settings.duration("backup-compaction-delay").as_std(),
        writes_always: settings.text("backup-writer") == "member",
        timeouts: StoreTimeouts::read(settings)?,
        failure_pause: nonzero(settings, "backup-failure-pause")?,
    }))
}

impl StoreTimeouts {
    /// The flags that set them, for a member and for the commands that read backups.
    pub const FLAGS: [&str; 2] = ["backup-request-timeout", "backup-retry-timeout"];

    /// # Errors
    /// A request would have no time.
    pub fn read(settings: &Settings) -> Result<StoreTimeouts, InvalidConfig> {
        let [answer, retry] = StoreTimeouts::FLAGS;
        Ok(StoreTimeouts {
            answer: nonzero(settings, answer)?,
            retry: settings.duration(retry).as_std(),
        })
    }
}
