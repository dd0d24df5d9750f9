//! The deterministic state machine of MetaStore, which contains the data.
//!
//! Two copies that apply the same batches give the same answers, hold the same data and have the same
//! hash. Nothing here uses threads, sockets, files, clocks or random numbers: cluster time arrives in
//! the batches, and bytes are stored through the interface [`engine::Engine`].

// In reading order.
pub mod types;

pub mod command;
pub mod outcome;

pub mod alarms;
pub mod apply;
pub mod apply_memory;
pub mod auth;
pub mod catalog;
pub mod compactor;
pub mod digest;
pub mod etcd_replay;
mod following;
pub mod footprint;
pub mod format_level;
pub mod gaps;
pub mod keyspace;
pub mod lease;
pub mod members;
pub mod memory_planner;
pub mod mvcc;
pub mod placement;
pub mod recovery;
pub mod repair;
pub mod state;
pub mod tenant;
mod tenants;
pub mod terms;
pub mod txn;
mod unload;
pub mod unread;

pub mod view;

pub mod checkpoint;
pub mod engine;
pub mod limits;
pub mod schema;
pub mod testing;

pub use format_level::FormatLevel;
pub use mutants;
pub use state::{Changes, State, Totals};

pub use types::{
    ClusterId, ClusterTime, EntryId, KeyRange, KeyspaceId, LeaseId, LogIndex, MemberId, RangeEnd,
    RequestId, Revision, Term, Version,
};
