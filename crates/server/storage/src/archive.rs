//! The archive: backups that continue each other, so that the data of any revision can be restored.
//!
//! ```text
//! full        ├──────────────┤ 500              everything, as of revision 500
//! increment                   ├───┤ 540         the changes after revision 500, up to 540
//! increment                        ├──────┤ 700
//! increment                     ├────┤ 620      of another member: it overlaps, which does no harm
//! ```
//!
//! Each backup is a checkpoint ([`::state::checkpoint`]) followed by its SHA-256, and encrypted if the operator has given the
//! member a key ([`BackupContent`]). An increment contains only the new part of the history, and all rows of the tables. Its
//! name says what it covers ([`BackupName`]), so that a list of names is enough to plan a restore ([`Plan`]).
//!
//! All members have the same changes in the same order, so it does not matter which of them has written which backup. The
//! history is whole if each increment begins at or before the end of another backup.
//!
//! A cluster that has lost entries uses their revisions again. Its later backups form another *branch* ([`branches`]), and a restore
//! reads only one. The [`Origin`] of a backup proves which history it belongs to.
//!
//! Each keyspace has an archive of its own. That of `default` includes the catalog ([`without_tenants`]).
//!
//! This module does not know where the backups are stored, and when they are written.

mod check;
mod content;
pub(crate) mod heading;
mod increment;
mod name;
mod origin;
mod plan;
mod retention;
mod state;
mod tenants;

pub use check::{BackupCheck, BadBackup, Checked};
pub use content::BackupContent;
pub use heading::KeyError;
pub use increment::{Increment, tables_digest};
pub use name::{BackupKind, BackupName, Branch, branches};
pub use origin::Origin;
pub use plan::{Moment, Plan, PlanError, RevisionRange, restorable};
pub use retention::Retention;
pub use state::{ArchiveError, ArchivedState};
pub use tenants::{lacks_tenants, remove_tenants, with_tenants, without_tenants};
