//! The benchmarks with little data, on the server of this build.

mod all;
#[cfg(feature = "e2e")]
mod containers;
#[cfg(feature = "e2e")]
mod counts;
#[cfg(feature = "e2e")]
mod measured_migration;
#[cfg(feature = "e2e")]
mod measures;
