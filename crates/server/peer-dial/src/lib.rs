//! Connects to other members, and finds the first ones of a cluster. It knows nothing of what
//! members say to each other.

mod dialer;
pub mod discovery;

pub use dialer::{Dialer, PeerSocket};
