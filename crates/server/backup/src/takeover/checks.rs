//! The checks of etcd's data that a swapped member and `metastore preflight` share. They change nothing.
//!
//! An *objection* stops the swap, and is one line with its remedy. It needs evidence: what cannot be checked is only a warning.

use std::time::Duration;

use anyhow::Result;
use config::{Config, Engine, Url};
use conventions::size;
use member::capacity::{DataSize, LIMIT_BYTES_MIN, MemoryNeed};
use member::peer::etcd::{self, HashResponse};
use peer_dial::Dialer;
use replication::comparison::HistoryHash;
use state::outcome::{AlarmMember, AlarmType};
use state::schema::Table;
use state::{ClusterId, alarms};
use storage::etcd::{EtcdDir, EtcdDirError, EtcdHashes};
use takeover_plan::Stage;
use tokio::time::{sleep, timeout};

use super::distribution;
use crate::snapshot::etcd_member::EtcdMember;
use crate::snapshot::opened::Opened;

/// The segments that a new log allocates: the first one and its spares.
pub(crate) const LOG_SEGMENTS_COUNT: u64 = 4;

/// How long etcd may take for a hash, for which it reads up to 8 GB from its disk.
const HASH_TIME_MAX: Duration = Duration::from_secs(120);

/// An etcd that is behind applies a further revision within this time.
const STANDSTILL_TIME: Duration = Duration::from_secs(10);

const REPLACE: &str =
    "remove it from etcd's cluster, and add it again with an empty data directory";

/// etcd's files are the way back, so they stay, and etcd could not read encrypted ones.
const PLAIN_COPY: &str = "this member has an encryption key, and a swap would keep etcd's files in plain text in its data directory: \
    swap without the key and then replace the members with encrypted ones, or copy the data with `metastore import` and the key";

/// What the files of one member show.
#[derive(Debug)]
pub(crate) struct Checked {
    pub(crate) engine: Engine,
    pub(crate) memory: MemoryNeed,
    /// The room for the converted data and its log.
    pub(crate) disk_bytes: u64,
    pub(crate) objections: Vec<String>,
    pub(crate) warnings: Vec<String>,
}

/// Checks who manages the directory, encryption, memory, disk, alarms and the keys of API v2,
/// without a pass over the data.
pub(crate) fn local(
    config: &Config,
    etcd: EtcdDir<'_>,
    opened: &Opened,
    member: &EtcdMember,
) -> Result<Checked> {
    let view = opened.view();
    let key_bytes = opened.backup.etcd.as_ref().map_or(0, |database| database.key_bytes());
    let memory = MemoryNeed::of(config, DataSize::of(&*view), key_bytes);
    let (mut objections, mut warnings) = (Vec::new(), Vec::new());
    let plain_copy = config.encryption_key.is_some().then(|| PLAIN_COPY.to_owned());
    for line in distribution::objection(&config.data_dir).into_iter().chain(plain_copy) {
        // A member that has fenced etcd cannot go back, so it must complete its takeover.
        match etcd.stage()? {
            Stage::Waiting => objections.push(line),
            Stage::Fenced | Stage::Chose(_) => warnings.push(line),
        }
    }
    objections.extend(lack_of_memory(memory));
    if memory.engine != config.engine {
        warnings.push(
            "the quota or the data does not fit the memory: this member takes the engine rocksdb"
                .to_owned(),
        );
    }

    // RocksDB loads the converted file, which is removed afterwards.
    let copies = if memory.engine == Engine::Memory { 1 } else { 2 };
    let data_bytes = copies * view.content_size().data_bytes();
    let log_bytes = LOG_SEGMENTS_COUNT * config.log.segment_bytes;
    match etcd.check_room(data_bytes, log_bytes) {
        Err(error @ EtcdDirError::NoSpace { .. }) => objections.push(error.to_string()),
        other => other?,
    }

    let alarms = view.rows(Table::Alarm, |key, _| alarms::from_row_key(key))?;
    let corrupt = alarms.iter().filter(|it| it.alarm == AlarmType::CORRUPT);
    objections.extend(corrupt.map(|alarm| corruption(*alarm, member)));
    if alarms.iter().any(|it| it.alarm == AlarmType::NO_SPACE) {
        warnings.push("etcd has the alarm NOSPACE, which rejects writes after the swap too: compact, and run `etcdctl alarm disarm`".to_owned());
    }

    if let keys @ [first, ..] = &member.members.v2_keys[..] {
        let found = format!("etcd has keys of API v2 ({} in all, such as {first:?})", keys.len());
        match config.drops_v2_keys {
            true => warnings.push(format!("{found}, which --v2-deprecation drops")),
            false => objections.push(format!(
                "{found}, which MetaStore does not serve: move their clients to API v3, and then delete the keys in etcd, or drop \
                 them with --v2-deprecation=write-only-drop-data"
            )),
        }
    }
    Ok(Checked {
        engine: memory.engine,
        memory,
        disk_bytes: data_bytes + log_bytes,
        objections,
        warnings,
    })
}

fn lack_of_memory(memory: MemoryNeed) -> Option<String> {
    let MemoryNeed { engine, needed_bytes, limit_bytes } = memory;
    let limit_bytes = limit_bytes.filter(|limit| *limit < needed_bytes)?;
    let alternative = match Engine::named("rocksdb") {
        _ if limit_bytes < LIMIT_BYTES_MIN => "",
        None => ", or use a binary with RocksDB (`make build`)",
        Some(_) if engine == Engine::Memory => ", or use --engine=rocksdb",
        Some(_) => ", or compact etcd's history",
    };
    Some(format!(
        "the data needs a memory limit of {} MB with the engine {}, and the limit is {}: raise the limit (--max-memory-bytes){alternative}",
        needed_bytes.div_ceil(1_000_000),
        engine.name(),
        size(limit_bytes)
    ))
}

fn corruption(alarm: AlarmMember, member: &EtcdMember) -> String {
    let named = member.status.members.iter().find(|row| row.member_id() == alarm.member);
    let whose = named.map_or(String::new(), |row| format!(" for {}", row.name));
    // Older releases may name the member that has raised the alarm.
    let remedy = match member.status.members.len() {
        1 => "check the data or restore a snapshot",
        _ => "replace the member that differs in `etcdctl endpoint hashkv --cluster`",
    };
    format!(
        "etcd has the alarm CORRUPT{whose}: while all members run etcd, {remedy}, and run `etcdctl alarm disarm`"
    )
}

/// What the hash of an etcd says about the data of this member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    Same,
    /// It lacks the newest revisions of this member.
    SameInPart,
    Different {
        revision: i64,
    },
    /// It has responded, but has no hash that this member can compute.
    Incomparable(String),
    /// It has not responded.
    Failed(String),
}

/// Compares the committed data with that of the etcd at `url`, whose writes stall meanwhile. Raises `newest` to its revision.
pub(crate) async fn compare_with_etcd(
    dialer: &Dialer,
    url: &Url,
    member: &EtcdMember,
    hashes: &EtcdHashes,
    newest: &mut i64,
) -> Comparison {
    let committed = member.committed_revision.min(hashes.revision());
    // Its newest revision serves if it is behind. Likewise if it has compacted just this revision: then older releases reject
    // the number, and newer ones return the hash from before that compaction. The last request is for one that has caught up meanwhile.
    for revision in [committed, 0, committed] {
        let asked =
            timeout(HASH_TIME_MAX, etcd::hash(dialer, url, member.status.cluster, revision));
        match asked.await.unwrap_or_else(|late| Err(late.into())) {
            Err(error) => return Comparison::Failed(format!("{error:#}")),
            Ok(HashResponse::NoRoute) => {
                return Comparison::Incomparable("it serves no hash on its peer port".to_owned());
            }
            Ok(HashResponse::Hash(HistoryHash { hash, compact_revision, revision }, current)) => {
                *newest = current.max(*newest);
                match hashes
                    .matches(compact_revision, revision, hash)
                    .filter(|_| revision <= committed)
                {
                    Some(true) if revision < committed => return Comparison::SameInPart,
                    Some(true) => return Comparison::Same,
                    Some(false) => return Comparison::Different { revision },
                    None => {}
                }
            }
            Ok(HashResponse::NoRevision) => {}
        }
    }
    Comparison::Incomparable("a compaction has left no revision that both can hash".to_owned())
}

/// The objection if the etcd at `url` stands still before `wanted`, a revision that another member has.
pub(crate) async fn standstill(
    dialer: &Dialer,
    url: &Url,
    cluster: ClusterId,
    wanted: i64,
) -> Option<String> {
    let ask = async || match timeout(HASH_TIME_MAX, etcd::hash(dialer, url, cluster, 0)).await {
        Ok(Ok(HashResponse::Hash(_, revision))) if revision < wanted => Some(revision),
        _ => None,
    };
    let revision = ask().await?;
    sleep(STANDSTILL_TIME).await;
    (ask().await? == revision).then(|| {
        format!("stays at revision {revision}, although the cluster has reached {wanted}: unless it catches up, {REPLACE}")
    })
}

/// The objection if the hashes of some members differ from that of this one.
pub(crate) fn difference(differing: &[String], same: &[String]) -> String {
    let remedy = match (differing, same) {
        ([_, _, ..], []) => format!("this member is damaged, so {REPLACE}"),
        ([other], [_, ..]) => format!("{other} is damaged, so {REPLACE}"),
        _ => format!("find the damaged member with `etcdctl endpoint hashkv --cluster`, {REPLACE}"),
    };
    format!(
        "the hash of this member's data differs from that of {}: {remedy}",
        differing.join(", ")
    )
}
