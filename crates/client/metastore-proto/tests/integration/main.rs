//! The generated messages have the encoding of etcd.

mod calls;
mod server_variant;
mod wire_facts;
