//! Where the key comes from that encrypts the data directory and scheduled backups.

use std::path::PathBuf;
use std::time::Duration;

use crate::error::InvalidConfig;
use crate::settings::Settings;
use crate::settings::numbers::nonzero;

/// The source of the encryption key. `member::encryption_key` reads it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeySource {
    File(PathBuf),
    Command(KeyCommand),
}

/// A command that prints what the file would contain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyCommand {
    /// Run by the shell.
    pub line: String,
    pub timeout: Duration,
    /// The time between two runs.
    pub interval: Duration,
}

pub(crate) fn read(settings: &Settings) -> Result<Option<KeySource>, InvalidConfig> {
    match (settings.text("encryption-key-file"), settings.text("encryption-key-command")) {
        ("", "") => Ok(None),
        (file, "") => Ok(Some(KeySource::File(file.into()))),
        ("", line) => Ok(Some(KeySource::Command(KeyCommand {
            line: line.to_owned(),
            timeout: nonzero(settings, "encryption-key-command-timeout")?,
            interval: nonzero(settings, "encryption-key-command-interval")?,
        }))),
        _ => Err(InvalidConfig::TwoKeySources),
    }
}
