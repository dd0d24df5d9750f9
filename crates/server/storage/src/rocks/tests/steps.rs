//! A crash between the steps of a large entry.

use state::engine::steps::StepMark;

use super::*;

const TENANT: KeyspaceId = KeyspaceId(3);

fn format(engine: &RocksEngine) -> u32 {
    let row = engine.shared.db.get(FORMAT).expect("no fault").expect("a row");
    u32::from_be_bytes(row.try_into().expect("four bytes"))
}

fn step(id: KeyspaceId, subs: std::ops::Range<u32>) -> EngineBatch {
    EngineBatch::in_keyspace(id, subs.map(|sub| Write::Append(tombstone(9, sub, "key"))).collect())
}

/// The history of `default` and of the tenant: as it is scanned, and as it is counted.
fn histories(engine: &RocksEngine) -> [(u64, u64); 2] {
    [engine.view(), engine.view().keyspace(TENANT)].map(|view| {
        let mut count = 0;
        let scanned = view.scan_history(Version::default(), END, &mut |_| {
            count += 1;
            ControlFlow::Continue(())
        });
        scanned.expect("no fault");
        (count, view.content_size().history.entries)
    })
}

#[test]
fn steps_are_hidden_and_undone_until_their_entry_is_complete() {
    for keyspaces in [&[KeyspaceId::DEFAULT][..], &[KeyspaceId::DEFAULT, TENANT]] {
        let steps = || keyspaces.iter().flat_map(|id| [step(*id, 0..200), step(*id, 200..300)]);
        let has_tenant = keyspaces.len() > 1;

        for written in 1..=steps().count() {
            let folder = TestFolder::with_encryption(has_tenant);
            let mut engine = folder.open();
            commit_put(&mut engine, 1, "value");
            steps().take(written).for_each(|step| engine.commit_step(step).expect("no fault"));
            assert_eq!(engine.flusher().flush().expect("no fault"), LogIndex(1));
            assert_eq!(format(&engine), 4, "older releases must refuse it");
            drop(engine);

            let keys = has_tenant.then(data_keys);
            let read = RocksEngine::read(&folder.path(), &folder.options, OWNER, keys);
            let read = read.expect("no fault").expect("it has data");
            assert_eq!(histories(&read), [(1, 1), (0, 0)]);
            drop(read);

            let mut engine = folder.open();
            assert_eq!(histories(&engine), [(1, 1), (0, 0)]);
            assert!(format(&engine) < 4);

            steps().for_each(|step| engine.commit_step(step).expect("no fault"));
            engine.commit(EngineBatch { writes: vec![applied(2, 1)] }).expect("no fault");
            engine.flusher().compact().expect("no fault");
            drop(engine);

            let engine = folder.open();
            let of_tenant = if has_tenant { 300 } else { 0 };
            assert_eq!(histories(&engine), [(301, 301), (of_tenant, of_tenant)]);
            assert_eq!(format(&engine), if has_tenant { 3 } else { 2 });
        }
    }
}

#[test]
fn no_member_gets_files_with_steps() {
    let folder = TestFolder::new();
    let mut engine = folder.open();
    commit_put(&mut engine, 1, "value");
    engine.commit_step(step(KeyspaceId::DEFAULT, 0..10)).expect("no fault");

    let size = EngineSize { total_bytes: 2 << 20, in_use_bytes: 2 << 20 };
    let export = engine.flusher().export(size).expect("enough data");
    let exporting = std::thread::spawn(export);
    for sub in 10..100 {
        engine.commit_step(step(KeyspaceId::DEFAULT, sub..sub + 1)).expect("no fault");
        engine.flusher().flush().expect("no fault");
    }
    engine.commit(EngineBatch { writes: vec![applied(2, 1)] }).expect("no fault");

    let set = exporting.join().expect("no panic").expect("no fault");
    let entry = set.view.meta(meta::APPLIED, meta::decode_applied).expect("no fault");
    assert_eq!(entry.map(|it| it.index), Some(LogIndex(2)));
}

/// A change of these bytes needs a new format.
#[test]
fn the_mark_of_format_4_is_read() {
    let stored = b"\0\0\0\x03\0\0\0\0\0\0\x01\0\0\0\0\x02\0\0\0\0\0\0\0\x05\0\0\0\0\0\0\x02\0";
    let mark = StepMark::decode(stored).expect("a mark");
    let found: Vec<_> = mark
        .keyspaces()
        .map(|(id, it)| (id, it.newest.main.0, it.newest.sub, it.size.entries, it.size.bytes))
        .collect();

    assert_eq!(found, [(TENANT, 256, 2, 5, 512)]);
    assert_eq!(mark.encode(), stored);
    assert_eq!(StepMark::decode(&stored[..31]), None);
}
