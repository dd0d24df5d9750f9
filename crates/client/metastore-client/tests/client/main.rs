//! The client against real members: processes of the server from this build.
//!
//! `METASTORE_SESSION_SUBJECT=/path/to/server` tests the client with another server, and the module `etcd` does so with etcd.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod auth;
mod batch;
mod cancelled;
mod cluster;
mod dropped;
mod election;
mod etcd;
mod examples;
mod go;
mod keyspaces;
mod kv;
mod lease;
mod locks;
mod maintenance;
mod members;
mod mirror;
mod namespace;
mod public_api;
mod recipes;
mod stm;
mod streams;
mod tls;
mod watch;
