//! Warnings about slow requests, with etcd's messages and keys, which dashboards and scripts
//! look for.
//!
//! | what | message | setting |
//! |---|---|---|
//! | a turn of the core thread that applied commands | `apply request took too long` | `--warning-apply-duration` |
//! | a read | the same, prefix `read-only range ` | the same |
//! | a request, from its first byte to its answer | `request stats` | `--warning-unary-request-duration` |
//!
//! Commands are applied by the batch, so that a turn stands for all its commands: the warning
//! tells how many there were and shows the largest one. Keys are shown, values are not.
//!
//! The last one also shows how long each stage took: see [`stages`](super::stages).
//!
//! A fast operation costs two readings of the clock.

use std::fmt::{Display, Write};
use std::time::{Duration, Instant};

use bytes::Bytes;
use config::duration::GoDuration;
use prost::Message;
use state::KeyspaceId;
use state::apply::{CommittedEntry, Payload};
use state::catalog::Catalog;
use state::command::{Command, Operation, Range, decode_batch};
use state::outcome::RangeOutcome;
use time::OffsetDateTime;

use super::metrics::METRICS;
use super::stages::StageTime;
use crate::line;
use crate::recent_slow::{self, RecentCall};

/// Bytes of a key that a warning shows.
const KEY_BYTES_SHOWN: usize = 256;

/// Watches how long the core thread takes to apply commands.
pub struct SlowApply {
    limit: Duration,
    /// The batches that the next turn applies, for the warning if it is slow.
    batches: Vec<Bytes>,
}

impl SlowApply {
    /// A turn may take `limit`.
    pub fn new(limit: Duration) -> SlowApply {
        SlowApply { limit, batches: Vec::new() }
    }

    pub fn set_limit(&mut self, limit: Duration) {
        self.limit = limit;
    }

    /// Records the entries that the next turn applies.
    pub fn note(&mut self, entries: &[CommittedEntry]) {
        let batch = |entry: &CommittedEntry| match &entry.payload {
            Payload::Batch(batch) => Some(batch.clone()),
            Payload::Empty | Payload::Note(_) | Payload::Membership { .. } => None,
        };
        self.batches.extend(entries.iter().filter_map(batch));
    }

    /// A turn begins; nothing if it applies no commands.
    pub fn begin(&self) -> Option<Instant> {
        (!self.batches.is_empty()).then(Instant::now)
    }

    /// The turn is done. Returns how long it took to apply its commands.
    pub fn end(&mut self, begun: Option<Instant>, catalog: &Catalog) -> Duration {
        let took = begun.map_or(Duration::ZERO, |begun| begun.elapsed());
        if begun.is_some() {
            METRICS.applied(took);
        }
        if took > self.limit {
            METRICS.slow_applies.inc();
            let (request, keyspace, commands) = describe_batches(&self.batches);
            let tenant = keyspace.and_then(|id| catalog.get(id));
            let keyspace = tenant.as_ref().map(|tenant| tenant.name.as_str());
            warn(took, self.limit, keyspace, "", &request, "", commands);
        }
        self.batches.clear();
        took
    }
}

/// A read is done. `keyspace` is `None` for `default`.
pub fn read(
    took: Duration,
    limit: Duration,
    keyspace: Option<&str>,
    request: &Range,
    found: &RangeOutcome,
) {
    if took > limit {
        let size: usize = found.kvs.iter().map(state::gaps::wire_bytes).sum();
        let found = format!("range_response_count:{} size:{size}", found.kvs.len());
        warn(
            took,
            limit,
            keyspace,
            "read-only range ",
            &keys(&request.key, &request.range_end),
            &found,
            1,
        );
    }
}

/// A unary call that took too long.
pub struct SlowCall<'a> {
    /// When its headers had arrived.
    pub begun: Instant,
    /// The time until its response began.
    pub answered: Duration,
    /// The address of the client.
    pub remote: &'a dyn Display,
    /// `None` for `default`.
    pub keyspace: Option<&'a str>,
    pub path: &'a str,
    pub response_bytes: u64,
    /// The id of the client's trace.
    pub trace: Option<String>,
    /// Its key or range, as [`keys`] describes it.
    pub request_content: Option<String>,
    /// Where the time went.
    pub stages: Vec<StageTime>,
}

/// Logs a unary call that took too long.
pub fn unary(call: &SlowCall<'_>) {
    // The console would list its own pages.
    if !call.path.starts_with("/ui") {
        recent_slow::note(RecentCall {
            begun: call.begun,
            answered: call.answered,
            path: shown(call.path.as_bytes()).to_string(),
            keys: call.request_content.clone().unwrap_or_default(),
            stages: call.stages.clone(),
            keyspace: call.keyspace.map(str::to_owned),
        });
    }
    let start = line::timestamp(OffsetDateTime::now_utc() - call.begun.elapsed());
    let stage = |name| {
        let stage = call.stages.iter().find(|stage| stage.stage == name);
        stage.map(|stage| go(stage.duration()).to_string())
    };
    tracing::warn!(
        "start time" = start,
        "time spent" = %go(call.answered),
        remote = %call.remote,
        keyspace = call.keyspace,
        "response type" = call.path,
        "response size" = call.response_bytes,
        "request content" = call.request_content,
        trace = call.trace,
        receive = stage("receive"),
        queue = stage("queue"),
        log = stage("log"),
        sync = stage("sync"),
        replicate = stage("replicate"),
        apply = stage("apply"),
        confirm = stage("confirm"),
        read = stage("read"),
        send = stage("send"),
        "request stats"
    );
}

fn warn(
    took: Duration,
    limit: Duration,
    keyspace: Option<&str>,
    prefix: &str,
    request: &str,
    response: &str,
    commands: usize,
) {
    tracing::warn!(
        took = %go(took),
        "expected-duration" = %go(limit),
        keyspace,
        prefix,
        request,
        response,
        commands,
        "apply request took too long"
    );
}

fn go(duration: Duration) -> GoDuration {
    GoDuration(i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX))
}

/// The largest command, its tenant, and how many commands there are.
fn describe_batches(batches: &[Bytes]) -> (String, Option<KeyspaceId>, usize) {
    // They have been applied, hence can be read.
    let decoded = batches.iter().filter_map(|batch| decode_batch(batch.clone()).ok());
    let commands: Vec<Command> = decoded.flat_map(|(_, commands)| commands).collect();
    let largest = commands.iter().max_by_key(|command| command.encoded_len());
    let tenant = match largest.and_then(|command| command.operation.as_ref()) {
        Some(Operation::InKeyspace(wrapped)) => Some(KeyspaceId(wrapped.keyspace)),
        _ => None,
    };
    (largest.map(describe).unwrap_or_default(), tenant, commands.len())
}

/// A command without its values.
pub fn describe(command: &Command) -> String {
    format!("header:<ID:{} > {}", command.request, describe_operation(command.operation.as_ref()))
}

fn describe_operation(operation: Option<&Operation>) -> String {
    let operation: &dyn Display = match operation {
        None => &"",
        Some(Operation::Put(put)) => {
            &format!("put:<{} value_size:{} >", keys(&put.key, b""), put.value.len())
        }
        Some(Operation::DeleteRange(delete)) => {
            &format!("delete_range:<{} >", keys(&delete.key, &delete.range_end))
        }
        Some(Operation::Txn(txn)) => &format!(
            "txn:<compare_count:{} success_count:{} failure_count:{} size:{} >",
            txn.compare.len(),
            txn.success.len(),
            txn.failure.len(),
            txn.encoded_len()
        ),
        Some(Operation::Replay(replay)) => &format!("replay:<revision:{} >", replay.revision),
        Some(Operation::Compact(compact)) => {
            &format!("compaction:<revision:{} >", compact.revision)
        }
        Some(Operation::LeaseGrant(lease)) => {
            &format!("lease_grant:<ttl:{}-second id:{:016x}>", lease.ttl_s, lease.id)
        }
        Some(Operation::LeaseRevoke(lease)) => &format!("lease_revoke:<id:{:016x}>", lease.id),
        Some(Operation::LeaseExpire(leases)) => {
            &format!("lease_expire:<count:{} >", leases.ids.len())
        }
        Some(Operation::LeaseRenew(leases)) => {
            &format!("lease_renew:<count:{} >", leases.ids.len())
        }
        Some(Operation::Alarm(alarm)) => {
            &format!("alarm:<action:{} alarm:{} >", alarm.action, alarm.alarm)
        }
        Some(Operation::Publish(_)) => &"cluster_member_attr_set:<>",
        Some(Operation::MemberUpdate(_)) => &"member_update:<>",
        Some(Operation::Downgrade(_)) => &"downgrade_info_set:<>",
        // Neither hashes of passwords nor of tokens belong into a log.
        Some(Operation::Auth(_)) => &"auth:<>",
        Some(Operation::RaiseLevel(_)) => &"raise_level:<>",
        Some(Operation::ClusterVersion(_)) => &"cluster_version_set:<>",
        Some(Operation::Range(range)) => {
            &format!("range:<{} >", keys(&range.key, &range.range_end))
        }
        Some(Operation::InKeyspace(wrapped)) => &format!(
            "keyspace:<id:{} > {}",
            wrapped.keyspace,
            describe_operation(wrapped.operation.as_ref())
        ),
        Some(Operation::Keyspace(_)) => &"keyspace_change:<>",
        Some(Operation::DeleteInSteps(delete)) => {
            &format!("delete_range:<{} >", keys(&delete.key, &delete.range_end))
        }
        Some(Operation::AllowRepair(_)) => &"allow_repair:<>",
        Some(Operation::Placement(_)) => &"placement:<>",
        Some(Operation::DeleteStep(_)) => &"delete_step:<>",
    };
    operation.to_string()
}

/// The beginning of a key or of both ends of a range.
pub fn keys(key: &[u8], range_end: &[u8]) -> String {
    let mut text = format!("key:\"{}\"", shown(key));
    if !range_end.is_empty() {
        write!(text, " range_end:\"{}\"", shown(range_end)).expect("a string takes everything");
    }
    text
}

fn shown(key: &[u8]) -> impl Display {
    key[..key.len().min(KEY_BYTES_SHOWN)].escape_ascii()
}

#[cfg(test)]
mod tests {
    use state::command::{Compact, Put, begin_batch, push_command};
    use state::{ClusterTime, LogIndex, RequestId, Term};

    use super::*;

    fn batch(operations: Vec<Operation>) -> CommittedEntry {
        let mut batch = begin_batch(ClusterTime(1));
        for (number, operation) in operations.into_iter().enumerate() {
            let command = Command::new(RequestId(7 + number as u64), operation);
            push_command(&mut batch, &command.encode_to_vec());
        }
        let payload = Payload::Batch(batch.freeze());
        CommittedEntry { index: LogIndex(1), term: Term(1), payload }
    }

    #[test]
    fn a_turn_is_described_by_its_largest_command_without_its_value() {
        let put = Put { key: "a\"b".into(), value: "secret".into(), ..Put::default() };
        let entries = [
            batch(vec![Operation::Compact(Compact { revision: 9 }), Operation::Put(put)]),
            batch(vec![Operation::Compact(Compact { revision: 9 })]),
        ];
        let mut slow = SlowApply::new(Duration::ZERO);
        slow.note(&entries);
        let (request, tenant, commands) = describe_batches(&slow.batches);
        assert_eq!(request, "header:<ID:8 > put:<key:\"a\\\"b\" value_size:6 >");
        assert_eq!((tenant, commands), (None, 3));

        let put = Put { value: vec![0; 100].into(), ..Put::default() };
        slow.note(&[batch(vec![Operation::Put(put).in_keyspace(KeyspaceId(4))])]);
        assert_eq!(describe_batches(&slow.batches).1, Some(KeyspaceId(4)));
    }

    #[test]
    fn a_turn_that_applies_nothing_is_not_timed() {
        let mut slow = SlowApply::new(Duration::ZERO);
        let empty = CommittedEntry { index: LogIndex(1), term: Term(1), payload: Payload::Empty };
        slow.note(&[empty]);
        assert_eq!(slow.begin(), None);
        slow.note(&[batch(vec![Operation::Compact(Compact { revision: 9 })])]);
        let begun = slow.begin();
        assert!(begun.is_some());
        slow.end(begun, &Catalog::default());
        assert_eq!(slow.begin(), None, "what has been applied is forgotten");
    }
}
