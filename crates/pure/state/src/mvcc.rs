//! Multi-version concurrency control: versions of keys and how to find them.
//!
//! ```text
//!              revision 2     3         4            5
//! key a        put v1 ──── put v2 ── deleted
//! key b                    put v1 ─────────────── put v2
//! read at 3    a = v2 (create 2, mod 3, version 2)   b = v1
//! read at 4    a absent                              b = v1
//! ```
//!
//! Each operation that changes at least one key gets a new revision; all changes of a transaction share
//! it. A read at a revision sees the newest version of each key up to that revision.

pub mod collector;
pub mod hash;
pub mod history_key;
pub mod keys;
pub(crate) mod pages;
pub mod range;
pub(crate) mod write;

pub use key_index::{index, record};
