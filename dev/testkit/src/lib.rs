//! What tests and benchmarks share: processes, ports, certificates and plain clients.

mod authority;
#[cfg(feature = "client")]
pub mod client;
#[cfg(feature = "client")]
mod cluster;
#[cfg(feature = "client")]
pub mod examples;
pub mod finished;
pub mod grpc;
pub mod ports;
mod process;
pub mod programs;

pub use authority::Authority;
#[cfg(feature = "client")]
pub use cluster::Cluster;
pub use process::{Follow, PATIENCE, READY, Running, ServeError};
