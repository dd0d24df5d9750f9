//! Sockets, connections and protocols: turns bytes into requests of [`api`], and results into bytes.
//!
//! ```text
//! listen ─┬─────────▶ grpc ─▶ api
//!         └▶ http ─────┘
//! ```
//!
//! The JSON gateway and the REST API convert their requests to gRPC messages, so all three share one path. This crate decides
//! nothing about a request.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests have threads of their own"))]

pub mod listen;

pub mod http;

pub mod grpc;
mod ports;

#[cfg(test)]
mod test_server;
