//! Histories, restores and writes against a store that is a list of events.

mod undo;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard};

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::compare::TargetUnion;
use metastore_proto::etcdserverpb::request_op::Request;
use metastore_proto::mvccpb::event::EventType;
use metastore_proto::mvccpb::{Event, KeyValue};

use crate::changes::{Change, Search};
use crate::deletions::{LateDeletions, emptied_at};
use crate::history::{self, revision};
use crate::restore::{Counts, Restore};
use crate::store::{Listed, Refusal, Selection, Store};
use crate::writes::{Order, Outcome, Rejection, Write};

/// Lower than that of a real server, so that transactions are split.
const OPERATIONS_MAX: usize = 40;

#[derive(Default)]
struct Model(Mutex<Data>);

#[derive(Default)]
struct Data {
    events: Vec<Event>,
    compacted: i64,
    leases: BTreeSet<i64>,
    /// Transactions fail from this revision on.
    fails_at: Option<i64>,
    /// The next transactions that exceed a rate limit.
    rejections: u32,
    /// The calls of `range`, `list` and `watch` so far.
    reads: usize,
}

fn put(key: &str, value: &str, lease: i64) -> Event {
    let (key, value) = (key.to_owned().into(), value.to_owned().into());
    Event { kv: Some(KeyValue { key, value, lease, ..Default::default() }), ..Default::default() }
}

fn delete(key: &str) -> Event {
    Event { r#type: EventType::Delete.into(), ..put(key, "", 0) }
}

fn text(bytes: &[u8]) -> &str {
    str::from_utf8(bytes).expect("the tests use text")
}

fn contains(start: &[u8], end: &[u8], key: &[u8]) -> bool {
    if end.is_empty() { key == start } else { key >= start && (end == [0] || key < end) }
}

impl Data {
    fn revision(&self) -> i64 {
        self.events.last().map_or(1, revision)
    }

    fn commit(&mut self, events: impl IntoIterator<Item = Event>) -> i64 {
        let revision = self.revision() + 1;
        for mut event in events {
            event.kv.as_mut().expect("a key").mod_revision = revision;
            self.events.push(event);
        }
        revision
    }

    fn at(&self, last: i64) -> BTreeMap<Bytes, KeyValue> {
        let mut keys = BTreeMap::new();
        for event in self.events.iter().filter(|event| last == 0 || revision(event) <= last) {
            let kv = event.kv.clone().expect("a key");
            match event.r#type() {
                EventType::Put => keys.insert(kv.key.clone(), kv),
                EventType::Delete => keys.remove(&kv.key),
            };
        }
        keys
    }

    fn range(&self, request: &pb::RangeRequest) -> Result<Vec<KeyValue>, String> {
        if (1..self.compacted).contains(&request.revision) {
            return Err("required revision has been compacted".to_owned());
        }
        let all = self.at(request.revision).into_values();
        Ok(all.filter(|kv| contains(&request.key, &request.range_end, &kv.key)).collect())
    }

    fn header(&self) -> Option<pb::ResponseHeader> {
        Some(pb::ResponseHeader { revision: self.revision(), ..Default::default() })
    }
}

impl Model {
    fn data(&self) -> MutexGuard<'_, Data> {
        self.0.lock().expect("no test has panicked")
    }

    /// `key=value@lease` for each key.
    fn contents(&self) -> String {
        let line = |kv: KeyValue| format!("{}={}@{}", text(&kv.key), text(&kv.value), kv.lease);
        self.data().at(0).into_values().map(line).collect::<Vec<_>>().join(" ")
    }

    async fn plan(&self, keys: Selection, to: i64, allows_permanent: bool) -> (Counts, Vec<Write>) {
        let preview_revision = self.data().revision();
        let restore = Restore { keys, preview_revision, allows_permanent, includes_leased: true };
        self.plan_restore(restore, to).await
    }

    async fn plan_restore(&self, restore: Restore, to: i64) -> (Counts, Vec<Write>) {
        let earlier = self.list(&restore.keys, to, true);
        let mut plan = restore.plan(self, earlier);
        let (mut counts, mut writes) = (Counts::default(), Vec::new());
        while let Some(steps) = plan.next().await.expect("the revision is stored") {
            steps.iter().for_each(|step| counts.add(step));
            writes.extend(steps.iter().filter_map(|step| step.write()));
        }
        (counts, writes)
    }

    async fn write(&self, writes: &[Write]) -> (Outcome, Result<(), String>) {
        let mut outcome = Outcome::default();
        let result = outcome.write(self, writes, Order::Any, |_| ()).await;
        (outcome, result)
    }

    async fn changes(&self, prefix: &'static str, changes_max: usize) -> Vec<Change> {
        let keys = Selection::Prefix(prefix.into()).into();
        let search = Search { keys, changes_max, only_deletions: false, until: None };
        search.run(self).await.expect("the model does not fail").changes
    }
}

impl Store for Model {
    type Error = String;

    fn refusal(error: &String) -> Option<Refusal> {
        match error.as_str() {
            "required revision has been compacted" => Some(Refusal::Compacted),
            "too many requests per second" => Some(Refusal::TooManyRequests),
            "too many operations in txn request" => Some(Refusal::TooLarge),
            "requested lease not found" => Some(Refusal::LeaseNotFound),
            _ => None,
        }
    }

    async fn range(&self, request: pb::RangeRequest) -> Result<pb::RangeResponse, String> {
        self.data().reads += 1;
        let data = self.data();
        let kvs = data.range(&request)?;
        Ok(pb::RangeResponse {
            header: data.header(),
            count: i64::try_from(kvs.len()).expect("few"),
            kvs,
            ..Default::default()
        })
    }

    fn list(&self, keys: &Selection, revision: i64, _: bool) -> Listed<'_, String> {
        self.data().reads += 1;
        match self.data().range(&pb::RangeRequest { revision, ..keys.range() }) {
            Ok(kvs) => stream::iter(kvs).map(Ok).boxed(),
            Err(error) => stream::iter([Err(error)]).boxed(),
        }
    }

    fn watch(
        &self,
        request: pb::WatchCreateRequest,
    ) -> BoxStream<'_, Result<pb::WatchResponse, String>> {
        self.data().reads += 1;
        let data = self.data();
        let progress = pb::WatchResponse { header: data.header(), ..Default::default() };
        let mut responses = vec![pb::WatchResponse { created: true, ..progress.clone() }];
        if request.start_revision < data.compacted {
            responses
                .push(pb::WatchResponse { compact_revision: data.compacted, ..progress.clone() });
        }
        let mut events = data.events.clone();
        events.retain(|event| {
            let key = &event.kv.as_ref().expect("a key").key;
            revision(event) >= request.start_revision
                && (request.filters.is_empty() || event.r#type() == EventType::Delete)
                && contains(&request.key, &request.range_end, key)
        });
        responses.extend([pb::WatchResponse { events, ..progress.clone() }, progress]);
        stream::iter(responses).map(Ok).boxed()
    }

    async fn txn(&self, request: pb::TxnRequest) -> Result<bool, String> {
        let mut data = self.data();
        if data.fails_at.is_some_and(|revision| data.revision() >= revision) {
            return Err("no leader".to_owned());
        }
        if data.rejections > 0 {
            data.rejections -= 1;
            return Err("too many requests per second".to_owned());
        }
        if request.success.len() > OPERATIONS_MAX {
            return Err("too many operations in txn request".to_owned());
        }
        let keys = data.at(0);
        let holds = |compare: &pb::Compare| {
            let kv = keys.get(&compare.key);
            match compare.target_union.as_ref().expect("an operand") {
                TargetUnion::ModRevision(it) => *it == kv.map_or(0, |kv| kv.mod_revision),
                TargetUnion::Lease(it) => *it == kv.map_or(0, |kv| kv.lease),
                TargetUnion::Value(it) => kv.is_some_and(|kv| kv.value == *it),
                other => panic!("the model lacks {other:?}"),
            }
        };
        if !request.compare.iter().all(holds) {
            return Ok(false);
        }
        let event = |operation: pb::RequestOp| match operation.request {
            Some(Request::RequestPut(it)) if it.lease == 0 || data.leases.contains(&it.lease) => {
                Ok(put(text(&it.key), text(&it.value), it.lease))
            }
            Some(Request::RequestDeleteRange(it)) => Ok(delete(text(&it.key))),
            _ => Err("requested lease not found".to_owned()),
        };
        let events: Result<Vec<Event>, String> = request.success.into_iter().map(event).collect();
        data.commit(events?);
        Ok(true)
    }

    async fn has_lease(&self, id: i64) -> Result<bool, String> {
        Ok(self.data().leases.contains(&id))
    }
}

fn numbered(prefix: &str, count: usize) -> impl Iterator<Item = String> {
    (0..count).map(move |number| format!("{prefix}{number:04}"))
}

#[tokio::test]
async fn a_restore_overwrites_no_change_after_its_preview() {
    let model = Model::default();
    model.data().leases.insert(1);
    let good = model.data().commit([
        put("a/1", "1", 0),
        put("a/2", "2", 0),
        put("a/3", "3", 1),
        put("a/4", "4", 0),
    ]);
    model.data().commit([delete("a/1"), put("a/2", "bad", 0), delete("a/3"), delete("a/4")]);
    model.data().commit([put("a/5", "bad", 0), put("a/6", "bad", 0), put("b", "new", 0)]);
    let (counts, writes) = model.plan(Selection::Prefix("a/".into()), good, false).await;
    assert_eq!(counts, Counts { created: 3, changed: 1, deleted: 2, ..Counts::default() });

    model.data().commit([put("a/1", "late", 0), put("a/2", "late", 0), put("a/5", "late", 0)]);
    model.data().leases.clear();
    let (outcome, result) = model.write(&writes).await;
    let rejected: Vec<_> = outcome.rejected.iter().map(|(it, why)| (text(&it.key), *why)).collect();
    let (changed, ended) = (Rejection::Guard, Rejection::LeaseEnded);
    assert_eq!(rejected, [("a/1", changed), ("a/2", changed), ("a/3", ended), ("a/5", changed)]);
    assert_eq!((outcome.written, result), (2, Ok(())));
    assert_eq!(model.contents(), "a/1=late@0 a/2=late@0 a/4=4@0 a/5=late@0 b=new@0");
}

#[tokio::test]
async fn a_second_restore_does_only_what_an_interrupted_one_has_left() {
    let model = Model::default();
    let good = model.data().commit(numbered("a/", 1100).map(|key| put(&key, "v", 0)));
    let before = model.contents();
    let deleted = model.data().commit(numbered("a/", 1100).map(|key| delete(&key)));
    model.data().fails_at = Some(deleted + 6);
    let all = || Selection::Prefix(Bytes::new());
    let (outcome, result) = model.write(&model.plan(all(), good, false).await.1).await;
    assert_eq!((outcome.written, result), (150, Err("no leader".to_owned())));

    model.data().fails_at = None;
    let (outcome, result) = model.write(&model.plan(all(), good, false).await.1).await;
    assert_eq!((outcome.written, result), (950, Ok(())));
    assert_eq!(model.contents(), before);
    assert_eq!(model.plan(all(), good, false).await.0, Counts::default());
}

#[tokio::test]
async fn a_key_loses_its_lease_only_if_the_plan_says_so() {
    const LIVING: i64 = 1;
    const NEWER: i64 = 2;
    const ENDED: i64 = 3;
    let (key, prefix) = (|| Selection::Key("a".into()), || Selection::Prefix("a".into()));
    for (keys, then, now, allows_permanent, expected, made_permanent, skipped) in [
        (prefix(), LIVING, None, false, "a=old@1", 0, 0),
        (prefix(), LIVING, Some(0), false, "a=old@1", 0, 0),
        (prefix(), ENDED, None, false, "", 0, 1),
        (prefix(), ENDED, None, true, "a=old@0", 1, 0),
        (prefix(), ENDED, Some(NEWER), false, "a=new@2", 0, 1),
        (prefix(), ENDED, Some(NEWER), true, "a=old@2", 0, 0),
        (prefix(), 0, Some(NEWER), false, "a=old@0", 1, 0),
        (key(), LIVING, None, false, "a=old@1", 0, 0),
        (key(), LIVING, Some(0), false, "a=old@1", 0, 0),
        (key(), LIVING, Some(NEWER), false, "a=old@2", 0, 0),
        (key(), ENDED, None, false, "", 0, 1),
        (key(), ENDED, Some(NEWER), false, "a=old@2", 0, 0),
        (key(), 0, Some(NEWER), false, "a=old@2", 0, 0),
    ] {
        let (model, case) = (Model::default(), format!("{keys:?} {then} {now:?}"));
        model.data().leases.extend([LIVING, NEWER]);
        let good = model.data().commit([put("a", "old", then)]);
        model.data().commit([now.map_or(delete("a"), |lease| put("a", "new", lease))]);
        let (counts, writes) = model.plan(keys, good, allows_permanent).await;
        assert_eq!(model.write(&writes).await.1, Ok(()), "{case}");
        assert_eq!(model.contents(), expected, "{case}");
        assert_eq!((counts.made_permanent, counts.skipped), (made_permanent, skipped), "{case}");
    }
}

#[tokio::test]
async fn a_restore_leaves_locks_and_other_leased_keys_to_their_clients() {
    let model = Model::default();
    model.data().leases.extend([0xa, 0xb]);
    let then = [put("color", "blue", 0), put("leader", "a", 0xa), put("lock/a", "", 0xa)];
    let good = model.data().commit(then.into_iter().chain([put("service", "a", 0xa)]));
    model.data().commit(["color", "lock/a", "service"].map(delete));
    model.data().commit([put("leader", "b", 0xb), put("lock/b", "", 0xb)]);

    for (includes_leased, leased, expected) in [
        (false, 3, "color=blue@0 leader=b@11 lock/b=@11 service=a@10"),
        (true, 0, "color=blue@0 leader=a@10 lock/a=@10 service=a@10"),
    ] {
        let keys = Selection::Prefix(Bytes::new());
        let preview_revision = model.data().revision();
        let restore = Restore { keys, preview_revision, allows_permanent: false, includes_leased };
        let (counts, writes) = model.plan_restore(restore, good).await;

        assert_eq!(model.write(&writes).await.1, Ok(()));
        assert_eq!((counts.leased, model.contents().as_str()), (leased, expected));
    }
}

#[tokio::test]
async fn a_lock_whose_lease_has_ended_does_not_return_as_a_permanent_key() {
    let model = Model::default();
    let good = model.data().commit([put("lock/a", "", 0xa), put("service", "a", 0xa)]);
    let preview_revision = model.data().commit(["lock/a", "service"].map(delete));

    let keys = Selection::Prefix(Bytes::new());
    let restore =
        Restore { keys, preview_revision, allows_permanent: true, includes_leased: false };
    let (_, writes) = model.plan_restore(restore, good).await;

    assert_eq!(model.write(&writes).await.1, Ok(()));
    assert_eq!(model.contents(), "service=a@0");
}

#[tokio::test]
async fn the_same_writes_succeed_again_but_revive_no_key_that_was_deleted_since() {
    let model = Model::default();
    let keys = Selection::Prefix(Bytes::new());
    let good = model.data().commit(["a", "b", "c"].map(|key| put(key, "old", 0)));
    let preview = model.data().commit([delete("a"), delete("b"), put("c", "", 0), put("d", "", 0)]);
    let (_, mut writes) = model.plan(keys.clone(), good, false).await;

    for _ in 0..2 {
        let (outcome, _) = model.write(&writes).await;
        assert_eq!((outcome.written, outcome.rejected.len()), (4, 0));
        assert_eq!(model.data().revision(), preview + 1);
    }

    model.data().commit([delete("a")]);
    let late = LateDeletions::find(&model, &keys.into(), preview, |_| Ok(())).await;
    let mut outcome = Outcome::default();
    late.expect("it is stored").reject(&mut writes, &mut outcome);

    assert_eq!(outcome.rejected.iter().map(|(it, _)| text(&it.key)).collect::<Vec<_>>(), ["a"]);
    assert_eq!(model.write(&writes).await.0.written, 3);
    assert_eq!(model.contents(), "b=old@0 c=old@0");
}

#[tokio::test]
async fn a_prefix_is_emptied_by_the_deletion_of_its_last_key() {
    let model = Model::default();
    let keys = Selection::Prefix("a/".into());
    let seen = model.data().commit(["a/1", "a/2", "a/3", "b"].map(|key| put(key, "", 0)));
    model.data().commit([delete("a/1")]);
    assert_eq!(emptied_at(&model, &keys, seen).await, Ok(None));

    let emptied = model.data().commit([delete("a/2"), delete("a/3")]);
    model.data().commit([put("a/4", "", 0)]);
    model.data().commit([delete("a/4")]);
    assert_eq!(emptied_at(&model, &keys, seen).await, Ok(Some(emptied)));
}

#[tokio::test]
async fn a_history_begins_with_the_value_that_a_compaction_has_kept() {
    let model = Model::default();
    for event in
        [put("a", "1", 0), put("a", "2", 0), put("b", "", 0), delete("a"), put("a", "3", 0)]
    {
        model.data().commit([event]);
    }
    for (compacted, last, expected) in [
        (0, 6, &[2, 3, 5, 6][..]),
        (3, 6, &[3, 5, 6]),
        (4, 6, &[3, 5, 6]),
        (4, 5, &[3, 5]),
        (5, 6, &[5, 6]),
        (6, 6, &[6]),
    ] {
        model.data().compacted = compacted;
        let mut revisions = Vec::new();
        let visit = |event: Event| {
            revisions.push(revision(&event));
            Ok(())
        };
        let found = history::of_key(&model, &"a".into(), last, visit).await;
        assert_eq!(found, Ok((compacted > 0).then_some(compacted)));
        assert_eq!(revisions, expected, "compacted at {compacted}");
    }
}

#[tokio::test]
async fn a_mass_deletion_is_one_change_and_is_found_behind_many_others() {
    let model = Model::default();
    numbered("a/typed/", 3).for_each(|key| _ = model.data().commit([delete(&key)]));
    model.data().commit(numbered("a/range/", 500).map(|key| delete(&key)));
    numbered("a/script/", 1500).for_each(|key| _ = model.data().commit([delete(&key)]));
    numbered("b/", 700).for_each(|key| _ = model.data().commit([put(&key, "", 0)]));
    let summary = |changes: Vec<Change>| -> Vec<String> {
        let line = |it: Change| {
            let Change { first_revision, last_revision, puts, deletions, prefix } = it;
            format!("{first_revision}-{last_revision} +{puts} -{deletions} {}", text(&prefix))
        };
        changes.into_iter().map(line).collect()
    };
    let script = "6-1505 +0 -1500 a/script/";
    assert_eq!(summary(model.changes("a/", 1).await), [script]);
    let expected = ["4-4 +0 -1 a/typed/0002", "5-5 +0 -500 a/range/0", script];
    assert_eq!(summary(model.changes("a/", 3).await), expected);
    assert_eq!(model.changes("a/", 100).await.len(), 5);
    assert_eq!(summary(model.changes("", 1).await), ["2205-2205 +1 -0 b/0699"]);
    model.data().compacted = 5;
    assert_eq!(summary(model.changes("a/", 100).await), expected[1..]);
}

#[tokio::test]
async fn deletions_of_unrelated_keys_are_no_series() {
    let model = Model::default();
    (0..12).for_each(|number| _ = model.data().commit([delete(&format!("{number:x}/key"))]));
    for key in numbered("a/", 12) {
        model.data().commit([delete(&key)]);
        numbered("b/", 100).for_each(|key| _ = model.data().commit([put(&key, "", 0)]));
    }
    assert_eq!(model.changes("a/0", 100).await.len(), 12);
    assert_eq!(model.changes("", 2000).await.iter().filter(|it| it.deletions == 1).count(), 24);
}

#[tokio::test]
async fn a_request_over_the_rate_limit_is_sent_again() {
    let model = Model::default();
    let good = model.data().commit([put("a", "1", 0)]);
    model.data().commit([delete("a")]);
    model.data().rejections = 2;
    let writes = model.plan(Selection::Key("a".into()), good, false).await.1;
    assert_eq!(model.write(&writes).await.1, Ok(()));
    assert_eq!(model.contents(), "a=1@0");
}
