//! Flags and variables that are given together with a configuration file.
//!
//! etcd ignores them, and its installations rely on that. A setting that only MetaStore knows
//! cannot come from such an installation. It is an error, because the member would otherwise run
//! without, for example, the encryption that its operator has asked for.

use super::arguments::Arguments;
use super::environment::{COMMAND_LINE_ONLY, PREFIXES, Variables, flag_of};
use crate::error::InvalidConfig;
use crate::flags::{self, Flag};
use crate::notice::Notice;
use crate::settings::Settings;

/// Another variable with `ETCD_`, such as `ETCD_REGION`, may belong to another program, so it only
/// gets a warning.
const PROTECTIONS: [&str; 6] = [
    "encryption-",
    "require-auth",
    "root-password-file",
    "client-cert-allowed-cn",
    "audit-log",
    "backup-store",
];

/// Rejects the first setting of MetaStore that the file would override, and notes the variables
/// that may be meant as one.
pub(crate) fn check(
    arguments: &Arguments,
    variables: &Variables,
    given: &mut Settings,
) -> Result<(), InvalidConfig> {
    for (name, value) in variables {
        if name.starts_with(PREFIXES[0]) && own_flag(name).is_none() {
            given.note(Notice::UnknownVariable(name.clone()));
        }

        if flag_of(name, PREFIXES[1]).is_some_and(is_own_setting) && !value.is_empty() {
            let why = "the configuration file has all settings".to_owned();
            given.note(Notice::Ignored { setting: name.clone(), why });
        }
    }

    let own_flags =
        arguments.iter().filter_map(|(name, _)| flags::find(name)).filter(|it| is_own(it));
    let own_flags = own_flags.map(|flag| (format!("--{}", flag.name), flag));

    let set_variables = variables.iter().filter(|(_, value)| !value.is_empty());
    let own_variables = set_variables.filter_map(|(name, _)| Some((name.clone(), own_flag(name)?)));

    own_flags
        .chain(own_variables)
        .find(|(_, flag)| !COMMAND_LINE_ONLY.contains(&flag.name))
        .map_or(Ok(()), |(setting, flag)| {
            Err(InvalidConfig::BesideFile { setting, key: flag.name })
        })
}

fn is_own_setting(flag: &Flag) -> bool {
    is_own(flag) && !COMMAND_LINE_ONLY.contains(&flag.name)
}

fn is_own(flag: &Flag) -> bool {
    !flags::is_of_etcd(flag) && !flags::RETIRED.iter().any(|retired| retired.name == flag.name)
}

/// The flag of a variable that only MetaStore reads.
fn own_flag(variable: &str) -> Option<&'static Flag> {
    let [own_prefix, etcd_prefix] = PREFIXES;
    let protects = |flag: &&Flag| PROTECTIONS.iter().any(|start| flag.name.starts_with(start));

    flag_of(variable, own_prefix).or_else(|| flag_of(variable, etcd_prefix).filter(protects))
}
