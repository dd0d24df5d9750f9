//! Which holds end, and what their owners see.

use std::ops::ControlFlow;
use std::sync::mpsc;
use std::thread::{self, ThreadId};
use std::time::Duration;

use state::engine::memory::MemoryEngine;
use state::engine::{Engine, EngineBatch, Write};
use state::schema::Table;

use super::*;

const MIB: u64 = 1 << 20;
const NEAR: Shortage = Shortage {
    resource: Resource::Disk,
    free_bytes: 8 * MIB,
    is_urgent: false,
    counts_views: true,
};
const URGENT: Shortage = Shortage { is_urgent: true, ..NEAR };
const FULL: Shortage = Shortage { free_bytes: 0, ..URGENT };

fn view_of(owner: Owner) -> Hold {
    Hold { owner, keyspace: KeyspaceId::DEFAULT, revision: None, view_bytes: 100 * MIB }
}

/// Checks once a second for a minute, while the `busy` owners progress. Returns whose holds have ended, in order.
fn minute(
    holds: &Holds,
    now: &mut Instant,
    shortage: Option<Shortage>,
    busy: &[Held<()>],
) -> Vec<Owner> {
    let mut owners = Vec::new();
    for _ in 0..60 {
        *now += Duration::from_secs(1);
        busy.iter().for_each(|held| drop(held.with(|()| ())));
        let ended = holds.relieve(*now, |_| Some(Revision(5)), |_| Vec::from_iter(shortage));
        owners.extend(ended.iter().map(|ended| ended.hold.owner));
    }
    owners
}

#[test]
fn stalled_holds_end_first_and_a_snapshot_that_progresses_last() {
    let (holds, now) = (Holds::default(), &mut Instant::now());
    let busy = [Owner::Client, Owner::Peer, Owner::Backup].map(|it| holds.keep(view_of(it), ()));
    let stalled = holds.keep(view_of(Owner::Peer), ());
    holds.count_removed(2 * MIB);
    assert_eq!(minute(&holds, now, None, &busy), []);
    assert_eq!(minute(&holds, now, Some(NEAR), &busy), [Owner::Peer]);
    assert!(stalled.is_ended());
    assert_eq!(minute(&holds, now, Some(URGENT), &busy), [], "they keep less than is free");
    holds.count_removed(20 * MIB);
    assert_eq!(minute(&holds, now, Some(NEAR), &busy), []);
    assert_eq!(minute(&holds, now, Some(URGENT), &busy), [Owner::Client, Owner::Backup]);
    assert_eq!(minute(&holds, now, Some(FULL), &busy), [Owner::Peer]);
}

#[test]
fn a_hold_stays_if_its_end_would_free_nothing() {
    let (holds, now) = (Holds::default(), &mut Instant::now());
    holds.count_removed(50 * MIB);
    let at = |revision| Hold { revision: Some(Revision(revision)), ..view_of(Owner::Client) };
    let [compacted, readable] = [4, 5].map(|revision| holds.keep(at(revision), ()));
    minute(&holds, now, Some(FULL), &[]);
    holds.count_removed(50 * MIB);
    minute(&holds, now, Some(Shortage { counts_views: false, ..FULL }), &[]);
    assert!(compacted.is_ended() && !readable.is_ended());
}

#[test]
fn an_owner_leaves_much_garbage_to_another_thread() {
    struct Data(mpsc::Sender<ThreadId>);
    impl Drop for Data {
        fn drop(&mut self) {
            self.0.send(thread::current().id()).expect("the test waits");
        }
    }
    for (removed_bytes, is_freed_here) in [(MIB, true), (50 * MIB, false)] {
        let (holds, (sender, freed)) = (Holds::default(), mpsc::channel());
        let held = holds.keep(view_of(Owner::Client), Data(sender));
        holds.count_removed(removed_bytes);
        minute(&holds, &mut Instant::now(), None, &[]);
        drop(held.clone());
        assert!(held.with(|_| ()).is_ok());
        drop(held);
        let freed_by = freed.recv_timeout(Duration::from_mins(1)).expect("it is freed");
        assert_eq!(freed_by == thread::current().id(), is_freed_here);
    }
}

#[test]
fn an_ended_view_is_freed_and_its_scan_never_looks_complete() {
    let (holds, mut engine) = (Holds::default(), MemoryEngine::new());
    let rows = ["a", "b"].map(|key| Write::Put(Table::User, key.into(), "row".into()));
    let writes = vec![Write::In(KeyspaceId(1), rows.into())];
    engine.commit(EngineBatch { writes }).expect("memory");
    let data = Arc::downgrade(&engine.view().keyspace(KeyspaceId(1)));
    let tenant = holds.keep_view(view_of(Owner::Client), engine.view()).keyspace(KeyspaceId(1));
    drop(engine);
    let mut visited = 0;
    let scan = tenant.scan(Table::User, b"", &mut |_, _| {
        visited += 1;
        drop(holds.end_all());
        ControlFlow::Continue(())
    });
    assert!(matches!(scan, Err(EngineError::HoldEnded)), "{scan:?}");
    assert_eq!((visited, data.strong_count()), (1, 0));
}
