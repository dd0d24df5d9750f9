//! The calls, with one method for each: [`keyspace`] has those about the data of one keyspace, and `cluster` those about the
//! members and all keyspaces.

pub(crate) mod cluster;
pub mod keyspace;
