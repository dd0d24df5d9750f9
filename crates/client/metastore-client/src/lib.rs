//! A client for MetaStore and etcd.
//!
//! ```no_run
//! use metastore_client::{Client, Error, KeyRange};
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Error> {
//!     let client = Client::connect("127.0.0.1:2379").await?;
//!     client.put("users/alice", "1").await?;
//!     for kv in client.get(KeyRange::prefix("users/")).await?.kvs {
//!         println!("{} = {}", kv.key_str(), kv.value_str());
//!     }
//!     Ok(())
//! }
//! ```
//!
//! | task | start here |
//! |---|---|
//! | read, write and delete keys | [`Client::get`], [`Client::put`], [`Client::delete`] |
//! | write or read many keys with one request | [`Client::batch_put`], [`Client::batch_get`] |
//! | change several keys together, under conditions | [`Txn`] |
//! | read, decide and write, again after a conflict | [`Client::transact`] |
//! | read a range of any size | [`Client::get_stream`], [`Client::pages`] |
//! | see every change | [`Client::watch`] |
//! | keep a copy of a range | [`Client::mirror`] |
//! | use a part of the keys as if it were all | [`Client::namespace`] |
//! | keys that disappear with their owner | [`Client::grant`], [`Client::keep_alive`] |
//! | locks, elections, queues | [`concurrency`] |
//! | isolated stores on one cluster | [`Config::keyspace`], [`Client::keyspaces`] |
//! | members, backups, users | [`Client::cluster`], [`Client::maintenance`], [`Client::auth`] |
//!
//! With several endpoints, requests go to the members in turn, and avoid those that fail. A request is sent again only if
//! nothing can happen twice. Otherwise the caller gets an error that [says so](Error::may_have_been_executed).
//!
//! The client logs with `tracing`. Background tasks end when the values that need them are dropped, that of a session after a
//! last request, and that of a queue after it has returned the value of a cancelled call.

#![warn(missing_docs)]

mod auth;
mod batch;
mod client;
mod cluster;
pub mod concurrency;
mod config;
mod connection;
mod encoded;
mod error;
mod keyspaces;
mod kv;
mod lease;
mod limits;
mod maintenance;
mod namespace;
mod txn;
mod watch;

pub use auth::{Access, Auth, Permission};
pub use batch::{BatchDelete, BatchGet, BatchPut, BatchResponse};
pub use client::Client;
pub use cluster::{Cluster, Member, MemberId};
pub use config::{Config, Tls};
#[doc(hidden)]
pub use connection::Rpc;
#[doc(hidden)]
pub use encoded::BytesCodec;
pub use error::{Error, Reason, Source};
pub use keyspaces::{Keyspace, KeyspaceSettings, Keyspaces};
pub use kv::{
    Delete, DeleteResponse, Get, GetResponse, KeyRange, KeyValue, Pages, Put, PutResponse,
    SortOrder, SortTarget,
};
pub use lease::{KeepAlive, Lease, LeaseId, LeaseStatus};
pub use maintenance::{
    Alarm, AlarmKind, Downgrade, HashKv, Maintenance, Snapshot, SnapshotProgress, Status,
};
pub use txn::{Compare, Property, Txn, TxnAnswer, TxnOp, TxnResponse};
pub use watch::{Event, EventKind, Mirror, Update, Watch, Watcher};
