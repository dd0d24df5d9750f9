//! Settings from the environment: `ETCD_MAX_TXN_OPS=256`, or `METASTORE_MAX_TXN_OPS=256`.
//!
//! The variable of a flag is its name in upper case with `_` instead of `-`. An empty value means
//! unset. If a flag and its variable are both set, the member refuses to start, as etcd does: the
//! wrong choice could open the wrong data directory.
//!
//! A variable with `ETCD_` is [lenient](crate::settings) if etcd 3.7 does not have its flag.

use super::arguments::Arguments;
use crate::error::InvalidConfig;
use crate::flags::{self, Flag, FlagSupport};
use crate::notice::Notice;
use crate::settings::{Settings, Source};

/// The prefixes of our variables, in the order in which they are read.
pub(super) const PREFIXES: [&str; 2] = ["METASTORE_", "ETCD_"];

/// Flags that no variable sets.
pub(super) const COMMAND_LINE_ONLY: [&str; 3] = ["config-file", "version", "strict-flags"];

/// Names and values of environment variables.
pub type Variables = [(String, String)];

/// The path of the configuration file, if a variable sets it.
pub(crate) fn config_file(variables: &Variables) -> Option<&str> {
    PREFIXES.iter().find_map(|prefix| {
        let name = format!("{prefix}CONFIG_FILE");
        let found = variables.iter().find(|(key, value)| *key == name && !value.is_empty());
        found.map(|(_, value)| value.as_str())
    })
}

/// Adds the settings of the environment.
pub(crate) fn read(
    variables: &Variables,
    arguments: &Arguments,
    given: &mut Settings,
) -> Result<(), InvalidConfig> {
    for prefix in PREFIXES {
        let mut ours: Vec<_> =
            variables.iter().filter(|(key, _)| key.starts_with(prefix)).collect();
        // The order of the environment is random; that of the log should not be.
        ours.sort();
        for (variable, text) in ours {
            let Some(flag) = flag_of(variable, prefix) else {
                // Without its value, which may be a password.
                given.note(Notice::UnknownVariable(variable.clone()));
                continue;
            };
            if COMMAND_LINE_ONLY.contains(&flag.name) {
                if flag.name != "config-file" && !text.is_empty() {
                    given.note(Notice::SpecialVariable(variable.clone()));
                }
                continue;
            }
            let outcome = match arguments.get(flag.name) {
                Some(_) => Err(InvalidConfig::Shadowed(variable.clone())),
                None if text.is_empty() => continue,
                None => set(flag, variable, text, given),
            };
            // Its twin with `METASTORE_` stays strict.
            let is_twin = outcome.is_ok() && *given.source(flag.name) != source_of(variable);
            if prefix == PREFIXES[1] && !flags::is_of_etcd(flag) && !is_twin {
                given.tolerate(flag.name, variable, outcome);
            } else {
                outcome?;
            }
        }
    }
    Ok(())
}

fn source_of(variable: &str) -> Source {
    Source::Variable(variable.to_owned())
}

pub(super) fn flag_of(variable: &str, prefix: &str) -> Option<&'static Flag> {
    let name = variable.strip_prefix(prefix)?;
    if name.contains(|c: char| c.is_ascii_lowercase() || c == '-') {
        return None;
    }
    let flag = flags::find(&name.to_ascii_lowercase().replace('_', "-"))?;
    (flag.support != FlagSupport::Ignored).then_some(flag)
}

fn set(
    flag: &'static Flag,
    variable: &str,
    text: &str,
    given: &mut Settings,
) -> Result<(), InvalidConfig> {
    let value = flag.parse(text).map_err(|source| InvalidConfig::Variable {
        variable: variable.to_owned(),
        value: text.to_owned(),
        source,
    })?;
    if given.is_set(flag.name) {
        if *given.value(flag.name) == value {
            return Ok(());
        }
        let other = variable.replacen(PREFIXES[1], PREFIXES[0], 1);
        return Err(InvalidConfig::TwoVariables(variable.to_owned(), other));
    }
    given.set(flag.name, value, source_of(variable));
    let shown = if flag.is_secret() { "(a secret)" } else { text };
    let (name, value) = (variable.to_owned(), shown.to_owned());
    given.note(Notice::Variable { name, value });
    Ok(())
}
