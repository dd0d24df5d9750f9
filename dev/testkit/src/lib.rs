//! What tests and benchmarks share. It links no crate of the server.
//!
//! | item | what it is for |
//! |---|---|
//! | [`Setup`], [`Member`], [`Cluster`] | members and clusters as child processes |
//! | [`Running`], [`finished`] | any other process |
//! | [`programs`] | the programs of this build, etcd, and tests that lack a tool |
//! | [`ports`] | free ports, reserved against other tests |
//! | [`network`] | faults and delay between members |
//! | [`files`] | where a member has its files |
//! | [`authority`] | certificates |
//! | [`grpc`], [`http1`], [`metrics`] | clients that show all of a response |
//! | `client`, `examples` | typed clients, and the examples of `metastore-client` |
//!
//! Every wait has the timeout [`PATIENCE`], which a slow machine does not reach.

pub mod authority;
pub mod certificate;
pub mod client;
mod cluster;
pub mod examples;
pub mod files;
pub mod finished;
pub mod grpc;
pub mod http1;
mod member;
pub mod metrics;
pub mod network;
mod polling;
pub mod ports;
mod process;
pub mod programs;
mod setup;
mod versions;

pub use authority::Authority;
pub use cluster::Cluster;
pub use member::{Member, serve_all};
pub use polling::eventually;
pub use process::{Follow, PATIENCE, READY, Running, ServeError};
pub use setup::Setup;

/// Runs the asynchronous part of a test on this thread.
pub fn block_on<F: Future>(future: F) -> F::Output {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("build a runtime").block_on(future)
}
