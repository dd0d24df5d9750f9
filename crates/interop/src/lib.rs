//! Conventions that the server and the command line share with etcd's tools.

mod size;

pub use size::size;
