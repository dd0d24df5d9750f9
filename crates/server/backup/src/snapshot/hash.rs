//! `metastore hashkv`: the hash of the keys in a snapshot, as `etcdutl hashkv` prints it.
//!
//! The hash says which versions a compaction has left visible, so that the keys need an index: the snapshot is loaded into memory.

use anyhow::{Context as _, Result, bail};
use serde::Serialize;
use state::alarms::Quota;
use state::checkpoint::{CheckpointWriter, restore};
use state::engine::memory::MemoryEngine;
use state::mvcc::hash::hash_kv;
use state::{ClusterId, State};

use super::keyspaces;
use super::source::inspect;
use super::write_out::{Column, Format};
use crate::arguments::Arguments;
use crate::stopped::master_keys;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Hash {
    hash: u32,
    hash_revision: i64,
    compact_revision: i64,
}

pub(crate) fn run(arguments: &Arguments) -> Result<String> {
    let [file] = arguments.files() else {
        // Not with the exit code of the other commands.
        bail!("accepts 1 arg(s), received {}: name one FILE", arguments.files().len());
    };
    let revision: i64 = arguments.number("rev", "a revision")?;
    let format = Format::of(arguments)?;
    let master = master_keys(arguments)?;
    let opened = inspect(file.as_ref(), master.as_ref())?;
    let view = keyspaces::described(opened.view(), arguments)?;
    let mut checkpoint = CheckpointWriter::new(view, ClusterId::default())?;
    let mut engine = Box::new(MemoryEngine::new());
    restore(&mut || checkpoint.next_chunk(), &mut *engine).context("load the snapshot")?;
    let state = State::open(engine, Quota(None)).context("load the snapshot")?;
    let hash = hash_kv(state.reader(), revision)?;
    let (hash_revision, compact_revision) = (hash.hash_revision, hash.compact_revision);
    let hash = Hash { hash: hash.hash, hash_revision, compact_revision };
    let columns = [
        Column::new("HASH", "Hash", hash.hash),
        Column::new("HASH REVISION", "Hash revision", hash_revision),
        Column::new("COMPACT REVISION", "Compact revision", compact_revision),
    ];
    Ok(format.text(columns, &hash))
}
