//! A key in the tree, and which of its versions a reader sees.
//!
//! A [`Slot`] is shared by all copies of its leaf, so that storing a newer version into it is seen
//! through each of them. A packed key has no slot, and its records are built for each reader.

use std::ops::{ControlFlow, RangeInclusive};

use bytes::Bytes;
use triomphe::Arc;

use super::PackedLeaf;
use crate::index::rows::Details;
use crate::record::{Link, LinkedKey, Record};
use crate::types::{Revision, Version};

#[derive(Clone, Copy)]
pub(in crate::index) enum Entry<'a> {
    Slot { slot: &'a Slot, live: bool },
    Packed { leaf: &'a PackedLeaf, at: usize },
}

/// Which version of each key a reader sees.
#[derive(Clone, Copy)]
pub(in crate::index) struct Visibility {
    pub(in crate::index) last: Version,
    /// The live bits of the tree are those at this version: keys that are not live need not be
    /// read.
    pub(in crate::index) live_only: bool,
}

impl Visibility {
    pub(in crate::index) const NEWEST: Visibility =
        Visibility { last: Version::MAX, live_only: true };
}

impl Entry<'_> {
    pub(in crate::index) fn is_live(self) -> bool {
        match self {
            Entry::Slot { live, .. } => live,
            Entry::Packed { leaf, at } => leaf.is_live(at),
        }
    }

    pub(in crate::index) fn key(self) -> Bytes {
        match self {
            Entry::Slot { slot, .. } => Bytes::copy_from_slice(&slot.key()),
            Entry::Packed { leaf, at } => leaf.block.key(at).into(),
        }
    }

    /// The visible put; `None` if the key does not exist.
    #[inline]
    pub(in crate::index) fn visible(self, visibility: Visibility) -> Option<Record> {
        match self {
            _ if visibility.live_only && !self.is_live() => None,
            Entry::Slot { slot, .. } => {
                slot.newest().get_at(visibility.last).filter(Record::is_put)
            }
            Entry::Packed { .. } if visibility.live_only => Some(self.newest()),
            Entry::Packed { leaf, at } => leaf.versions(at).find(visibility.last, |it| {
                Some(it.is_put().then(|| it.to_record(&leaf.block.key_parts(at))))
            })?,
        }
    }

    /// Whether a put is visible. It decodes no packed key.
    pub(in crate::index) fn exists(self, visibility: Visibility) -> bool {
        match self {
            _ if visibility.live_only => self.is_live(),
            Entry::Slot { .. } => self.visible(visibility).is_some(),
            Entry::Packed { leaf, at } => {
                leaf.versions(at).find(visibility.last, |it| Some(it.is_put())) == Some(true)
            }
        }
    }

    /// The newest version, even if it is a deletion.
    pub(in crate::index) fn newest(self) -> Record {
        match self {
            Entry::Slot { slot, .. } => slot.newest().get().expect("a slot has a version"),
            Entry::Packed { leaf, at } => {
                leaf.versions(at).newest().to_record(&leaf.block.key_parts(at))
            }
        }
    }

    /// Visits the versions in `revisions`, newest first. Each one links to the version before it.
    pub(in crate::index) fn scan_changes(
        self,
        revisions: &RangeInclusive<Revision>,
        visit: &mut dyn FnMut(&Record) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let last = Version::last_of(*revisions.end());
        let (leaf, at) = match self {
            Entry::Packed { leaf, at } => (leaf, at),
            Entry::Slot { slot, .. } => {
                let chain = std::iter::successors(slot.newest().get_at(last), Record::previous);
                let mut changes = chain.take_while(|it| revisions.contains(&it.revision()));
                return changes.try_for_each(|record| visit(&record));
            }
        };

        let to_record = |details: Details<'_>| details.to_record(&leaf.block.key_parts(at));
        let mut newer: Option<Record> = None;
        let end = leaf.versions(at).find(last, |details| {
            let is_wanted = revisions.contains(&details.revision());
            let record = (is_wanted || newer.is_some()).then(|| to_record(details));
            if let Some((newer, record)) = newer.take().zip(record.clone()) {
                newer.follow(record);
                if visit(&newer).is_break() {
                    return Some(ControlFlow::Break(()));
                }
            }

            newer = record;
            (!is_wanted).then_some(ControlFlow::Continue(()))
        });
        end.unwrap_or_else(|| newer.as_ref().map_or(ControlFlow::Continue(()), visit))
    }

    /// Whether the key is in a slot whose newest version is `record`.
    pub(in crate::index) fn ends_with(self, record: &Record) -> bool {
        matches!(self, Entry::Slot { slot, .. } if slot.newest().points_to(record))
    }

    pub(in crate::index) fn may_have_lease(self) -> bool {
        match self {
            Entry::Slot { live, .. } => live,
            Entry::Packed { leaf, at } => leaf.versions(at).newest().has_lease(),
        }
    }
}

/// The newest version of a key, which leads to the others. Every version contains the key, so the
/// slot has no copy of it.
#[derive(Clone, Debug)]
pub(in crate::index) struct Slot(Arc<Link>);

impl Slot {
    pub(in crate::index) fn new(newest: Record) -> Slot {
        Slot(Arc::new(Link::new(newest)))
    }

    pub(in crate::index) fn key(&self) -> LinkedKey {
        self.0.key()
    }

    pub(in crate::index) fn newest(&self) -> &Link {
        &self.0
    }

    /// Whether only one leaf has it.
    pub(in crate::index) fn is_unique(&self) -> bool {
        self.0.is_unique()
    }

    /// Safe prefetch: independent reads, whose misses overlap. The same for the versions, by
    /// holding their links, gains a tenth when they are not in the cache and loses a third when
    /// they are.
    pub(in crate::index) fn read_ahead(slots: &[Slot]) {
        std::hint::black_box(slots.iter().map(|slot| Arc::count(&slot.0)).sum::<usize>());
    }
}
