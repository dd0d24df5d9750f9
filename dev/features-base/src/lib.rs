//! Gives each library the same features in every build, so that cargo compiles it once.
//!
//! Cargo enables only the features that the selected packages need, and compiles a library and all
//! its users again for each other set. This crate has no code. Its manifest names the features of
//! the whole workspace, and the tests of our crates depend on it. `make lint` reports a missing
//! feature.
//!
//! It covers the libraries of the pure crates, the simulator and `xtask`, which should not wait for
//! tokio and TLS. `features-shell` adds the others. No release depends on either crate.
