//! What a running member does with changed settings.
//!
//! ```text
//! max-leases: 500           used from now on
//! data-dir: /somewhere      refused: the data is opened with it
//! ```
//!
//! The rows `reloaded` of the table of flags are the first kind. [`Config::adopt`] takes over their values, and a test
//! compares both.

use std::collections::BTreeMap;

use serde::Serialize;

use super::flags::{self, FlagSupport};
use super::settings::Settings;
use super::{AuditSettings, Config, Limits};

/// The settings whose values differ from those of the running member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Changes {
    /// They are used from now on.
    pub changed: Vec<&'static str>,
    /// They need a restart, for this reason.
    pub refused: BTreeMap<&'static str, &'static str>,
}

impl Settings {
    /// Takes over the values of `new` that a running member can use, and returns what differs.
    pub fn adopt(&mut self, new: &Settings) -> Changes {
        let mut changes = Changes::default();
        for flag in flags::all().filter(|flag| flag.support == FlagSupport::Works) {
            let name = flag.name;
            if self.value(name) == new.value(name) {
                continue;
            }
            if flag.is_reloaded {
                self.set(name, new.value(name).clone(), new.source(name).clone());
                changes.changed.push(name);
            } else {
                changes.refused.insert(name, refusal(name));
            }
        }
        changes
    }
}

/// Why a running member cannot use another value. The first beginning of the name that fits counts.
fn refusal(name: &str) -> &'static str {
    const REASONS: [(&[&str], &str); 6] = [
        (
            &["initial-", "discovery-", "force-", "rebuild", "region", "rejoin"],
            "only a start uses it",
        ),
        (&["listen-", "socket-"], "addresses are bound at the start"),
        (
            &["data-", "wal-", "engine", "rocksdb-", "encryption-", "log-seg"],
            "the data is opened with it",
        ),
        (&["log", "enable-log-", "audit-"], "log files are opened at the start"),
        (
            &["peer-", "cert-", "key-", "trusted-", "client-c", "auto-tls", "tls-", "cipher-"],
            "TLS is set up at the start; certificates that change in their files are used at once",
        ),
        (&[""], "it is read at the start"),
    ];
    let fits = |beginnings: &[&str]| beginnings.iter().any(|beginning| name.starts_with(beginning));
    let found = REASONS.iter().find(|(beginnings, _)| fits(beginnings));
    found.expect("the last one fits each name").1
}

impl Config {
    /// Takes over from `new` what can change while the member runs.
    pub fn adopt(&mut self, new: &Config) {
        // Connections are opened with these limits, and the accounts of their memory.
        self.limits = Limits {
            streams: self.limits.streams,
            header_bytes: self.limits.header_bytes,
            reset_streams: self.limits.reset_streams,
            useless_frame_rate: self.limits.useless_frame_rate,
            ping_interval_min: self.limits.ping_interval_min,
            tls_handshake: self.limits.tls_handshake,
            memory: self.limits.memory,
            ..new.limits
        };
        self.auth.is_required = new.auth.is_required;
        self.auth.open_keyspaces.clone_from(&new.auth.open_keyspaces);
        self.auto_compaction = new.auto_compaction;
        self.slow_apply = new.slow_apply;
        self.slow_request = new.slow_request;
        self.logging.levels.clone_from(&new.logging.levels);
        if let (Some(audit), Some(new)) = (&mut self.audit, &new.audit) {
            let AuditSettings { level, refuse_on_failure, .. } = *new;
            (audit.level, audit.refuse_on_failure) = (level, refuse_on_failure);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Kind, Loaded};

    fn load(flags: &[&str]) -> Option<Loaded> {
        Config::from_flags(&[&["--audit-log=a"], flags].concat()).ok()
    }

    #[test]
    fn a_running_member_adopts_exactly_the_settings_that_are_listed_as_reloaded() {
        let mut reloaded = 0;
        for flag in flags::all().filter(|flag| flag.support == FlagSupport::Works) {
            let value = match (flag.name, flag.kind) {
                ("auto-compaction-mode", _) => "revision",
                ("audit-log-on-failure", _) => "refuse",
                (_, Kind::Choice(words)) => words[0],
                (_, Kind::Levels) => "warn,server::peer=debug",
                (_, Kind::Bool) if flag.default == "true" => "false",
                (_, Kind::Bool) => "true",
                (_, Kind::Duration) => "77s",
                (_, Kind::Urls) => "http://127.0.0.1:7777",
                (_, _) => "77",
            };
            // Whether history is kept depends on two settings.
            let history = "--auto-compaction-retention=5";
            let given = format!("--{}={value}", flag.name);
            let others: &[&str] =
                if flag.name == "auto-compaction-retention" { &[] } else { &[history] };
            let before = load(others).expect("valid");
            // The others are refused without another flag.
            let Some(after) = load(&[others, &[given.as_str()]].concat()) else {
                assert!(!flag.is_reloaded, "{given} is refused");
                continue;
            };
            let mut running = before.config.clone();
            running.adopt(&after.config);
            let expected = if flag.is_reloaded { &after.config } else { &before.config };
            assert_eq!(format!("{running:#?}"), format!("{expected:#?}"), "{given}");

            let mut settings = before.settings.clone();
            let changes = settings.adopt(&after.settings);
            let again = settings.adopt(&after.settings);
            if flag.is_reloaded {
                reloaded += 1;
                assert_eq!((changes.changed, again), (vec![flag.name], Changes::default()));
            } else {
                assert_eq!(changes, again, "it is refused as long as the file contains it");
            }
        }
        assert_eq!(reloaded, flags::all().filter(|flag| flag.is_reloaded).count());
    }

    #[test]
    fn a_refused_setting_has_a_reason() {
        for (name, reason) in [
            ("data-dir", "the data is opened with it"),
            ("log-outputs", "log files are opened at the start"),
            ("log-segment-bytes", "the data is opened with it"),
            ("name", "it is read at the start"),
        ] {
            assert_eq!(refusal(name), reason, "{name}");
        }
    }
}
