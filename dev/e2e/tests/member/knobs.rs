//! The effect of single flags, tested with the real program.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod compaction;
mod limits;
mod listeners;
mod member;
mod progress;
mod quota;
mod sizes;
mod slow;
