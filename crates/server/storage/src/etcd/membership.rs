//! The members of an etcd cluster, according to the files of one of them.
//!
//! ```text
//! etcd 3.7    the buckets `members` and `members_removed` ─┬▶ the changes in the log after them ─▶ rows
//! older       the newest snapshot file, if there is one ───┘
//! ```
//!
//! Older versions leave the buckets wrong: they miss promotions and new URLs, and keep the members from before a restore. A member
//! that believed them could take itself for the sole voter.
//!
//! etcd logs a change first and checks it when it applies it, so the log also has changes that were rejected.

use std::collections::BTreeMap;

use bytes::Bytes;
use etcd_files::schema::{Error, MEMBERS, REMOVED_MEMBERS, minor};
use prost::Message;
use serde::Deserialize;
use state::members::Member;

use super::database::{EtcdDatabase, EtcdError};
use super::directory::EtcdDir;
use super::snap::{self, SnapFile};
use super::v2_keys;
use super::wal::{EtcdLog, LogEntry};

/// The members at the end of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EtcdMembers {
    /// By id, with those that were removed.
    pub rows: Vec<Member>,
    /// Whether the last change is known to be committed.
    pub is_settled: bool,
    /// What clients have in the store of API v2, which holds the members too.
    pub v2_keys: Vec<String>,
}

/// A member in the database, and the context of a change.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct MemberJson {
    id: u64,
    #[serde(rename = "peerURLs")]
    peer_urls: Option<Vec<String>>,
    is_learner: bool,
    name: String,
    #[serde(rename = "clientURLs")]
    client_urls: Option<Vec<String>>,
    is_promote: bool,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct ConfChange {
    #[prost(int32, tag = "2")]
    kind: i32,
    #[prost(uint64, tag = "3")]
    member: u64,
    #[prost(bytes = "bytes", tag = "4")]
    context: Bytes,
}

/// From this version on, etcd itself takes its members from the buckets.
const BUCKETS_SINCE: (u32, u32) = (3, 7);

const REMOVE: i32 = 1;
const UPDATE: i32 = 2;

pub(super) type Rows = BTreeMap<u64, Member>;

impl EtcdMembers {
    /// Reads the members. `log` has the entries after the database.
    ///
    /// # Errors
    /// A member or a change cannot be read.
    pub fn read(
        database: &EtcdDatabase,
        log: &EtcdLog,
        etcd: EtcdDir<'_>,
        learners_max: usize,
    ) -> Result<EtcdMembers, EtcdError> {
        let stored = stored_rows(database)?;
        let committed = log.commit.max(database.applied_index());
        if minor(&database.database().version()?) >= Some(BUCKETS_SINCE) {
            return apply_all(stored, &log.entries, committed, learners_max);
        }
        let SnapFile { index, rows, store } =
            snap::newest(&etcd.0.snap(), committed).unwrap_or_default();
        let later = EtcdLog::read_changes(index, &etcd.log()).ok();
        // etcd 3.6, the first with a storage version, starts only if there are none, or if it was told to drop them.
        let v2_keys = match database.database().version()?.is_empty() {
            true => v2_keys::read(&store, &later.as_ref().unwrap_or(log).entries),
            false => Vec::new(),
        };
        let Some(later) = later.filter(|later| later.continues_after(index)) else {
            // Files are missing. The data can still be imported.
            let members = apply_all(stored, &log.entries, committed, learners_max)?;
            return Ok(EtcdMembers { is_settled: false, v2_keys, ..members });
        };
        let mut members = apply_all(rows, &later.entries, committed, learners_max)?;
        for row in members.rows.iter_mut().filter(|row| !row.is_removed) {
            if let Some(stored) = stored.get(&row.id).filter(|stored| stored.has_started()) {
                (row.name, row.client_urls) = (stored.name.clone(), stored.client_urls.clone());
            }
        }
        Ok(EtcdMembers { v2_keys, ..members })
    }
}

fn stored_rows(database: &EtcdDatabase) -> Result<Rows, EtcdError> {
    let mut rows = Rows::new();
    for bucket in [MEMBERS, REMOVED_MEMBERS] {
        let mut stored = database.database().rows(bucket)?;
        while let Some(entry) = stored.next()? {
            let id = || u64::from_str_radix(str::from_utf8(entry.key).ok()?, 16).ok();
            let row = match bucket {
                MEMBERS => serde_json::from_slice(entry.value).ok().map(MemberJson::into_row),
                _ => id().map(removed),
            };
            let row = row.ok_or_else(|| Error::row(bucket, entry.key, entry.value))?;
            rows.insert(row.id, row);
        }
    }
    Ok(rows)
}

fn apply_all(
    mut rows: Rows,
    entries: &[LogEntry],
    committed: u64,
    learners_max: usize,
) -> Result<EtcdMembers, EtcdError> {
    let mut is_settled = true;
    for entry in entries.iter().filter(|entry| !entry.change.is_empty()) {
        let unreadable = || EtcdError::Change { index: entry.index };
        let change = ConfChange::decode(entry.change.clone()).map_err(|_| unreadable())?;
        let given = match change.kind {
            REMOVE => MemberJson::default(),
            _ => serde_json::from_slice(&change.context).map_err(|_| unreadable())?,
        };
        if let Some(row) = changed_row(&rows, &change, given, learners_max) {
            is_settled &= entry.index <= committed || change.kind == UPDATE;
            rows.insert(row.id, row);
        }
    }
    Ok(EtcdMembers { rows: rows.into_values().collect(), is_settled, v2_keys: Vec::new() })
}

/// `None` if etcd rejects the change.
fn changed_row(
    rows: &Rows,
    change: &ConfChange,
    given: MemberJson,
    learners_max: usize,
) -> Option<Member> {
    let is_promotion = given.is_promote;
    let given = given.into_row();
    let others = || rows.values().filter(|row| row.id != change.member);
    let has_free_urls =
        others().flat_map(|row| &row.peer_urls).all(|url| !given.peer_urls.contains(url));
    match rows.get(&change.member) {
        Some(row) if row.is_removed => None,
        Some(_) if change.kind == REMOVE => Some(removed(change.member)),
        Some(row) if change.kind == UPDATE => {
            has_free_urls.then(|| Member { peer_urls: given.peer_urls, ..row.clone() })
        }
        Some(row) => {
            (is_promotion && row.is_learner).then(|| Member { is_learner: false, ..row.clone() })
        }
        None if is_promotion || [REMOVE, UPDATE].contains(&change.kind) => None,
        None => {
            let is_too_many =
                given.is_learner && others().filter(|row| row.is_learner).count() >= learners_max;
            (has_free_urls && !is_too_many).then_some(given)
        }
    }
}

pub(super) fn removed(id: u64) -> Member {
    Member { id, is_removed: true, ..Member::default() }
}

impl MemberJson {
    pub(super) fn into_row(self) -> Member {
        let MemberJson { id, peer_urls, is_learner, name, client_urls, .. } = self;
        let (mut peer_urls, client_urls) =
            (peer_urls.unwrap_or_default(), client_urls.unwrap_or_default());
        peer_urls.sort_unstable();
        Member { id, name, peer_urls, client_urls, is_learner, ..Member::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ADD: i32 = 0;
    const ADD_LEARNER: i32 = 3;

    /// Applies changes, each with further fields of its JSON. Returns `ID:URL` for voters, `ID:URL?` for learners and `-ID`.
    fn after(changes: &[(i32, u64, &str)], committed: u64) -> (String, bool) {
        let entry = |(index, &(kind, member, fields)): (u64, &(i32, u64, &str))| {
            let context = format!("{{\"id\":{member}{fields}}}").into();
            let change = ConfChange { kind, member, context }.encode_to_vec().into();
            LogEntry { index, term: 1, request: Bytes::new(), change }
        };
        let entries: Vec<_> = (1..).zip(changes).map(entry).collect();
        let members = apply_all(Rows::new(), &entries, committed, 1).expect("readable");
        let show = |row: &Member| match row.is_removed {
            true => format!("-{}", row.id),
            false => {
                format!("{}:{}{}", row.id, row.peer_urls[0], if row.is_learner { "?" } else { "" })
            }
        };
        (members.rows.iter().map(show).collect::<Vec<_>>().join(" "), members.is_settled)
    }

    #[test]
    fn changes_that_etcd_has_rejected_have_no_effect() {
        let changes = [
            (ADD, 1, r#","peerURLs":["a"]"#),
            (ADD, 2, r#","peerURLs":["a"]"#),
            (ADD_LEARNER, 3, r#","peerURLs":["c"],"isLearner":true"#),
            (ADD_LEARNER, 4, r#","peerURLs":["d"],"isLearner":true"#),
            (ADD, 5, r#","peerURLs":null,"isPromote":true"#),
            (UPDATE, 3, r#","peerURLs":["a"]"#),
            (REMOVE, 6, ""),
        ];
        assert_eq!(after(&changes, 3), ("1:a 3:c?".to_owned(), true));
    }

    #[test]
    fn a_change_after_the_commit_index_leaves_the_members_unsettled() {
        let changes = [
            (ADD, 1, r#","peerURLs":["a"]"#),
            (ADD_LEARNER, 2, r#","peerURLs":["b"],"isLearner":true"#),
            (ADD, 2, r#","peerURLs":null,"isPromote":true"#),
            (REMOVE, 1, ""),
            (ADD, 1, r#","peerURLs":["a"]"#),
            (UPDATE, 2, r#","peerURLs":["e"]"#),
        ];
        assert_eq!(after(&changes, 4), ("-1 2:e".to_owned(), true));
        assert_eq!(after(&changes, 3), ("-1 2:e".to_owned(), false));
    }
}
