//! Keyspaces other than `default`: isolation, quota, deletion in steps, restore and removal.

use bytes::Bytes;
use state::catalog::{Owner, Route};
use state::command::auth::{AddUser, Auth, AuthOperation, ChangePassword, UserRole};
use state::command::keyspace::{
    BeginRestore, Configure, DeleteInSteps, FinishRestore, KeyspaceOperation, Names, RestorePart,
    RestoredChange,
};
use state::command::{
    Alarm, Compact, DeleteRange, LeaseGrant, LeaseRevoke, Operation, Principal, Put, RaiseLevel,
    Range, User,
};
use state::engine::Engine;
use state::mvcc::hash::{HashKv, hash_kv};
use state::mvcc::range::range;
use state::mvcc::record::{PutFields, Record};
use state::outcome::{AlarmType, CommandResult, Outcome, Refusal};
use state::view::Reader;
use state::{KeyspaceId, LeaseId, Revision, Version};
use state_model::{CrashingEngine as _, CrashingMemory, Harness};

use crate::checkpoints_of_members::{checkpoint, restored};

const DEFAULT: KeyspaceId = KeyspaceId::DEFAULT;

struct Member {
    harness: Harness,
    engine: CrashingMemory,
}

impl Member {
    fn new() -> Member {
        let engine = CrashingMemory::new();
        let mut harness = Harness::new(Box::new(engine.clone()));
        harness.apply(Operation::RaiseLevel(RaiseLevel { level: 3 }));
        Member { harness, engine }
    }

    /// Replays nothing: the state comes from the engine alone.
    fn restart(&mut self) {
        self.engine.flush();
        assert_eq!(self.harness.restart(Box::new(self.engine.crash())), 0);
    }

    fn apply(&mut self, id: KeyspaceId, operation: Operation) -> CommandResult {
        self.harness.apply(operation.in_keyspace(id)).result
    }

    fn apply_each(&mut self, id: KeyspaceId, operations: impl IntoIterator<Item = Operation>) {
        for operation in operations {
            self.apply(id, operation).expect("it is allowed");
        }
    }

    fn manage(&mut self, operation: KeyspaceOperation) -> Result<KeyspaceId, Refusal> {
        match self.apply(DEFAULT, operation.into())? {
            Outcome::Keyspace(definition) => Ok(definition.keyspace_id()),
            other => panic!("{other:?}"),
        }
    }

    fn create(&mut self, configure: Configure) -> KeyspaceId {
        self.manage(KeyspaceOperation::Create(configure)).expect("the name is free")
    }

    fn reader(&self, id: KeyspaceId) -> Reader {
        self.harness.state.reader().keyspace(id).expect("it exists")
    }

    fn values(&self, id: KeyspaceId) -> String {
        values(&self.reader(id))
    }

    fn hash(&self, id: KeyspaceId) -> HashKv {
        hash_kv(&self.reader(id), 0).expect("the newest revision")
    }

    fn size(&self, id: KeyspaceId) -> u64 {
        self.reader(id).published().size.total_bytes
    }
}

/// The values of all keys, which have one letter each.
fn values(reader: &Reader) -> String {
    let all = Range { key: vec![0].into(), range_end: vec![0].into(), ..Range::default() };
    let kvs = range(reader, &all).expect("the newest revision").kvs;
    let value = |kv: &Bytes| {
        let value = <KeyValue as prost::Message>::decode(kv.clone()).expect("a key").value;
        String::from_utf8(value).expect("text")
    };
    kvs.iter().map(value).collect()
}

#[derive(prost::Message)]
struct KeyValue {
    #[prost(bytes = "vec", tag = "5")]
    value: Vec<u8>,
}

fn named(name: &str) -> Configure {
    Configure { name: name.to_owned(), ..Configure::default() }
}

fn put(key: &str, value: &str, lease: i64) -> Operation {
    let (key, value) = (key.to_owned().into(), value.to_owned().into());
    Operation::Put(Put { key, value, lease, ..Put::default() })
}

fn delete(key: &'static str) -> Operation {
    Operation::DeleteRange(DeleteRange { key: key.into(), ..DeleteRange::default() })
}

fn grant(id: i64) -> LeaseGrant {
    LeaseGrant { id, ttl_s: 60, ttl_min_s: 1 }
}

fn auth(operation: AuthOperation) -> Operation {
    Operation::Auth(Auth { operation: Some(operation) })
}

fn add_root() -> Operation {
    auth(AuthOperation::AddUser(AddUser { name: "root".to_owned(), ..AddUser::default() }))
}

/// Superseded versions and tombstones before, at and after a compaction.
fn history() -> Vec<Operation> {
    let mut operations = vec![Operation::LeaseGrant(grant(7)), add_root(), put("c", "1", 7)];
    operations.extend([put("a", "2", 0), put("a", "33", 0), put("b", "4", 0), delete("a")]);
    operations.extend([put("a", "5", 0), delete("b"), put("a", "6", 0), put("b", "7", 0)]);
    operations.push(Operation::Compact(Compact { revision: 8 }));
    operations
}

#[test]
fn keys_leases_and_users_of_the_same_name_do_not_cross() {
    let mut member = Member::new();
    let [one, two] = ["one", "two"].map(|name| member.create(named(name)));
    for (id, value) in [(DEFAULT, "0"), (one, "1"), (two, "2")] {
        member.apply_each(id, [Operation::LeaseGrant(grant(7)), put("k", value, 7), add_root()]);
    }
    let root = UserRole { user: "root".to_owned(), role: "root".to_owned() };
    let enable = [AuthOperation::GrantRole(root), AuthOperation::Enable(true)].map(auth);
    member.apply_each(one, [Operation::LeaseRevoke(LeaseRevoke { id: 7 })]);
    member.apply_each(one, enable);
    member.harness.principal = Principal::Client(None);
    for _ in 0..2 {
        assert_eq!([DEFAULT, one, two].map(|id| member.values(id)), ["0", "", "2"]);
        assert_eq!([DEFAULT, one, two].map(|id| member.reader(id).revision().0), [2, 3, 2]);
        assert_eq!(member.harness.state.lease_count(), 2);
        let refusals = [DEFAULT, one, two].map(|id| member.apply(id, delete("none")).err());
        assert_eq!(refusals, [None, Some(Refusal::UserEmpty), None]);
        member.restart();
    }
}

#[test]
fn hash_and_size_depend_only_on_the_commands() {
    let mut member = Member::new();
    let id = member.create(named("one"));
    let empty_bytes = member.size(id);
    member.apply_each(DEFAULT, history());
    member.apply_each(id, history());
    let (hash, size) = (member.hash(DEFAULT), member.size(id));
    assert!(size > empty_bytes);
    let steps: [fn(&mut Member); 4] =
        [|_| {}, Member::restart, |member| member.harness.sweep(), Member::restart];
    for step in steps {
        step(&mut member);
        assert_eq!((member.hash(id), member.size(id)), (hash, size));
        let copy = restored(checkpoint(&member.harness));
        let copy = copy.state.reader().keyspace(id).expect("the checkpoint has it");
        assert_eq!(hash_kv(&copy, 0).expect("the newest revision"), hash);
        assert_eq!((copy.published().size.total_bytes, values(&copy)), (size, "671".to_owned()));
    }
}

#[test]
fn a_full_tenant_refuses_the_write_and_raises_the_alarm_for_itself_alone() {
    let mut member = Member::new();
    let full = member.create(Configure { quota_bytes: Some(5_000), ..named("full") });
    let other = member.create(named("other"));
    let large = "x".repeat(1_000);
    member.apply_each(full, [put("a", "1", 0)]);
    assert_eq!(member.apply(full, put("b", &large, 0)).err(), Some(Refusal::NoSpace));
    member.restart();
    assert_eq!(member.apply(full, put("b", "2", 0)).err(), Some(Refusal::NoSpace));
    assert_eq!(member.values(full), "1");
    member.apply_each(full, [delete("a")]);
    for id in [DEFAULT, other] {
        member.apply_each(id, [put("b", &large, 0)]);
    }
    let has_alarm = |id| member.reader(id).published().tables.alarms.is_active(AlarmType::NO_SPACE);
    assert_eq!([DEFAULT, full, other].map(has_alarm), [false, true, false]);
}

#[test]
fn a_higher_quota_with_space_clears_the_alarm_from_format_level_4_on() {
    let mut member = Member::new();
    let quota = |bytes| Configure { quota_bytes: Some(bytes), ..named("full") };
    let id = member.create(quota(6_000));
    member.apply_each(id, [put("a", &"x".repeat(1_000), 0)]);
    let is_full_with = |member: &mut Member, bytes| {
        let too_large = put("b", &"x".repeat(10_000), 0);
        assert_eq!(member.apply(id, too_large).err(), Some(Refusal::NoSpace));
        member.manage(KeyspaceOperation::Update(quota(bytes))).expect("it exists");
        member.restart();
        member.reader(id).published().tables.is_out_of_space()
    };
    assert!(is_full_with(&mut member, 7_000), "it stays below level 4");
    member.apply_each(DEFAULT, [Operation::RaiseLevel(RaiseLevel { level: 4 })]);
    let are_full = [7_000, 6_000, 4_500, 4_600, 8_000, 0].map(|it| is_full_with(&mut member, it));
    assert_eq!(are_full, [true, true, true, true, false, false]);
}

#[test]
fn a_host_is_checked_with_the_users_of_default_when_its_command_is_applied() {
    let mut member = Member::new();
    let id = member.create(named("one"));
    let role = |user: &str| UserRole { user: user.to_owned(), role: "root".to_owned() };
    let ada = AddUser { name: "ada".to_owned(), ..AddUser::default() };
    for id in [DEFAULT, id] {
        member.apply_each(id, [add_root(), auth(AuthOperation::AddUser(ada.clone()))]);
        member.apply_each(id, ["root", "ada"].map(|it| auth(AuthOperation::GrantRole(role(it)))));
    }
    member.apply_each(id, [put("a", "1", 0), auth(AuthOperation::Enable(true))]);
    let auth_revision = member.reader(DEFAULT).published().tables.auth.revision;
    let as_host = |member: &mut Member, name: &str, id, operation| {
        member.harness.principal = Principal::Host(User { name: name.to_owned(), auth_revision });
        let refusal = member.apply(id, operation).err();
        member.harness.principal = Principal::Member;
        refusal
    };
    let disarm =
        || Operation::Alarm(Alarm { action: 2, member: 0, alarm: 1, is_member_full: false });
    let (no_user, denied) = (Some(Refusal::UserEmpty), Some(Refusal::PermissionDenied));

    member.apply_each(DEFAULT, [Operation::RaiseLevel(RaiseLevel { level: 4 })]);
    assert_eq!(as_host(&mut member, "ada", id, disarm()), no_user, "`default` is open to all");
    member.apply_each(DEFAULT, [auth(AuthOperation::Enable(true))]);
    assert_eq!(as_host(&mut member, "ada", id, disarm()), None);
    assert_eq!(as_host(&mut member, "ada", id, Operation::Compact(Compact { revision: 2 })), None);
    let disable = auth(AuthOperation::Enable(false));
    for change in [put("a", "2", 0), delete("a"), Operation::LeaseGrant(grant(7)), disable] {
        assert_eq!(as_host(&mut member, "ada", id, change), denied);
    }
    assert_eq!(as_host(&mut member, "bob", id, disarm()), no_user);

    let password = ChangePassword { user: "root".to_owned(), password_hash: "new".to_owned() };
    let changes = [AuthOperation::RevokeRole(role("ada")), AuthOperation::ChangePassword(password)];
    member.apply_each(DEFAULT, changes.map(auth));
    assert_eq!(["ada", "root"].map(|it| as_host(&mut member, it, id, disarm())), [no_user; 2]);
}

#[test]
fn a_long_password_hash_counts_against_the_quota() {
    let mut member = Member::new();
    let id = member.create(Configure { quota_bytes: Some(9_000), ..named("one") });
    member.apply_each(id, [add_root()]);
    let change = |bytes| {
        let (user, password_hash) = ("root".to_owned(), "x".repeat(bytes));
        auth(AuthOperation::ChangePassword(ChangePassword { user, password_hash }))
    };
    assert_eq!(member.apply(id, change(10_000)).err(), Some(Refusal::NoSpace));
    member.apply_each(id, [change(60)]);
}

#[test]
fn a_deletion_in_steps_is_one_revision_also_with_restarts() {
    for restarts in [false, true] {
        let mut member = Member::new();
        let [id, whole] = ["steps", "whole"].map(|name| member.create(named(name)));
        for id in [id, whole] {
            member.apply_each(id, history());
            member.apply_each(id, ["d", "e", "z"].map(|key| put(key, key, 0)));
        }
        let (key, range_end) = (Bytes::from("a"), Bytes::from("z"));
        let at_once =
            DeleteRange { key: key.clone(), range_end: range_end.clone(), prev_kv: false };
        member.apply_each(whole, [Operation::DeleteRange(at_once)]);
        let before = member.hash(id);
        let begin = Operation::DeleteInSteps(DeleteInSteps {
            key,
            range_end,
            keys_per_step: 2,
            prev_kv: false,
        });
        let mut replies = member.harness.apply_all(vec![begin.in_keyspace(id)]);
        let step = Operation::DeleteStep(member.harness.state.applied().0).in_keyspace(id);
        for _ in 0..3 {
            if restarts {
                member.restart();
            }
            member.harness.sweep();
            assert!(replies.is_empty());
            assert_eq!((member.values(id).as_str(), member.hash(id)), ("671dez", before));
            assert_eq!(member.apply(id, put("a", "8", 0)).err(), Some(Refusal::Deleting));
            member.apply_each(DEFAULT, [put("a", "8", 0)]);
            replies = member.harness.apply_all(vec![step.clone()]);
        }
        let Ok(Outcome::DeleteRange(outcome)) = &replies[0].result else { panic!("{replies:?}") };
        assert_eq!((outcome.deleted, outcome.revision.0), (5, before.store_revision + 1));
        assert!(member.harness.apply_all(vec![step]).is_empty(), "a late step has no effect");
        for id in [id, whole] {
            member.apply_each(id, [Operation::LeaseRevoke(LeaseRevoke { id: 7 })]);
        }
        assert_eq!(member.values(id), "z");
        assert_eq!((member.hash(id), member.size(id)), (member.hash(whole), member.size(whole)));
    }
}

#[test]
fn a_deletion_in_steps_returns_all_previous_values_or_no_reply() {
    for restarts in [false, true] {
        let mut member = Member::new();
        let [id, whole] = ["steps", "whole"].map(|name| member.create(named(name)));
        for id in [id, whole] {
            member.apply_each(id, ["a", "b", "c"].map(|key| put(key, key, 0)));
        }
        let (key, range_end, prev_kv) = (Bytes::from("a"), Bytes::from("z"), true);
        let at_once = DeleteRange { key: key.clone(), range_end: range_end.clone(), prev_kv };
        let Ok(Outcome::DeleteRange(expected)) =
            member.apply(whole, Operation::DeleteRange(at_once))
        else {
            panic!()
        };
        let begin = DeleteInSteps { key, range_end, keys_per_step: 2, prev_kv };
        member.harness.apply_all(vec![Operation::DeleteInSteps(begin).in_keyspace(id)]);
        let step = Operation::DeleteStep(member.harness.state.applied().0).in_keyspace(id);
        assert!(member.harness.apply_all(vec![step.clone()]).is_empty());
        if restarts {
            member.restart();
        }
        let replies = member.harness.apply_all(vec![step]);
        assert_eq!((member.values(id).as_str(), replies.is_empty()), ("", restarts));
        for reply in replies {
            let Ok(Outcome::DeleteRange(outcome)) = reply.result else { panic!("{reply:?}") };
            assert_eq!((outcome.prev_kvs.len(), &outcome.prev_kvs), (3, &expected.prev_kvs));
        }
    }
}

fn record(revision: i64, key: &str, value: &str) -> Record {
    let (create_revision, mod_revision) = (Revision(revision), Revision(revision));
    let fields = PutFields { create_revision, mod_revision, version: 1, lease: LeaseId(7) };
    Record::put(0, key.as_bytes(), fields, value.as_bytes())
}

fn part(id: KeyspaceId, number: u64, records: &[Record]) -> RestorePart {
    let change = |record: &Record| {
        let Version { main: Revision(main), sub } = record.version();
        let (is_deletion, record) = (!record.is_put(), record.clone().into_bytes());
        RestoredChange { main, sub, is_deletion, record }
    };
    let changes = records.iter().map(change).collect();
    RestorePart { keyspace: id.0, number, changes, ..RestorePart::default() }
}

#[test]
fn a_restore_takes_its_parts_once_and_in_order_and_then_replaces_the_keyspace() {
    use KeyspaceOperation::RestorePart as Part;
    let outcomes = [false, true].map(|restarts| {
        let mut member = Member::new();
        let old = member.create(Configure { quota_bytes: Some(9_000), ..named("one") });
        member.apply_each(old, [put("a", "old", 0)]);
        let begin = |replaces| {
            KeyspaceOperation::BeginRestore(BeginRestore { configure: named("one"), replaces })
        };
        assert_eq!(member.manage(begin(false)), Err(Refusal::KeyspaceExists));
        let id = member.manage(begin(true)).expect("it may replace");
        let finish = |parts| {
            KeyspaceOperation::FinishRestore(FinishRestore {
                keyspace: id.0,
                parts,
                ..FinishRestore::default()
            })
        };
        let rows = RestorePart { compacted: Some(4), leases: vec![grant(7)], ..part(id, 0, &[]) };
        let first = [record(2, "a", "1"), record(4, "a", "2")];
        let second = [record(5, "b", "3"), Record::tombstone(Version::first_of(Revision(6)), b"b")];
        for (operation, expected) in [
            (Part(part(id, 1, &first)), Err(Refusal::BadRestore)),
            (Part(rows.clone()), Ok(id)),
            (Part(part(id, 1, &first)), Ok(id)),
            (Part(part(id, 1, &first)), Ok(id)),
            (Part(part(id, 2, &first)), Err(Refusal::BadRestore)),
            (Part(RestorePart { number: 2, ..rows }), Err(Refusal::BadRestore)),
            (finish(3), Err(Refusal::BadRestore)),
            (Part(part(id, 2, &second)), Ok(id)),
        ] {
            assert_eq!(member.manage(operation), expected);
            if restarts {
                member.restart();
            }
            member.harness.sweep();
        }
        assert_eq!(member.apply(id, put("a", "0", 0)).err(), Some(Refusal::KeyspaceNotFound));
        let update = Configure { leases_max: Some(3), ..named("one") };
        assert_eq!(member.manage(KeyspaceOperation::Update(update)), Ok(old));
        let old_reader = member.reader(old);
        assert_eq!([member.manage(finish(3)), member.manage(finish(3))], [Ok(id); 2]);
        member.harness.sweep();
        assert!(old_reader.published().is_deleted);
        assert_eq!((values(&old_reader).as_str(), member.values(id).as_str()), ("old", "2"));
        assert_eq!(member.engine.view().keyspaces(), [id]);
        let catalog = &member.harness.state.tables().catalog;
        assert_eq!(catalog.id_of("one"), Some(id));
        let settings = catalog.get(id).expect("it exists").settings.clone();
        assert_eq!((settings.quota_bytes, settings.leases_max), (9_000, 3));
        member.apply_each(id, [put("c", "4", 7)]);
        let outcome = (member.hash(id), member.size(id));
        member.restart();
        assert_eq!((member.hash(id), member.size(id)), outcome);
        outcome
    });
    assert_eq!(outcomes[0], outcomes[1]);
    assert_eq!((outcomes[0].0.compact_revision, outcomes[0].0.store_revision), (4, 7));
}

#[test]
fn a_restore_for_an_unused_keyspace_loses_no_write_of_its_own_entry() {
    let add_user = AuthOperation::AddUser(AddUser { name: "ada".to_owned(), ..AddUser::default() });
    let add_user = Operation::Auth(Auth { operation: Some(add_user) });
    for write in
        [None, Some(put("a", "1", 0)), Some(Operation::LeaseGrant(grant(7))), Some(add_user)]
    {
        let mut member = Member::new();
        let old = member.create(named("one"));
        let begin = BeginRestore { configure: named("one"), replaces: true };
        let new = member.manage(KeyspaceOperation::BeginRestore(begin)).expect("it may replace");
        member.manage(KeyspaceOperation::RestorePart(part(new, 0, &[]))).expect("the first part");
        let finish =
            FinishRestore { keyspace: new.0, parts: 1, follows: true, only_if_unused: true };
        let expected =
            if write.is_some() { (Some(Refusal::KeyspaceExists), old) } else { (None, new) };
        let mut entry = Vec::from_iter(write.map(|write| write.in_keyspace(old)));
        entry.push(KeyspaceOperation::FinishRestore(finish).into());
        let refusal = member.harness.apply_all(entry).pop().expect("a reply").result.err();
        let serving = member.harness.state.tables().catalog.id_of("one").expect("one of them");
        assert_eq!((refusal, serving), expected);
    }
}

#[test]
fn a_deleted_tenant_leaves_nothing_in_the_engine_and_its_id_is_not_reused() {
    let mut member = Member::new();
    for (id, restarts) in [(KeyspaceId(1), false), (KeyspaceId(2), true), (KeyspaceId(3), false)] {
        assert_eq!(member.create(named("one")), id);
        assert_eq!(member.values(id), "");
        member.apply_each(id, history());
        assert_eq!(member.manage(KeyspaceOperation::Delete("one".to_owned())), Ok(id));
        assert_eq!(member.apply(id, put("a", "1", 0)).err(), Some(Refusal::KeyspaceNotFound));
        member.harness.state.sweep().expect("a test engine does not fail");
        assert_eq!(member.engine.view().keyspaces(), [id], "one step is not enough");
        if restarts {
            member.restart();
        }
        member.harness.sweep();
        let view = member.engine.view();
        assert_eq!(view.keyspaces(), []);
        assert_eq!(member.engine.size().total_bytes, view.content_size().data_bytes());
        assert_eq!(member.harness.state.lease_count(), 0);
    }
}

#[test]
fn a_former_name_of_a_tenant_leads_nowhere_until_it_is_given_again() {
    let mut member = Member::new();
    let host = |name| {
        let server_names = Some(Names { names: vec!["a.example".to_owned()] });
        Configure { server_names, ..named(name) }
    };
    let owner = |member: &mut Member| {
        member.restart();
        member.harness.state.tables().catalog.owner(Route::ServerName("a.example"))
    };
    assert_eq!(owner(&mut member), Owner::Nobody);
    let id = member.create(host("one"));
    assert_eq!(owner(&mut member), Owner::Keyspace(id));
    assert_eq!(member.manage(KeyspaceOperation::Create(host("two"))), Err(Refusal::RouteTaken));
    assert_eq!(member.manage(KeyspaceOperation::Delete("one".to_owned())), Ok(id));
    assert_eq!(owner(&mut member), Owner::Former);
    assert_eq!(member.manage(KeyspaceOperation::Update(host("default"))), Ok(DEFAULT));
    assert_eq!(owner(&mut member), Owner::Keyspace(DEFAULT));
}

#[test]
fn a_tenant_cannot_change_the_cluster() {
    let mut member = Member::new();
    let [one, two] = ["one", "two"].map(|name| member.create(named(name)));
    for operation in [
        Operation::Publish(Default::default()),
        Operation::ClusterVersion(Default::default()),
        Operation::MemberUpdate(Default::default()),
        Operation::Downgrade(Default::default()),
        Operation::Placement(Default::default()),
        Operation::RaiseLevel(RaiseLevel { level: 3 }),
        KeyspaceOperation::Delete("two".to_owned()).into(),
        put("a", "1", 0).in_keyspace(two),
    ] {
        assert_eq!(member.apply(one, operation).err(), Some(Refusal::PermissionDenied));
    }
    let default = KeyspaceOperation::Delete("default".to_owned());
    assert_eq!(member.manage(default), Err(Refusal::KeyspaceNotFound));
}
