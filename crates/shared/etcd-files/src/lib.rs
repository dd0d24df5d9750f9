//! The database files of etcd, for the server and the command line: [`bbolt`] has their pages, and [`schema`] their buckets.

pub mod bbolt;
pub mod schema;
