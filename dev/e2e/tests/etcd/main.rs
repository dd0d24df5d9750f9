//! Tests with the real etcd, which `compat/build` builds from its Go modules.
//!
//! | module | what it tests |
//! |---|---|
//! | [`sessions`] | the outputs of etcdctl, compared with etcd |
//! | [`differential`] | random requests, compared with etcd |
//! | [`conformance`] | etcd's own end-to-end tests |
//! | [`clients`] | client libraries in other languages |
//! | [`migration`] | swaps, imports and copies from etcd, and the way back |

mod clients;
mod conformance;
mod differential;
mod migration;
mod sessions;
