//! The database files of etcd, for the server and the command line: [`bbolt`] has their pages, [`schema`] their buckets, and
//! [`digest`] the SHA-256 at the end of a snapshot.

pub mod bbolt;
pub mod digest;
pub mod schema;
