//! The etcd v3 messages and clients, which `cargo xtask proto` generates; no logic.
//!
//! ```text
//!   proto/*.proto ──▶ mvccpb, authpb, etcdserverpb, ...     messages and clients
//!        │
//!        └─ KeyValue in responses as bytes ──▶ server::...  changed messages
//! ```
//!
//! The modules are named like the protobuf packages. Names, numbers and types are those of etcd 3.7, so
//! that etcd's clients work with MetaStore.
//!
//! ```
//! use metastore_proto::{etcdserverpb, mvccpb, server};
//! use prost::Message;
//!
//! // The server sends the bytes that it has stored ...
//! let stored = mvccpb::KeyValue { key: "a".into(), version: 1, ..Default::default() };
//! let sent = server::etcdserverpb::RangeResponse {
//!     kvs: vec![stored.encode_to_vec().into()],
//!     count: 1,
//!     ..Default::default()
//! };
//! // ... and a client decodes them.
//! let read = etcdserverpb::RangeResponse::decode(&sent.encode_to_vec()[..]).unwrap();
//! assert_eq!(read.kvs, [stored]);
//! ```
//!
//! What it does not do: it does not validate requests.

#![warn(missing_docs)]

/// Generated code has its own style.
macro_rules! generated {
    ($path:expr) => {
        include!(concat!("../generated", $path));
    };
}

/// Key-values and events.
#[allow(missing_docs, clippy::all, clippy::restriction, reason = "generated")]
pub mod mvccpb {
    generated!("/mvccpb.rs");
}

/// Users, roles and permissions.
#[allow(missing_docs, clippy::all, clippy::restriction, reason = "generated")]
pub mod authpb {
    generated!("/authpb.rs");
}

/// The services of etcd.
#[allow(missing_docs, clippy::all, clippy::restriction, reason = "generated")]
pub mod etcdserverpb {
    generated!("/etcdserverpb.rs");
}

/// The lock service.
#[allow(missing_docs, clippy::all, clippy::restriction, reason = "generated")]
pub mod v3lockpb {
    generated!("/v3lockpb.rs");
}

/// The election service.
#[allow(missing_docs, clippy::all, clippy::restriction, reason = "generated")]
pub mod v3electionpb {
    generated!("/v3electionpb.rs");
}

/// The services that only MetaStore has.
pub mod metastore {
    /// Version 1.
    #[allow(missing_docs, clippy::all, clippy::restriction, reason = "generated")]
    pub mod v1 {
        generated!("/own/metastore.v1.rs");
    }
}

/// Standard gRPC services.
pub mod grpc {
    /// The health service.
    pub mod health {
        /// Version 1.
        #[allow(missing_docs, clippy::all, clippy::restriction, reason = "generated")]
        pub mod v1 {
            generated!("/grpc.health.v1.rs");
        }
    }
}

#[doc(hidden)]
pub mod calls;
pub mod server;

/// The encoded `FileDescriptorSet` of etcd's messages, for programs that use reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!("../generated/descriptors.bin");
