//! A long list of keys, step by step, from one view of the data.

use std::vec::IntoIter;

use admission::memory;
use bytes::Bytes;
use member::handle::Header;
use state::command::Range;
use state::mvcc::range::{RangeChunk, RangeCursor, in_key_order};
use state::outcome::RangeOutcome;
use telemetry::metrics::METRICS;

use super::authorize::Authorized;
use super::limits::WHOLE_LIST_BYTES;
use super::list_pace::{ListCost, ListPace};
use super::memory_budget::ResponseReservation;
use super::threads::ReadThreads;
use super::{Api, Caller, EtcdError};
use crate::memory_budget::SCARCE_REQUEST_BYTES_MAX;

pub struct List {
    header: Header,
    source: Source,
    threads: ReadThreads,
    pace: Option<ListPace>,
}

/// Where the keys come from.
enum Source {
    /// From the index, in its order. `None` while a step runs, and after a step that was abandoned.
    Cursor(Option<Box<RangeCursor>>),
    /// From an answer that had to be sorted as a whole.
    Sorted { kvs: IntoIter<Bytes>, totals: RangeOutcome, _memory: Option<ResponseReservation> },
}

impl Api {
    /// Holds the memory of a list until it has been sent. A small one is encoded at once, and then belongs to the memory of its
    /// request: a client that reads a large one slowly must not keep others from small ones.
    ///
    /// # Errors
    /// Memory is scarce, or other clients read their lists too slowly.
    pub fn hold_list(&self, list: &RangeOutcome) -> Result<Option<ResponseReservation>, EtcdError> {
        self.hold_list_bytes(self.list_bytes(&list.kvs))
    }

    pub(super) fn hold_list_bytes(
        &self,
        bytes: u64,
    ) -> Result<Option<ResponseReservation>, EtcdError> {
        check_memory(bytes)?;
        (bytes > WHOLE_LIST_BYTES as u64).then(|| self.lists.hold(bytes)).transpose()
    }

    /// The memory that a list takes. With an engine that keeps all values in memory, it takes none of its own.
    pub(super) fn list_bytes(&self, kvs: &[Bytes]) -> u64 {
        if self.store.keeps_values_resident() {
            return 0;
        }
        kvs.iter().map(|kv| kv.len() as u64).sum()
    }

    /// Holds the memory of a large answer, which has copies of all values, until it has been sent.
    ///
    /// # Errors
    /// Other clients read their answers too slowly.
    pub fn hold_answer(&self, bytes: u64) -> Result<ResponseReservation, EtcdError> {
        self.lists.hold(bytes)
    }

    /// Begins a list.
    pub(super) async fn list(
        &self,
        caller: &Caller,
        request: &Authorized<Range>,
    ) -> Result<List, EtcdError> {
        if !in_key_order(request.request()) {
            let mut totals = self.read(caller, request).await?;
            let bytes = self.list_bytes(&totals.kvs);
            check_memory(bytes)?;
            let memory = (bytes > 0).then(|| self.lists.hold(bytes)).transpose()?;
            let kvs = std::mem::take(&mut totals.kvs).into_iter();
            let source = Source::Sorted { kvs, totals, _memory: memory };
            return Ok(List {
                header: self.header(),
                source,
                threads: self.readers.clone(),
                pace: None,
            });
        }
        let cursor = RangeCursor::open(self.store.reader(request), request.request().clone())?;
        Ok(self.list_from(caller, cursor, request))
    }

    pub(super) fn list_from(
        &self,
        caller: &Caller,
        cursor: RangeCursor,
        request: &Authorized<Range>,
    ) -> List {
        let (source, pace) =
            (Source::Cursor(Some(Box::new(cursor))), self.list_pace(caller, request.principal()));
        List { header: self.header(), source, threads: self.readers.clone(), pace }
    }
}

impl List {
    /// The header of the answer; its revision comes with the last chunk.
    pub fn header(&self) -> Header {
        self.header
    }

    /// About `bytes_max` bytes more, or fewer; the last chunk has the totals.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn next(&mut self, bytes_max: usize) -> Result<RangeChunk, EtcdError> {
        let place = match &mut self.source {
            Source::Cursor(cursor) => cursor,
            Source::Sorted { kvs, totals, .. } => return Ok(next_sorted(kvs, totals, bytes_max)),
        };
        let Some(mut cursor) = place.take() else { return Err(EtcdError::StorageFailed) };
        let (cursor, chunk) = if cursor.has_short_steps() {
            let chunk = cursor.next(bytes_max);
            (cursor, chunk)
        } else {
            let step = move |_| {
                let chunk = cursor.next(bytes_max);
                (cursor, chunk)
            };
            self.threads.run(step).await?
        };
        let chunk = chunk?;
        if let Some(pace) = &self.pace {
            pace.pause_after(ListCost::of_kvs(&chunk.kvs)).await?;
        }
        *place = Some(cursor);
        Ok(chunk)
    }
}

/// Refuses a large list while the memory of the process is scarce.
fn check_memory(list_bytes: u64) -> Result<(), EtcdError> {
    if list_bytes > SCARCE_REQUEST_BYTES_MAX && memory::is_scarce() {
        METRICS.refused("memory");
        return Err(EtcdError::TooManyRequests);
    }
    Ok(())
}

fn next_sorted(
    kvs: &mut IntoIter<Bytes>,
    totals: &mut RangeOutcome,
    bytes_max: usize,
) -> RangeChunk {
    let mut chunk = RangeChunk::default();
    let mut bytes = 0;
    while bytes < bytes_max {
        let Some(kv) = kvs.next() else { break };
        bytes += kv.len();
        chunk.kvs.push(kv);
    }
    chunk.end = (kvs.len() == 0).then(|| std::mem::take(totals));
    chunk
}
