//! A key in the tree, and which of its versions a reader sees.
//!
//! A [`Slot`] is shared by all copies of its leaf, so that storing a newer version into it is seen through each of them. A packed
//! key has one version and no slot.

use std::ops::RangeInclusive;

use bytes::Bytes;
use triomphe::Arc;

use super::block::Block;
use super::rows::Row;
use crate::record::{Link, LinkedKey, Record};
use crate::types::Revision;

#[derive(Clone, Copy)]
pub(super) enum Entry<'a> {
    Slot {
        slot: &'a Slot,
        live: bool,
    },
    /// A live key.
    Packed {
        block: &'a Block,
        at: usize,
    },
}

/// Which version of each key a reader sees.
#[derive(Clone, Copy)]
pub(super) struct Visibility {
    pub(super) revision: Revision,
    /// The live bits of the tree are those at this revision: slots that are not live need not be read.
    pub(super) live_only: bool,
}

impl Visibility {
    pub(super) const NEWEST: Visibility = Visibility { revision: Revision::MAX, live_only: true };
}

impl Entry<'_> {
    pub(super) fn is_live(self) -> bool {
        !matches!(self, Entry::Slot { live: false, .. })
    }

    pub(super) fn key(self) -> Bytes {
        match self {
            Entry::Slot { slot, .. } => Bytes::copy_from_slice(&slot.key()),
            Entry::Packed { block, at } => block.key(at).into(),
        }
    }

    /// The visible put; `None` if the key does not exist.
    #[inline]
    pub(super) fn visible(self, visibility: Visibility) -> Option<Record> {
        match self {
            Entry::Slot { live: false, .. } if visibility.live_only => None,
            Entry::Slot { slot, .. } => {
                slot.newest().get_at(visibility.revision).filter(Record::is_put)
            }
            Entry::Packed { .. } => self.exists(visibility).then(|| self.newest()),
        }
    }

    /// Whether a put is visible. It decodes no packed key.
    pub(super) fn exists(self, visibility: Visibility) -> bool {
        match self {
            Entry::Slot { .. } => self.visible(visibility).is_some(),
            Entry::Packed { block, at } => {
                visibility.live_only || block.short_row(at).revision() <= visibility.revision
            }
        }
    }

    /// The newest version, even if it is a deletion.
    pub(super) fn newest(self) -> Record {
        match self {
            Entry::Slot { slot, .. } => slot.newest().get().expect("a slot has a version"),
            Entry::Packed { block, at } => {
                Row { key: &block.key(at), ..block.short_row(at) }.to_record()
            }
        }
    }

    /// The newest version in `revisions`, even if it is a deletion. It decodes no other packed key.
    pub(super) fn newest_in(self, revisions: &RangeInclusive<Revision>) -> Option<Record> {
        match self {
            Entry::Slot { slot, .. } => slot
                .newest()
                .get_at(*revisions.end())
                .filter(|record| revisions.contains(&record.revision())),
            Entry::Packed { block, at } => {
                revisions.contains(&block.short_row(at).revision()).then(|| self.newest())
            }
        }
    }

    /// Whether the key is in a slot whose newest version is `record`.
    pub(super) fn ends_with(self, record: &Record) -> bool {
        matches!(self, Entry::Slot { slot, .. } if slot.newest().holds(record))
    }

    pub(super) fn may_have_lease(self) -> bool {
        match self {
            Entry::Slot { live, .. } => live,
            Entry::Packed { block, at } => block.short_row(at).has_lease(),
        }
    }
}

/// The newest version of a key, which leads to the others. Every version contains the key, so the slot has no copy of it.
#[derive(Clone, Debug)]
pub(super) struct Slot(Arc<Link>);

impl Slot {
    pub(super) fn new(newest: Record) -> Slot {
        Slot(Arc::new(Link::new(newest)))
    }

    pub(super) fn key(&self) -> LinkedKey {
        self.0.key()
    }

    pub(super) fn newest(&self) -> &Link {
        &self.0
    }

    /// Whether only one leaf has it.
    pub(super) fn is_unique(&self) -> bool {
        self.0.is_unique()
    }

    /// Safe prefetch: independent reads, whose misses overlap. The same for the versions, by holding their links, gains a tenth
    /// when they are not in the cache and loses a third when they are.
    pub(super) fn read_ahead(slots: &[Slot]) {
        std::hint::black_box(slots.iter().map(|slot| Arc::count(&slot.0)).sum::<usize>());
    }
}
