//! The circumstances in which a fault is tried. They are the beginning of the name of a run.

use std::fmt;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    pub(crate) engine: &'static str,
    pub(crate) scenario: Scenario,
    pub(crate) past: Past,
    pub(crate) layout: Layout,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scenario {
    /// A file of a single member has a fault.
    Single,
    /// A file of one of three members has a fault.
    Three,
    /// File operations of a single member fail.
    Eio,
}

/// What has happened to the member before the fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Past {
    New,
    Stopped,
    Killed,
    /// It was killed after its log had come to rest.
    Rested,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Layout {
    name: &'static str,
    pub(crate) is_encrypted: bool,
    pub(crate) has_wal_dir: bool,
    /// Whether `member/` is a file system of its own.
    pub(crate) has_mount: bool,
}

/// Any two of the three choices occur in all four combinations.
pub(crate) const LAYOUTS: [Layout; 4] = [
    Layout { name: "plain", is_encrypted: false, has_wal_dir: false, has_mount: false },
    Layout { name: "key+wal", is_encrypted: true, has_wal_dir: true, has_mount: false },
    Layout { name: "key+mount", is_encrypted: true, has_wal_dir: false, has_mount: true },
    Layout { name: "wal+mount", is_encrypted: false, has_wal_dir: true, has_mount: true },
];

pub(crate) const ENGINES: &[&str] =
    if cfg!(feature = "rocksdb") { &["memory", "rocksdb"] } else { &["memory"] };

impl fmt::Display for Settings {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Settings { engine, scenario, past, layout } = self;
        let name = format!("{engine}:{scenario:?}:{past:?}:{}", layout.name);
        formatter.write_str(&name.to_lowercase())
    }
}
