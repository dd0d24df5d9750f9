//! Reads keys for a page, with bounded work: a single key, the entries of a folder, or the matches of a search.
//!
//! ```text
//! /a/1 /a/2 … /a/999999 /b /c/1        the entries of `/` are `a/`, `b` and `c/`: after `/a/1` the list goes on at `/a0`
//! ```

use std::time::{Duration, Instant};

use api::List;
use bytes::Bytes;
use conventions::prefix_end;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::mvccpb::KeyValue;
use prost::Message as _;

use crate::formats::escaped::cut;
use crate::{Result, Visit};

const PAGE_ENTRIES: usize = 100;

/// A step in a folder reads little, because it may have to skip all but its first key.
const FOLDER_STEP_BYTES: usize = 2 << 10;
const SEARCH_STEP_BYTES: usize = 256 << 10;

/// A search stops after this time, and offers to go on.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(5);

pub(crate) enum Entry {
    /// With the beginning of its value.
    Key(KeyValue, Preview),
    /// Its prefix, and its number of keys if that is the newest one.
    Folder(Bytes, Option<i64>),
}

pub(crate) struct Preview {
    pub(crate) text: String,
    pub(crate) value_bytes: u64,
}

#[derive(Default)]
pub(crate) struct Listing {
    pub(crate) entries: Vec<Entry>,
    /// The key at which the next page begins.
    pub(crate) next: Option<Bytes>,
    /// The keys that a search has looked at.
    pub(crate) searched: usize,
}

/// The keys with a prefix, from `start` on, at a revision.
pub(crate) struct Scope {
    pub(crate) prefix: Bytes,
    pub(crate) start: Bytes,
    /// 0 for the newest.
    pub(crate) revision: i64,
}

pub(crate) fn decode(kv: Bytes) -> KeyValue {
    KeyValue::decode(kv).expect("the store has encoded it")
}

pub(crate) async fn get(visit: &Visit, key: &Bytes, revision: i64) -> Result<Option<KeyValue>> {
    read(visit, pb::RangeRequest { key: key.clone(), revision, ..Default::default() }).await
}

async fn read(visit: &Visit, request: pb::RangeRequest) -> Result<Option<KeyValue>> {
    Ok(visit.api.range(&visit.caller, request).await?.outcome.kvs.into_iter().next().map(decode))
}

/// The request for all keys with a prefix, which may be empty.
pub(crate) fn with_prefix(prefix: &Bytes) -> pb::RangeRequest {
    let key = if prefix.is_empty() { Bytes::from_static(b"\0") } else { prefix.clone() };
    pb::RangeRequest { key, range_end: prefix_end(prefix).into(), ..Default::default() }
}

/// Takes a logarithmic time.
pub(crate) async fn count(visit: &Visit, prefix: &Bytes, serializable: bool) -> Result<i64> {
    let request = pb::RangeRequest { count_only: true, serializable, ..with_prefix(prefix) };
    Ok(visit.api.range(&visit.caller, request).await?.outcome.count)
}

impl Scope {
    pub(crate) async fn open(&self, visit: &Visit) -> Result<List> {
        Ok(visit.api.range_stream(&visit.caller, self.request(&self.start)).await?)
    }

    fn request(&self, start: &Bytes) -> pb::RangeRequest {
        let all = with_prefix(&self.prefix);
        pb::RangeRequest { key: all.key.clone().max(start.clone()), revision: self.revision, ..all }
    }

    /// Keys, and folders for the keys that have `separator` after the prefix. An empty separator makes no folders.
    pub(crate) async fn folder(&self, visit: &Visit, separator: &[u8]) -> Result<Listing> {
        let mut list = self.open(visit).await?;
        let revision = if self.revision == 0 { list.header().revision } else { self.revision };
        let mut listing = Listing::default();
        loop {
            let chunk = list.next(FOLDER_STEP_BYTES).await?;
            let mut open_folder: Option<Bytes> = None;
            for kv in chunk.kvs.into_iter().map(decode) {
                if open_folder.as_ref().is_some_and(|folder| kv.key.starts_with(folder)) {
                    continue;
                }
                if listing.entries.len() == PAGE_ENTRIES {
                    return Ok(Listing { next: Some(kv.key), ..listing });
                }
                let end = find(&kv.key[self.prefix.len()..], separator);
                open_folder = end.map(|end| {
                    Bytes::copy_from_slice(&kv.key[..self.prefix.len() + end + separator.len()])
                });
                listing.entries.push(match &open_folder {
                    Some(folder) if self.revision == 0 => Entry::Folder(
                        Bytes::copy_from_slice(cut(folder)),
                        Some(count(visit, folder, true).await?),
                    ),
                    Some(folder) => Entry::Folder(Bytes::copy_from_slice(cut(folder)), None),
                    None => key_entry(kv),
                });
            }
            let after = open_folder.map(|folder| Bytes::from(prefix_end(&folder)));
            let end = prefix_end(&self.prefix);
            // One zero byte means that there is no end.
            let is_last = |after: &Bytes| **after == [0] || (end != [0] && **after >= *end);
            if chunk.end.is_some() || after.as_ref().is_some_and(is_last) {
                return Ok(listing);
            }
            if let Some(after) = after {
                let rest =
                    pb::RangeRequest { revision, serializable: true, ..self.request(&after) };
                list = visit.api.range_stream(&visit.caller, rest).await?;
            }
            tokio::task::yield_now().await;
        }
    }

    /// The keys whose name contains `in_key`, and whose value contains `in_value`.
    pub(crate) async fn search(
        &self,
        visit: &Visit,
        in_key: &[u8],
        in_value: &[u8],
    ) -> Result<Listing> {
        let all = self.request(&self.start);
        let request = pb::RangeRequest { keys_only: in_value.is_empty(), ..all };
        let mut list = visit.api.range_stream(&visit.caller, request).await?;
        let (mut listing, deadline) = (Listing::default(), Instant::now() + SEARCH_TIME_MAX);
        let contains = |text: &[u8], part: &[u8]| part.is_empty() || find(text, part).is_some();
        loop {
            let chunk = list.next(SEARCH_STEP_BYTES).await?;
            let is_late = listing.searched > 0 && Instant::now() >= deadline;
            for kv in chunk.kvs.into_iter().map(decode) {
                if is_late || listing.entries.len() == PAGE_ENTRIES {
                    return Ok(Listing { next: Some(kv.key), ..listing });
                }
                listing.searched += 1;
                if contains(&kv.key, in_key) && contains(&kv.value, in_value) {
                    let whole = match in_value.is_empty() {
                        true => self.read_again(visit, kv.key).await?,
                        false => Some(kv),
                    };
                    listing.entries.extend(whole.map(key_entry));
                }
            }
            if chunk.end.is_some() {
                return Ok(listing);
            }
            tokio::task::yield_now().await;
        }
    }

    /// A key that was listed without its value; `None` if it has been deleted since.
    async fn read_again(&self, visit: &Visit, key: Bytes) -> Result<Option<KeyValue>> {
        let revision = self.revision;
        read(visit, pb::RangeRequest { key, revision, serializable: true, ..Default::default() })
            .await
    }
}

fn key_entry(mut kv: KeyValue) -> Entry {
    let value = std::mem::take(&mut kv.value);
    // A part of the record would keep all of it in memory.
    kv.key = Bytes::copy_from_slice(cut(&kv.key));
    Entry::Key(
        kv,
        Preview { text: crate::formats::value::preview(&value), value_bytes: value.len() as u64 },
    )
}

/// The place of the first `part`, which is never found if it is empty.
pub(crate) fn find(text: &[u8], part: &[u8]) -> Option<usize> {
    memchr::memmem::find(text, part).filter(|_| !part.is_empty())
}
