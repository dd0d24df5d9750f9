//! Estimates how much of a history is superseded, without knowing its keys.
//!
//! It remembers the hash of the key of one change in [`STRIDE`]. A later change with that hash has
//! superseded it, and stands for all the changes that were passed over.

use super::super::heads::head;
use crate::record::Summary;

/// A prime, so that a regular load has no change that is always or never remembered.
const STRIDE: u64 = 251;
/// The table has a place for one change in so many, and so stays three quarters empty.
const CHANGES_PER_PLACE: u64 = 64;
/// What a change takes while it is loaded, besides its key.
const CHANGE_BYTES: u64 = 64;

pub(super) struct SupersededShare {
    hashes: Vec<u64>,
    changes: u64,
    pub(super) all_bytes: u64,
    /// Of the superseded changes, and of all deletions.
    pub(super) superseded_bytes: u64,
}

impl SupersededShare {
    pub(super) fn new(changes_count: u64) -> SupersededShare {
        let places = usize::try_from(changes_count / CHANGES_PER_PLACE).expect("they are loaded");
        let hashes = vec![0; places.next_power_of_two()];
        SupersededShare { hashes, changes: 0, all_bytes: 0, superseded_bytes: 0 }
    }

    pub(super) fn add(&mut self, change: &Summary<'_>) {
        let bytes = CHANGE_BYTES + change.key.len() as u64;
        self.changes += 1;
        self.all_bytes += bytes;
        if !change.is_put {
            self.superseded_bytes += bytes;
        }

        let hash = hash(change.key);
        let at = (hash >> u32::BITS) as usize & (self.hashes.len() - 1);
        if self.hashes[at] == hash {
            self.hashes[at] = 0;
            self.superseded_bytes += STRIDE * bytes;
        }
        if self.changes.is_multiple_of(STRIDE) {
            self.hashes[at] = hash;
        }
    }
}

/// Never 0. Keys that are made to collide only slow a startup down.
fn hash(key: &[u8]) -> u64 {
    let mix = |hash: u64, at| {
        let product = (hash ^ head(key, at)).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        product ^ product >> 29
    };
    (0..=key.len() + 8).step_by(8).fold(key.len() as u64, mix) | 1
}
