//! Format levels: which commands, rows and messages the members of a cluster may use.
//!
//! | level | adds |
//! |---|---|
//! | 1 | the formats of releases without format levels |
//! | 2 | the command [`RaiseLevel`](crate::command::RaiseLevel), the row [`FORMAT_LEVEL`](crate::schema::meta::FORMAT_LEVEL), format 3 of the manifest, and the files in `member/` |
//! | 3 | [keyspaces](crate::catalog): their commands, queries and table, version 2 of checkpoints, and format 3 of RocksDB. Regions, standbys and [recoveries](crate::recovery) |
//! | 4 | random ids of [terms](crate::terms), data directories and keyspaces; [repairs](crate::repair) and their messages; [places](crate::members::Member::is_place); the revocation of a token; the row [`SOURCE_VERSION`](crate::schema::meta::SOURCE_VERSION); commands of the [host](crate::command::Principal::Host); in the catalog, a limit on connections and the revision of a replaced tenant; a higher quota clears the alarm of a tenant; the [windows](crate::lease::Lease::has_window) of leases |
//! | 5 | the marks of a data directory are in its file `DIRECTORY`, instead of six files of their own |
//!
//! A program reads all levels up to [`FormatLevel::HIGHEST`]. A cluster has an *active* level, which is replicated and only
//! rises. Nothing above it is proposed, sent or written, so a release can be mixed with the
//! previous one, and rolled back, until the operator raises it. A cluster below level 5 rises to 5
//! by itself, once all members respond.
//!
//! A release that adds an operation, a field of a command, a table or a kind of message adds a level here, and uses the
//! addition only while that level is active.

use std::fmt;

/// A format level; see the module.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FormatLevel(pub u64);

/// Data, or a cluster, uses a level that a program cannot read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "format level {active} is active, and this version reads levels up to {highest}: use a newer version of MetaStore"
)]
pub struct LevelTooHigh {
    pub active: FormatLevel,
    pub highest: FormatLevel,
}

impl FormatLevel {
    /// The level of data without a recorded level, and of members that publish none.
    pub const FIRST: FormatLevel = FormatLevel(1);
    /// The level from which a cluster may have other keyspaces than `default`.
    pub const KEYSPACES: FormatLevel = FormatLevel(3);
    /// The level from which members may have regions and be standbys.
    pub const REGIONS: FormatLevel = FormatLevel(3);
    /// The level from which terms, data directories and keyspaces have random ids, and members repair themselves.
    pub const REPAIR: FormatLevel = FormatLevel(4);
    /// The level from which a data directory keeps its marks in one file. Programs that read it wait for their admission before they
    /// change a file.
    pub const STARTUP: FormatLevel = FormatLevel(5);
    /// The highest level that this program reads.
    pub const HIGHEST: FormatLevel = FormatLevel::STARTUP;

    /// Checks that a program which reads up to `highest` can work at this level.
    ///
    /// # Errors
    /// It cannot.
    pub fn readable_by(self, highest: FormatLevel) -> Result<FormatLevel, LevelTooHigh> {
        if self <= highest { Ok(self) } else { Err(LevelTooHigh { active: self, highest }) }
    }
}

impl Default for FormatLevel {
    fn default() -> FormatLevel {
        FormatLevel::FIRST
    }
}

impl fmt::Display for FormatLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
