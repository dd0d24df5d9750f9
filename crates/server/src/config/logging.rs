//! What is logged, in which form, and where.
//!
//! ```text
//! --log-level=info,server::peer=debug       more about the connections between members
//! --log-outputs=member.log --enable-log-rotation --log-rotation-config-json='{"maxsize":100,"maxbackups":5}'
//! ```

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use serde::Deserialize;

use super::error::InvalidConfig;
use super::notice::Notice;
use super::settings::Settings;
use crate::telemetry::rotation::Rotation;

/// lumberjack's number, which etcd uses if `maxsize` is zero.
const FILE_MEGABYTES_DEFAULT: u64 = 100;
const DAY: Duration = Duration::from_secs(24 * 60 * 60);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Logging {
    pub levels: LogLevels,
    /// `None`: JSON if started as `etcd`, console otherwise.
    pub format: Option<LogFormat>,
    /// Every event goes to each of them.
    pub outputs: Vec<LogOutput>,
    /// `None`: files grow for ever.
    pub rotation: Option<Rotation>,
}

/// The lowest level that is logged, for each module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogLevels {
    /// For events of all other modules.
    pub default: LogLevel,
    /// By the beginning of the target of an event, such as `server::peer`. The longest one counts.
    pub modules: BTreeMap<String, LogLevel>,
}

/// Severity, lowest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogLevel {
    Debug,
    Info,
    Warn,
    Error,
    Panic,
    /// The member stops.
    Fatal,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// One object per line with etcd's keys.
    Json,
    /// For people.
    Console,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogOutput {
    Stderr,
    Stdout,
    /// Lines are appended.
    File(PathBuf),
}

const LEVELS: [(&str, LogLevel); 7] = [
    ("debug", LogLevel::Debug),
    ("info", LogLevel::Info),
    ("warn", LogLevel::Warn),
    ("error", LogLevel::Error),
    ("panic", LogLevel::Panic),
    // It differs from `panic` only in development builds of etcd.
    ("dpanic", LogLevel::Panic),
    ("fatal", LogLevel::Fatal),
];

impl LogLevel {
    fn parse(text: &str) -> Option<LogLevel> {
        LEVELS.iter().find(|(name, _)| *name == text).map(|(_, level)| *level)
    }

    fn name(self) -> &'static str {
        let found = LEVELS.iter().find(|(_, level)| *level == self);
        found.expect("each level has a name").0
    }
}

/// This level for all modules.
impl From<LogLevel> for LogLevels {
    fn from(default: LogLevel) -> LogLevels {
        LogLevels { default, modules: BTreeMap::new() }
    }
}

impl LogLevels {
    /// Parses `info,server::peer=debug`. `None` if a level or a module cannot be one.
    pub fn parse(text: &str) -> Option<LogLevels> {
        let mut levels = LogLevels::from(LogLevel::Info);
        for part in text.split(',').map(str::trim) {
            match part.split_once('=') {
                None => levels.default = LogLevel::parse(part)?,
                Some((module, level)) if is_module(module) => {
                    levels.modules.insert(module.to_owned(), LogLevel::parse(level)?);
                }
                Some(_) => return None,
            }
        }
        Some(levels)
    }
}

fn is_module(name: &str) -> bool {
    !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "_-:".contains(c))
}

/// As in `--log-level`.
impl fmt::Display for LogLevels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.default.name())?;
        self.modules.iter().try_for_each(|(module, level)| write!(f, ",{module}={}", level.name()))
    }
}

/// The value of `--log-rotation-config-json`, with etcd's names.
#[derive(Default, Deserialize)]
#[serde(default)]
struct RotationOptions {
    /// Megabytes.
    maxsize: u64,
    /// Days.
    maxage: u32,
    maxbackups: usize,
    localtime: bool,
    compress: bool,
}

pub(super) fn read(settings: &mut Settings) -> Result<Logging, InvalidConfig> {
    if settings.text("logger") != "zap" {
        return Err(InvalidConfig::Logger(settings.text("logger").to_owned()));
    }
    let format = match settings.text("log-format") {
        "" => None,
        "json" => Some(LogFormat::Json),
        "console" => Some(LogFormat::Console),
        other => return Err(InvalidConfig::LogFormat(other.to_owned())),
    };
    let outputs = outputs(settings)?;
    let rotation = rotation(settings, &outputs)?;
    Ok(Logging { levels: settings.levels("log-level"), format, outputs, rotation })
}

fn outputs(settings: &mut Settings) -> Result<Vec<LogOutput>, InvalidConfig> {
    let mut names = settings.texts("log-outputs").to_vec();
    names.sort();
    names.dedup();
    if names.len() > 1 && names.iter().any(|name| name == "default") {
        return Err(InvalidConfig::LogOutputs);
    }
    if names.iter().any(|name| name == "systemd/journal") {
        settings.note(Notice::Journal);
    }
    let mut outputs: Vec<LogOutput> = Vec::new();
    for name in &names {
        let output = match name.as_str() {
            "default" | "stderr" | "systemd/journal" => LogOutput::Stderr,
            "stdout" => LogOutput::Stdout,
            path => LogOutput::File(path.strip_prefix("file://").unwrap_or(path).into()),
        };
        if !outputs.contains(&output) {
            outputs.push(output);
        }
    }
    if outputs.is_empty() {
        outputs.push(LogOutput::Stderr);
    }
    Ok(outputs)
}

fn rotation(
    settings: &mut Settings,
    outputs: &[LogOutput],
) -> Result<Option<Rotation>, InvalidConfig> {
    const OPTIONS: &str = "log-rotation-config-json";
    if !settings.switch("enable-log-rotation") {
        return Ok(None);
    }
    if !outputs.iter().any(|output| matches!(output, LogOutput::File(_))) {
        return Err(InvalidConfig::LogRotationOutput);
    }
    let options: RotationOptions =
        serde_json::from_str(settings.text(OPTIONS)).map_err(InvalidConfig::LogRotation)?;
    if options.localtime {
        settings.note(Notice::NotYet { flag: OPTIONS, instead: "names of files contain UTC" });
    }
    let megabytes = if options.maxsize == 0 { FILE_MEGABYTES_DEFAULT } else { options.maxsize };
    Ok(Some(Rotation {
        file_bytes_max: megabytes.saturating_mul(1 << 20),
        // Otherwise the lines of a quiet member would be kept for much longer.
        file_age_max: (options.maxage > 0).then(|| DAY * options.maxage),
        kept_for: (options.maxage > 0).then(|| DAY * options.maxage),
        files_max: (options.maxbackups > 0).then_some(options.maxbackups),
        is_compressed: options.compress,
    }))
}

#[test]
fn levels_of_modules_are_read_and_written() {
    for (text, same) in [
        ("warn", "warn"),
        ("info,server::peer=debug", "info,server::peer=debug"),
        ("h2=debug, error", "error,h2=debug"),
        ("server=dpanic", "info,server=panic"),
    ] {
        let levels = LogLevels::parse(text).unwrap_or_else(|| panic!("{text} is refused"));
        assert_eq!(levels.to_string(), same);
    }
    for text in ["", "loud", "info,", "=debug", "server=loud", "a b=debug", "server=info=debug"] {
        assert_eq!(LogLevels::parse(text), None, "{text}");
    }
}
