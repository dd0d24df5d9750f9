//! Engines and data for tests and the simulator.
//!
//! The linker drops them from the server. Behind a feature, they would make cargo compile this
//! crate and all its users again for the tests.

pub mod forgetful;
pub mod mirror;
mod replies;
pub mod samples;
mod search_scale;

pub use search_scale::search_scale;
