//! The versions of keys in memory: a [record](record::Record) is one version, and the [index](index::KeyIndex) finds it by key and revision.
//!
//! The crate is pure, as `state` is, through which all others use it. It knows nothing of commands, engines or keyspaces.

pub mod index;
pub mod record;
mod types;

pub use types::{KeyRange, LeaseId, RangeEnd, Revision, Version};
