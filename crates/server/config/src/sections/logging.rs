//! What is logged, in which form, and where.
//!
//! ```text
//! --log-level=info,server::peer=debug       more about the connections between members
//! --log-outputs=member.log --enable-log-rotation --log-rotation-config-json='{"maxsize":100,"maxbackups":5}'
//! ```

use std::path::PathBuf;
use std::time::Duration;

use serde::Deserialize;
use serde_json::{Map, Value as Json};

use crate::error::InvalidConfig;
use crate::flags::log_levels::LogLevels;
use crate::notice::Notice;
use crate::settings::Settings;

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

/// When a file is renamed, and which renamed files are deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rotation {
    pub file_bytes_max: u64,
    /// The first line after this time begins a new file; `None`: never.
    pub file_age_max: Option<Duration>,
    /// `None`: for ever.
    pub kept_for: Option<Duration>,
    /// How many renamed files are kept; `None`: all.
    pub files_max: Option<usize>,
    /// Whether renamed files are compressed.
    pub is_compressed: bool,
}

/// The value of `--log-rotation-config-json`, with etcd's names. A number below 1 means the default.
#[derive(Default, Deserialize)]
#[serde(default)]
struct RotationOptions {
    /// Megabytes.
    maxsize: i64,
    /// Days.
    maxage: i64,
    maxbackups: i64,
    localtime: bool,
    compress: bool,
}

impl RotationOptions {
    /// As in Go, case does not matter in names, and null means unset.
    fn parse(text: &str) -> serde_json::Result<RotationOptions> {
        let given: Option<Map<String, Json>> = serde_json::from_str(text)?;
        let given = given.into_iter().flatten().filter(|(_, value)| !value.is_null());
        serde_json::from_value(given.map(|(name, value)| (name.to_lowercase(), value)).collect())
    }
}

fn positive<T: TryFrom<i64>>(number: i64) -> Option<T> {
    T::try_from(number).ok().filter(|_| number > 0)
}

pub(crate) fn read(settings: &mut Settings) -> Result<Logging, InvalidConfig> {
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
        // etcd rejects only a single standard stream.
        if matches!(settings.texts("log-outputs"), [only] if only != "systemd/journal") {
            return Err(InvalidConfig::LogRotationOutput);
        }
        let instead = "--log-outputs names no file";
        settings.note(Notice::NoEffect { flag: "enable-log-rotation", instead });
        return Ok(None);
    }
    let options =
        RotationOptions::parse(settings.text(OPTIONS)).map_err(InvalidConfig::LogRotation)?;
    if options.localtime {
        settings.note(Notice::NoEffect { flag: OPTIONS, instead: "names of files contain UTC" });
    }
    let megabytes = positive(options.maxsize).unwrap_or(FILE_MEGABYTES_DEFAULT);
    let age = positive(options.maxage).map(|days: u32| DAY * days);
    Ok(Some(Rotation {
        file_bytes_max: megabytes.saturating_mul(1 << 20),
        // Otherwise the lines of a quiet member would be kept for much longer.
        file_age_max: age,
        kept_for: age,
        files_max: positive(options.maxbackups),
        is_compressed: options.compress,
    }))
}
