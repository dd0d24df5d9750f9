//! Connects to other members, and finds the first ones of a cluster. It knows nothing of what
//! members say to each other.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests have threads of their own"))]

mod dialer;
pub mod discovery;

pub use dialer::{Dialer, PeerSocket};
