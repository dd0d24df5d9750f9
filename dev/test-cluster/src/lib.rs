//! Real members for the tests of `metastore-client` and for the examples in its documentation.

mod cluster;
mod examples;

pub use cluster::{Cluster, SUBJECT, binary, build_folder};
pub use examples::{Given, run, run_until_it_waits};
