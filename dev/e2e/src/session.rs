//! Runs the command lines of a session file, so that the outputs of two servers can be compared.
//!
//! ```text
//! compat/session/kv.session ─┬─▶ etcdctl ─▶ etcd        ─▶ transcript ─┐
//!                            └─▶ etcdctl ─▶ the subject ─▶ transcript ─┴─▶ must be equal
//! ```
//!
//! The subject is the `metastore` binary of this build. `METASTORE_SESSION_SUBJECT=/path/to/binary`
//! tests another server: with etcd, every session passes.

pub mod normalise;
pub mod runner;
pub mod script;
pub mod transcript;
