//! A store with 400 keys of 1 KB below each of 500 prefixes, and requests that check their responses.

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use metastore_proto::etcdserverpb as pb;
use workload::{Connection as _, Values};

use crate::client::{Connection, Rejection, method};

pub(crate) const PREFIXES: usize = 500;
pub(crate) const PREFIX_KEYS: usize = 400;
/// The keys of a prefix that are written twice.
pub(crate) const PREFIX_EVENTS: usize = PREFIX_KEYS / 2;
pub(crate) const VALUE_BYTES: usize = 1000;
/// The puts of a transaction that loads keys.
pub(crate) const BATCH_KEYS: usize = 100;
/// The gRPC code for a compacted revision.
const OUT_OF_RANGE: i32 = 11;

/// Writes the first key of each prefix, then the second of each, and so on.
pub(crate) async fn load_in_turn(
    connection: &Connection,
    prefixes: usize,
    values: &Values,
) -> Result<()> {
    for first in (0..prefixes * PREFIX_KEYS).step_by(BATCH_KEYS) {
        let puts = (first..first + BATCH_KEYS).map(|turn| put_in_turn(turn, prefixes, values));
        connection.put_all(puts.collect()).await?;
    }
    Ok(())
}

/// Writes `keys` of each prefix again in the same order, with so many puts at a time.
pub(crate) async fn overwrite_in_turn(
    connection: &Connection,
    prefixes: usize,
    keys: usize,
    clients: usize,
) -> Result<()> {
    let values = Values::like_objects(VALUE_BYTES);
    let puts =
        stream::iter(0..prefixes * keys).map(|turn| Ok(put_in_turn(turn, prefixes, &values)));

    let send = async |put| connection.call::<pb::PutResponse>(method::PUT, &put).await.map(drop);
    puts.try_for_each_concurrent(clients, send).await
}

fn put_in_turn(turn: usize, prefixes: usize, values: &Values) -> pb::PutRequest {
    put(key(turn % prefixes, turn / prefixes), values)
}

pub(crate) fn key(prefix: usize, index: usize) -> Bytes {
    format!("/stored/{prefix:04}/{index:04}").into()
}

pub(crate) fn put(key: Bytes, values: &Values) -> pb::PutRequest {
    pb::PutRequest { key, value: values.next(), ..Default::default() }
}

/// Reads the first key of a prefix, and returns the revision of the store.
pub(crate) async fn get(connection: &Connection, prefix: usize, revision: i64) -> Result<i64> {
    let get = pb::RangeRequest { key: key(prefix, 0), revision, ..Default::default() };
    let found: pb::RangeResponse = connection.call(method::RANGE, &get).await?;
    ensure!(found.kvs.len() == 1, "a key is missing");
    Ok(found.header.context("a response has no header")?.revision)
}

pub(crate) async fn list(connection: &Connection, first: usize, prefixes: usize) -> Result<()> {
    let (key, range_end) = (key(first, 0), key(first + prefixes, 0));
    let list = pb::RangeRequest { key, range_end, ..Default::default() };
    let found: pb::RangeResponse = connection.call(method::RANGE, &list).await?;
    let listed = found.kvs.iter().filter(|kv| kv.value.len() == VALUE_BYTES).count();
    ensure!(listed == prefixes * PREFIX_KEYS, "{listed} keys were listed in {prefixes} prefixes");
    Ok(())
}

pub(crate) async fn delete_all(connection: &Connection, prefixes: usize) -> Result<()> {
    let (key, range_end) = (key(0, 0), key(prefixes, 0));
    let delete = pb::DeleteRangeRequest { key, range_end, ..Default::default() };
    let pb::DeleteRangeResponse { deleted, .. } =
        connection.call(method::DELETE_RANGE, &delete).await?;
    ensure!(usize::try_from(deleted)? == prefixes * PREFIX_KEYS, "{deleted} keys were deleted");
    Ok(())
}

/// Removes the whole history. A write comes first, because a compaction keeps the deletions of its
/// own revision.
pub(crate) async fn compact(connection: &Connection) -> Result<()> {
    let put = pb::PutRequest { key: "/compacted".into(), ..Default::default() };
    let written: pb::PutResponse = connection.call(method::PUT, &put).await?;
    let revision = written.header.context("a response has no header")?.revision;

    let request = pb::CompactionRequest { revision, physical: true };
    connection.call::<pb::CompactionResponse>(method::COMPACT, &request).await?;

    let error =
        get(connection, 0, revision - 1).await.err().context("the history is still there")?;
    match error.downcast_ref() {
        Some(Rejection { code: OUT_OF_RANGE, .. }) => Ok(()),
        _ => Err(error),
    }
}
