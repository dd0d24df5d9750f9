//! Engines and data for tests and the simulator. The server is built without them.

pub mod forgetful;
pub mod mirror;
#[cfg(any(test, feature = "samples"))]
pub mod samples;
mod search_scale;

pub use search_scale::search_scale;
