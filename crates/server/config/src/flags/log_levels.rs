//! The value of `--log-level`.

use std::collections::BTreeMap;
use std::fmt;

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

const LEVELS: [(&str, LogLevel); 8] = [
    ("debug", LogLevel::Debug),
    ("info", LogLevel::Info),
    ("warn", LogLevel::Warn),
    ("warning", LogLevel::Warn),
    ("error", LogLevel::Error),
    ("panic", LogLevel::Panic),
    // It differs from `panic` only in development builds of etcd.
    ("dpanic", LogLevel::Panic),
    ("fatal", LogLevel::Fatal),
];

impl LogLevel {
    fn parse(text: &str) -> Option<LogLevel> {
        LEVELS.iter().find(|(name, _)| name.eq_ignore_ascii_case(text)).map(|(_, level)| *level)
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

#[test]
fn levels_of_modules_are_read_and_written() {
    for (text, same) in [
        ("warn", "warn"),
        ("WARNING,node=Debug", "warn,node=debug"),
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
