//! The response messages with encoded key-values.
//!
//! A `KeyValue` is encoded once, when it is written. The messages here therefore contain `bytes` instead of
//! `KeyValue`, which have the same encoding. Empty bytes mean an absent key-value: an encoded one is never
//! empty, because its key is not.

/// The messages of etcd.
#[allow(missing_docs, clippy::all, clippy::restriction, reason = "generated")]
pub mod etcdserverpb {
    generated!("/server/etcdserverpb.rs");
}

/// The messages of the election service.
#[allow(missing_docs, clippy::all, clippy::restriction, reason = "generated")]
pub mod v3electionpb {
    generated!("/server/v3electionpb.rs");
}
