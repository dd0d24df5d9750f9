//! Conventions that the server and the command line share with etcd's tools.

mod any_certificate;
pub mod duration;
mod size;

pub use any_certificate::AnyCertificate;
pub use size::size;
