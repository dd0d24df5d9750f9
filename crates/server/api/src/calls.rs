//! The calls, with one method for each: [`keyspace`] has those about the data of one keyspace, and `cluster` those about the
//! members and all keyspaces. `keyspace_gauges` has the metrics of tenants, for both.

pub(crate) mod cluster;
pub mod keyspace;
mod keyspace_gauges;
