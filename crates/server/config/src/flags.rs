//! The table of flags.
//!
//! A row contains name, kind, default, support and help of a flag. Parsing, environment variables, the
//! configuration file, the help text, warnings and refusals are all derived from it. The rows are in
//! `flags/table.rs`. The other files parse the kinds of values, and write the help text.
//!
//! ```text
//!   works("max-txn-ops", Kind::Uint, "128", "Operations that one transaction may carry.")
//!   └ support  └ name       └ kind      └ default  └ help
//! ```
//!
//! To implement a flag, change its row to `works` and read it with `Settings` in `sections.rs`.
//! There is no other list of flags. A row with `reloaded` works, and a running member uses a new value.

pub(crate) mod cipher_suites;
pub(crate) mod gates;
pub mod help;
pub(crate) mod log_levels;
mod table;
mod unit;
pub(crate) mod urls;
pub(crate) mod value;

use value::Kind;

pub use table::{GROUPS, RETIRED};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flag {
    /// Without leading dashes.
    pub name: &'static str,
    pub kind: Kind,
    /// As an operator would write it.
    pub default: &'static str,
    pub support: FlagSupport,
    /// Whether a running member uses a new value; see [`super::Config::adopt`].
    pub is_reloaded: bool,
    /// One line for an operator.
    pub help: &'static str,
}

/// Settings whose values are not shown. The command may contain a key or a password, and so may the user.
const SECRETS: [&str; 3] = ["discovery-password", "discovery-user", "encryption-key-command"];

impl Flag {
    /// Whether the value must not be shown.
    pub fn is_secret(&self) -> bool {
        SECRETS.contains(&self.name)
    }
}

/// What a value other than the default does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlagSupport {
    /// The flag is implemented.
    Works,
    /// Accepted without a warning: its purpose is met in another way, which the help explains.
    Met,
    /// A removed flag that is accepted with a warning. The text says what happens instead.
    Warned(&'static str),
    /// The member refuses to start, because ignoring the flag would be unsafe. The text says why.
    Refused(&'static str),
    /// The old name of another flag, which is set with a warning.
    Renamed(&'static str),
    /// An old flag that is a feature gate now, which is set with a warning.
    BecameGate(&'static str),
    /// An old boolean flag: if it is true, another flag is set to a value, with a warning.
    Implies(&'static str, &'static str),
    /// Accepted without effect, as in etcd: flags of its first versions.
    Ignored,
}

/// A section of the help text.
#[derive(Clone, Copy, Debug)]
pub struct Group {
    pub title: &'static str,
    pub flags: &'static [Flag],
}

/// The flags that control how the others are read.
pub const CONTROL: &[Flag] = &[
    works(
        "config-file",
        Kind::Text,
        "",
        "YAML or JSON file with all settings. Other flags of etcd are then ignored, and those of MetaStore are errors.",
    ),
    works("version", Kind::Bool, "false", "Print the version and end."),
    works(
        "strict-flags",
        Kind::Bool,
        "false",
        "Reject flags that etcd 3.7 has removed instead of accepting them with a warning.",
    ),
];

/// All flags of etcd 3.7 and of MetaStore, in the order of the help text.
pub fn all() -> impl Iterator<Item = &'static Flag> {
    GROUPS.iter().flat_map(|group| group.flags).chain(CONTROL)
}

/// Finds a flag by name, among those that etcd has removed as well.
pub fn find(name: &str) -> Option<&'static Flag> {
    all().chain(RETIRED).find(|flag| flag.name == name)
}

/// Whether we accept a flag that etcd 3.7 refuses as unknown.
pub fn is_retired(flag: &Flag) -> bool {
    flag.support != FlagSupport::Ignored && RETIRED.iter().any(|retired| retired.name == flag.name)
}

/// Whether etcd 3.7 has the flag.
pub fn is_of_etcd(flag: &Flag) -> bool {
    let mut own = table::OWN_GROUPS.iter().copied().flatten().chain(RETIRED);
    !table::OWN_FLAGS.contains(&flag.name) && !own.any(|own| own.name == flag.name)
}

/// Whether the flag is in the group of TLS and other protections.
pub(crate) fn is_for_security(flag: &Flag) -> bool {
    table::SECURITY.iter().any(|other| other.name == flag.name)
}

const fn works(name: &'static str, kind: Kind, default: &'static str, help: &'static str) -> Flag {
    row(name, kind, default, FlagSupport::Works, help)
}

const fn reloaded(
    name: &'static str,
    kind: Kind,
    default: &'static str,
    help: &'static str,
) -> Flag {
    Flag { is_reloaded: true, ..works(name, kind, default, help) }
}

const fn met(name: &'static str, kind: Kind, default: &'static str, help: &'static str) -> Flag {
    row(name, kind, default, FlagSupport::Met, help)
}

const fn retired(
    name: &'static str,
    kind: Kind,
    default: &'static str,
    support: FlagSupport,
) -> Flag {
    row(name, kind, default, support, "")
}

const fn row(
    name: &'static str,
    kind: Kind,
    default: &'static str,
    support: FlagSupport,
    help: &'static str,
) -> Flag {
    Flag { name, kind, default, support, is_reloaded: false, help }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::{CONTROL, FlagSupport, RETIRED, all, find, is_retired};
    use crate::flags::value::Value;

    #[test]
    fn every_default_is_a_value_of_its_kind() {
        for flag in all().chain(RETIRED) {
            flag.kind
                .parse(flag.default)
                .unwrap_or_else(|error| panic!("default of --{}: {error}", flag.name));
        }
    }

    #[test]
    fn every_flag_has_one_row_and_one_line_of_help() {
        let mut seen = BTreeSet::new();
        for flag in all().chain(RETIRED) {
            assert!(seen.insert(flag.name), "--{} has two rows", flag.name);
        }
        for flag in all() {
            assert!(flag.help.ends_with('.') && !flag.help.contains('\n'), "--{}", flag.name);
        }
    }

    #[test]
    fn a_retired_flag_has_the_kind_of_its_successor() {
        for flag in RETIRED {
            match flag.support {
                FlagSupport::Renamed(to) => {
                    let to = find(to).unwrap_or_else(|| panic!("--{}: no --{to}", flag.name));
                    assert_eq!((flag.kind, flag.default), (to.kind, to.default), "--{}", flag.name);
                    assert!(!is_retired(to), "the successor of --{} is retired", flag.name);
                }
                FlagSupport::Implies(to, text) => {
                    let to = find(to).unwrap_or_else(|| panic!("--{}: no --{to}", flag.name));
                    to.kind.parse(text).expect("the implied value is one of its kind");
                }
                FlagSupport::BecameGate(gate) => {
                    let gates = super::Kind::Gates.parse(&format!("{gate}=true"));
                    assert!(matches!(gates, Ok(Value::Gates(_))), "--{}", flag.name);
                }
                _ => {}
            }
        }
    }

    #[test]
    fn all_flags_of_control_work() {
        assert!(CONTROL.iter().all(|flag| flag.support == FlagSupport::Works));
    }
}
