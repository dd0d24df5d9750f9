//! The members in a snapshot file of etcd.
//!
//! ```text
//! member/snap/0000000000000002-00000000000186a1.snap     term, index
//! checksum ─ { the store of API v2 as JSON, with /0/members ─ raft's voters and learners ─ index }
//! ```
//!
//! The file has no keys of API v3.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use bytes::Bytes;
use prost::Message;
use serde::Deserialize;
use state::members::Member;

use super::membership::{MemberJson, Rows, removed};
use crate::data_dir::names_if_any;

#[derive(Clone, PartialEq, Eq, Message)]
struct Checked {
    #[prost(uint32, tag = "1")]
    crc: u32,
    #[prost(bytes = "bytes", tag = "2")]
    snapshot: Bytes,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct Snapshot {
    #[prost(bytes = "bytes", tag = "1")]
    store: Bytes,
    #[prost(message, optional, tag = "2")]
    metadata: Option<Metadata>,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct Metadata {
    #[prost(message, optional, tag = "1")]
    roles: Option<ConfState>,
    #[prost(uint64, tag = "2")]
    index: u64,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct ConfState {
    #[prost(uint64, repeated, tag = "1")]
    voters: Vec<u64>,
    #[prost(uint64, repeated, tag = "2")]
    learners: Vec<u64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Store {
    root: Root,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Root {
    children: Top,
}

/// The keys of clients are below `1`, and are skipped.
#[derive(Deserialize)]
struct Top {
    #[serde(rename = "0")]
    cluster: Node,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Node {
    value: String,
    children: Option<BTreeMap<String, Node>>,
}

/// What a file contains.
#[derive(Default)]
pub(super) struct SnapFile {
    pub(super) index: u64,
    pub(super) rows: Rows,
    /// The store of API v2 as JSON.
    pub(super) store: Bytes,
}

/// The newest sound snapshot up to the entry `committed`. As etcd, it skips damaged files.
pub(super) fn newest(folder: &Path, committed: u64) -> Option<SnapFile> {
    let names = names_if_any(folder).ok()?.into_iter().rev().filter(|name| name.ends_with(".snap"));
    let mut sound = names.filter_map(|name| decode(fs::read(folder.join(name)).ok()?.into()));
    sound.find(|file| file.index <= committed)
}

fn decode(file: Bytes) -> Option<SnapFile> {
    let checked = Checked::decode(file).ok().filter(|it| crc32c::crc32c(&it.snapshot) == it.crc)?;
    let Snapshot { store, metadata } = Snapshot::decode(checked.snapshot).ok()?;
    let Metadata { roles, index } = metadata?;
    let ConfState { voters, learners } = roles?;
    let cluster = serde_json::from_slice::<Store>(&store).ok()?.root.children.cluster;
    let gone = cluster.child("removed_members").and_then(|node| node.children.as_ref());
    let gone = gone.into_iter().flatten().filter_map(|(id, _)| u64::from_str_radix(id, 16).ok());
    let mut rows: Rows = gone.map(|id| (id, removed(id))).collect();
    // Raft's lists decide who votes: some versions record a promotion only there.
    for &id in voters.iter().chain(&learners) {
        let stored = cluster.child("members")?.child(&format!("{id:x}"))?;
        let part =
            |name| serde_json::from_str(&stored.child(name)?.value).ok().map(MemberJson::into_row);
        let (peer_urls, is_learner) = (part("raftAttributes")?.peer_urls, learners.contains(&id));
        rows.insert(
            id,
            Member { id, peer_urls, is_learner, ..part("attributes").unwrap_or_default() },
        );
    }
    Some(SnapFile { index, rows, store })
}

impl Node {
    fn child(&self, name: &str) -> Option<&Node> {
        self.children.as_ref()?.get(name)
    }
}

#[test]
fn raft_decides_who_votes_and_a_damaged_or_uncommitted_file_is_skipped() {
    let member = |url: &str| {
        let urls = format!(r#"{{"peerURLs":["{url}"],"isLearner":true}}"#);
        serde_json::json!({ "Children": { "raftAttributes": { "Value": urls, "Children": null } } })
    };
    let members = serde_json::json!({ "Children": { "a": member("x"), "b": member("y") } });
    let cluster =
        serde_json::json!({ "members": members, "removed_members": { "Children": { "c": {} } } });
    let store = serde_json::json!({ "Root": { "Children": { "0": { "Children": cluster } } } });
    let folder = tempfile::tempdir().expect("a folder");
    for index in [5, 6, 7] {
        let roles = Some(ConfState { voters: vec![0xa], learners: vec![0xb] });
        let (store, metadata) = (store.to_string().into(), Some(Metadata { roles, index }));
        let snapshot = Bytes::from(Snapshot { store, metadata }.encode_to_vec());
        let crc = crc32c::crc32c(&snapshot) ^ u32::from(index == 6);
        let file = folder.path().join(format!("0000000000000002-{index:016x}.snap"));
        fs::write(file, Checked { crc, snapshot }.encode_to_vec()).expect("a file");
    }
    let SnapFile { index, rows, .. } = newest(folder.path(), 6).expect("one is sound");
    let roles: Vec<_> = rows.values().map(|row| (row.id, row.is_learner, row.is_removed)).collect();
    assert_eq!(
        (index, roles),
        (5, vec![(0xa, false, false), (0xb, true, false), (0xc, false, true)])
    );
    assert_eq!(rows[&0xb].peer_urls, ["y"]);
}
