//! Runs of the simulator with fixed seeds, and its checkers with long histories.
//!
//! `METASTORE_SEARCH_SCALE` multiplies the number of seeds and the length of the histories.

mod cluster;
mod history;
mod places;
mod short;
mod startups;
mod takeover;

/// The size of a search that has this size in a short run.
fn scaled(count: u64) -> u64 {
    count * u64::from(state::testing::search_scale())
}
