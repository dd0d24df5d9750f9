//! Backups of a cluster with tenants.

use std::num::NonZeroU64;

use state::apply::{CommittedEntry, Payload};
use state::catalog::Catalog;
use state::command::keyspace::{BeginRestore, Configure, DeleteInSteps, KeyspaceOperation};
use state::command::{Command, LeaseGrant, Operation, Put, begin_batch, push_command};
use state::state::read_format_level;
use state::{ClusterTime, FormatLevel, KeyspaceId, LogIndex, RequestId, Term};
use storage::archive::tables_digest;

use super::*;

const SHOP: KeyspaceId = KeyspaceId(1);
const EMPTY: KeyspaceId = KeyspaceId(2);
const DELETING: KeyspaceId = KeyspaceId(3);

/// Each entry is a second later than the one before.
fn apply(state: &mut State, keyspace: KeyspaceId, operation: Operation) {
    let index = LogIndex(state.applied().0 + 1);
    let mut batch = begin_batch(ClusterTime(index.0 * 1000));
    let command = Command::of_member(RequestId(index.0), operation.in_keyspace(keyspace));
    push_command(&mut batch, &command.encode_to_vec());
    let payload = Payload::Batch(batch.freeze());
    let replies = state.apply_entry(CommittedEntry { index, term: Term(1), payload });
    for reply in replies.expect("memory") {
        reply.result.expect("not refused");
    }
    state.publish();
}

/// Three tenants, of which the last is in the middle of a deletion, and an unfinished restore.
fn cluster() -> Arc<dyn EngineView> {
    let mut engine = MemoryEngine::new();
    let level = Bytes::copy_from_slice(&FormatLevel::KEYSPACES.0.to_be_bytes());
    let writes = vec![Write::Put(Table::Meta, meta::FORMAT_LEVEL.into(), level)];
    engine.commit(EngineBatch { writes }).expect("memory");
    let state = &mut State::open(Box::new(engine), Quota(None)).expect("sound");
    let configure = |name: &str| Configure { name: name.to_owned(), ..Configure::default() };
    for name in ["shop", "empty", "deleting"] {
        apply(state, KeyspaceId::DEFAULT, KeyspaceOperation::Create(configure(name)).into());
    }
    let begin = BeginRestore { configure: configure("unfinished"), replaces: false };
    apply(state, KeyspaceId::DEFAULT, KeyspaceOperation::BeginRestore(begin).into());
    apply(state, SHOP, Operation::LeaseGrant(LeaseGrant { id: 7, ttl_s: 60, ttl_min_s: 0 }));
    for keyspace in [KeyspaceId::DEFAULT, SHOP, DELETING] {
        for key in ["a", "b", "c"] {
            // Each keyspace spans several chunks.
            let value = keyspace.0.to_string().repeat(400_000).into();
            apply(
                state,
                keyspace,
                Operation::Put(Put { key: key.into(), value, ..Put::default() }),
            );
        }
    }
    let delete =
        DeleteInSteps { key: "a".into(), range_end: "z".into(), keys_per_step: 1, prev_kv: false };
    apply(state, DELETING, Operation::DeleteInSteps(delete));
    apply(state, DELETING, Operation::DeleteStep(state.applied().0));
    state.reader().engine_view()
}

fn restored(bump: RevisionBump) -> State {
    let folder = tempfile::tempdir().expect("a folder");
    let backup = Backup::open(&save(&folder, &checkpoint_of(cluster())), Digest::Required);
    let state = RestoredState::new(backup.expect("sound").view, &new_members(), bump);
    let mut checkpoint = Some(checkpoint_of(state.expect("sound").view()).into());
    let mut engine = MemoryEngine::new();
    state::checkpoint::restore(&mut || Ok::<_, EngineError>(checkpoint.take()), &mut engine)
        .expect("sound");
    State::open(Box::new(engine), Quota(None)).expect("sound")
}

#[test]
fn the_keyspaces_of_a_checkpoint_can_be_read_in_any_order() {
    let (folder, source) = (tempfile::tempdir().expect("a folder"), cluster());
    let content = checkpoint_of(Arc::clone(&source));
    let backup = Backup::open(&save(&folder, &content), Digest::Required).expect("sound");
    for id in [DELETING, SHOP, SHOP, EMPTY, DELETING] {
        assert!(dump(&*backup.view.keyspace(id)) == dump(&*source.keyspace(id)), "{id}");
    }
    assert!(checkpoint_of(backup.view) == content);
}

#[test]
fn a_restore_keeps_each_tenant_without_what_was_unfinished() {
    let view = restored(RevisionBump::default()).reader().engine_view();
    let catalog = Catalog::read(&*view).expect("sound");
    let names: Vec<_> = catalog.tenants().map(|tenant| tenant.name.as_str()).collect();
    assert_eq!(names, ["shop", "empty", "deleting"]);
    let last_id = view.get(Table::Keyspace, b"last").expect("memory");
    assert_eq!(last_id.as_deref(), Some(&[0, 0, 0, 4][..]));
    assert_eq!(read_format_level(&*view).expect("readable"), FormatLevel::KEYSPACES);
    assert_eq!(cluster().keyspace(DELETING).content_size().history.entries, 4);
    for id in [SHOP, DELETING] {
        let tenant = view.keyspace(id);
        assert_eq!((tenant.content_size().history.entries, tenant.newest().main.0), (3, 4));
        assert_eq!(tenant.get(Table::Meta, meta::DELETION).expect("memory"), None);
    }
    let leases = view.keyspace(SHOP).rows(Table::Lease, |_, row| LeaseRow::decode(row).ok());
    let deadline_ms = lease::deadline(ClusterTime(16_000), 60).0;
    assert_eq!(
        leases.expect("sound"),
        [LeaseRow { ttl_s: 60, deadline_ms, ..LeaseRow::default() }]
    );
}

#[test]
fn the_bump_applies_to_each_keyspace() {
    let state = restored(RevisionBump(NonZeroU64::new(100)));
    for (id, revision) in [(KeyspaceId::DEFAULT, 104), (SHOP, 104), (EMPTY, 101), (DELETING, 104)] {
        let (reader, revision) = (state.reader().keyspace(id).expect("kept"), Revision(revision));
        assert_eq!((reader.revision(), reader.compacted()), (revision, Some(revision)), "{id}");
    }
}

#[test]
fn only_a_restore_with_a_catalog_records_a_format_level() {
    for (view, has_level) in [(cluster(), true), (everything().view(), false)] {
        let folder = tempfile::tempdir().expect("a folder");
        let state = RestoredState::new(view, &new_members(), RevisionBump::default());
        restore_into(folder.path(), &state.expect("sound")).expect("written");
        let manifest = fs::read_to_string(folder.path().join("member/snap/db/MANIFEST"));
        assert_eq!(manifest.expect("written").contains("\"level\": 3"), has_level);
    }
}

#[test]
fn a_restored_catalog_keeps_the_level_of_its_random_ids() {
    let mut engine = storage::restore::LayeredEngine::new(cluster()).expect("memory");
    let level = Bytes::copy_from_slice(&FormatLevel::REPAIR.0.to_be_bytes());
    let writes = vec![Write::Put(Table::Meta, meta::FORMAT_LEVEL.into(), level)];
    engine.commit(EngineBatch { writes }).expect("memory");
    let state = RestoredState::new(engine.view(), &new_members(), RevisionBump::default());
    let level = read_format_level(&*state.expect("sound").view());
    assert_eq!(level.expect("readable"), FormatLevel::REPAIR);
}

#[test]
fn a_state_with_tenants_is_not_converted_to_a_file_of_etcd() {
    assert!(EtcdImage::new(cluster()).is_err());
    image_of(storage::single_keyspace::single_keyspace(cluster()).expect("memory"));
}

#[test]
fn the_digest_of_the_tables_covers_the_catalog() {
    let mut engine = everything();
    let before = tables_digest(&*engine.view()).expect("memory");
    let writes = vec![state::testing::samples::definition(SHOP)];
    engine.commit(EngineBatch { writes }).expect("memory");
    assert_ne!(tables_digest(&*engine.view()).expect("memory"), before);
}
