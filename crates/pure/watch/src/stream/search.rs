//! Finds the changes of one watcher in the key index, so that its catch-up costs what it receives, not the whole history.
//!
//! ```text
//! index      a/1: 9 ─▶ 4      a/2: 7      a/3: 12 ─▶ 2        a watcher of `a/` that needs 5..=10
//! versions   7, 9                                             read from the engine, a slice at a time
//! ```
//!
//! A search visits every key of the range, and a scan every change of the store. So a search is tried only for a small part of the
//! keys, and is given up as soon as the scan would be cheaper.

use std::collections::VecDeque;
use std::ops::{ControlFlow, Range};

use state::mvcc::index::{IndexView, ScanEnd};
use state::mvcc::record::Record;
use state::types::{KeyRange, Revision, Version};

use super::StreamConfig;
use crate::history::History;
use crate::hub::HubRequestId;
use crate::watchers::Watcher;

/// So many keys of the index are visited in the time of one change of a scan, which may decompress its value.
const KEYS_PER_SCANNED_CHANGE: usize = 8;

/// A search keeps the versions of so many slices, which take as much memory as one slice. A watcher with more is served by scans.
const SLICES_MAX: usize = 32;

/// The most keys that [`versions_in`] visits: some 100 µs.
const NARROW_RANGE_KEYS: usize = 1000;

#[derive(Debug)]
pub(crate) struct IndexSearch {
    pub(crate) slot: u32,
    /// Tells the watcher from a later one in its slot.
    pub(crate) request_id: HubRequestId,
    with_previous: bool,
    first: Revision,
    last: Revision,
    /// The keys that are not visited yet. `None` once `found` is complete and sorted.
    rest: Option<KeyRange>,
    /// The keys that it may visit before a scan is cheaper.
    keys_left: usize,
    found: VecDeque<Found>,
}

/// A [`Version`] is padded to 16 bytes, which have space for the size.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Found {
    main: Revision,
    sub: u32,
    bytes: u32,
}

pub(crate) enum SearchStep {
    Unfinished,
    GivenUp,
    /// The next revision with changes is too large for a slice.
    Large(Revision),
    /// The next changes, and the last revision that they cover.
    Slice {
        versions: Vec<Version>,
        last: Revision,
    },
}

impl IndexSearch {
    /// A search for the revisions `first..=last`, unless a scan is cheaper. `sharers` watchers would share that scan.
    pub(crate) fn begin(
        index: &IndexView,
        (slot, watcher): (u32, &Watcher),
        (first, last): (Revision, Revision),
        sharers: usize,
    ) -> Option<IndexSearch> {
        let revisions = usize::try_from(last.0 - first.0 + 1).unwrap_or(usize::MAX);
        let keys_left = revisions.saturating_mul(KEYS_PER_SCANNED_CHANGE) / sharers;
        let keys = index.count(&watcher.range);
        let is_small_part =
            keys.saturating_mul(2 * sharers as u64) <= index.count(&KeyRange::all());
        (is_small_part && keys < keys_left as u64).then(|| IndexSearch {
            slot,
            request_id: watcher.request_id,
            with_previous: watcher.prev_kv,
            first,
            last,
            rest: Some(watcher.range.clone()),
            keys_left,
            found: VecDeque::new(),
        })
    }

    /// Does about as much work as the scan of one slice.
    pub(crate) fn step(&mut self, index: &IndexView, config: &StreamConfig) -> SearchStep {
        let Some(rest) = &mut self.rest else { return self.slice(config) };
        let budget = self.keys_left.min(config.catch_up_revisions_max * KEYS_PER_SCANNED_CHANGE);
        let found_max = config.catch_up_revisions_max * SLICES_MAX;
        let (mut keys, found) = (budget, &mut self.found);
        let end = index.scan_changes(rest, self.first..=self.last, &mut keys, &mut |record| {
            found.push_back(Found::of(record, self.with_previous));
            if found.len() > found_max { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        self.keys_left -= budget - keys;
        match end {
            ScanEnd::Budget(key) if self.keys_left > 0 => {
                rest.start = key;
                SearchStep::Unfinished
            }
            ScanEnd::Budget(_) | ScanEnd::Stopped => SearchStep::GivenUp,
            ScanEnd::Done => {
                self.rest = None;
                self.found.make_contiguous().sort_unstable();
                self.slice(config)
            }
        }
    }

    /// Whether it has returned its last slice.
    pub(crate) fn is_finished(&self) -> bool {
        self.rest.is_none() && self.found.is_empty()
    }

    /// Takes whole revisions, within the limits of a scan's slice.
    fn slice(&mut self, config: &StreamConfig) -> SearchStep {
        let (mut versions, mut revisions, mut bytes) = (Vec::<Version>::new(), 0, 0);
        while let Some(&Found { main, sub, bytes: size }) = self.found.front() {
            let begins = versions.last().is_none_or(|version| version.main < main);
            let changes = self.found.iter().take_while(|found| found.main == main);
            let sizes = changes.clone().map(|found| found.bytes as usize);
            let is_large = begins && sizes.sum::<usize>() > config.catch_up_bytes_max;
            if is_large && versions.is_empty() {
                self.found.drain(..changes.count());
                return SearchStep::Large(main);
            }
            if is_large || begins && config.is_slice_full(revisions, bytes) {
                return SearchStep::Slice { versions, last: Revision(main.0 - 1) };
            }
            revisions += usize::from(begins);
            bytes += size as usize;
            versions.push(Version { main, sub });
            self.found.pop_front();
        }
        SearchStep::Slice { versions, last: self.last }
    }
}

impl Found {
    fn of(record: &Record, with_previous: bool) -> Found {
        let Version { main, sub } = record.version();
        let previous = with_previous.then(|| record.previous()).flatten();
        let bytes = record.wire_bytes() + previous.as_ref().map_or(0, Record::wire_bytes);
        Found { main, sub, bytes: u32::try_from(bytes).unwrap_or(u32::MAX) }
    }
}

/// The part of a large revision that may have events for `watcher`; `None` if it has none.
/// Otherwise each of a thousand watchers of single keys would scan all of it.
pub(crate) fn versions_in(
    history: &dyn History,
    watcher: &Watcher,
    revision: Revision,
) -> Option<Range<Version>> {
    let mut found: Option<Range<Version>> = None;
    let mut add = |record: &Record| {
        let version = record.version();
        if watcher.wants(record.is_put()) {
            let found = found.get_or_insert(version..version);
            found.start = found.start.min(version);
            found.end = found.end.max(Version { sub: version.sub + 1, ..version });
        }
        ControlFlow::Continue(())
    };

    let mut keys = NARROW_RANGE_KEYS;
    let index = history.index().filter(|index| index.revision() >= revision);
    let end =
        index.map(|it| it.scan_changes(&watcher.range, revision..=revision, &mut keys, &mut add));

    let is_complete = end == Some(ScanEnd::Done) && history.compacted() < Some(revision);
    if is_complete {
        found
    } else {
        Some(Version::first_of(revision)..Version::first_of(revision.next()))
    }
}
