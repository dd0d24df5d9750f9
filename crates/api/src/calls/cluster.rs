//! The calls that concern the whole cluster, or this member.
//!
//! | file | job |
//! |---|---|
//! | `members` | changes of the membership |
//! | `keyspaces` | creates, changes, restores and deletes keyspaces |
//! | `regions`, `recovery` | where the members are, and a new quorum after the loss of a region |
//! | `upgrade`, `downgrade` | format levels and versions |
//! | `settings` | shows and reloads the settings |
//! | `gauges`, `keyspace_gauges` | the metrics that are looked up on request |

mod downgrade;
pub(crate) mod gauges;
mod keyspace_gauges;
pub(crate) mod keyspaces;
pub(crate) mod members;
pub(crate) mod recovery;
mod regions;
pub(crate) mod settings;
pub(crate) mod upgrade;
