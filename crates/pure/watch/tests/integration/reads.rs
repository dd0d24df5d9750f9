//! Streams of a store with a disk, which panics if a step reads it.

use state::Revision;
use watch::{WatchCreate, WatchRequest};

use crate::world::{Change, Sizes, World};

/// A stream, and the keys `a` and `b` at the revisions 2 and 3.
fn world() -> World {
    let mut world = World::new();
    world.store.cached_from = Some(Revision::MAX);
    world.open(Sizes::default());
    put(&mut world, "a");
    put(&mut world, "b");
    world
}

fn put(world: &mut World, key: &str) {
    world.write(&[Change::Put(key.to_owned(), "value".to_owned())]);
    world.publish();
}

fn watch(world: &mut World, key: &'static str, start_revision: i64, prev_kv: bool) {
    let create = WatchCreate { key: key.into(), start_revision, prev_kv, ..WatchCreate::default() };
    world.request(0, WatchRequest::Create(create));
}

/// The revision of each event that is sent, and whether it has the previous value.
fn events(world: &mut World) -> Vec<(i64, bool)> {
    let events = world.settle(&[true]).into_iter().flat_map(|(_, response)| response.events);
    events
        .map(|it| {
            (it.kv.expect("a kv").mod_revision, it.prev_kv.is_some_and(|kv| kv.value == "value"))
        })
        .collect()
}

#[test]
fn one_read_loads_the_wanted_previous_values_of_all_queued_turns_and_cached_ones_need_none() {
    for (cached_from, reads_and_values) in [(Revision::MAX, (1, 3)), (Revision(1), (0, 0))] {
        let mut world = world();
        world.store.cached_from = Some(cached_from);
        watch(&mut world, "a", 0, true);
        watch(&mut world, "b", 0, false);
        assert!(events(&mut world).is_empty());
        for key in ["a", "b", "a", "a"] {
            put(&mut world, key);
        }
        assert_eq!(events(&mut world), [(4, true), (5, false), (6, true), (7, true)]);
        assert_eq!((world.connections[0].reads_count, world.store.reads.get()), reads_and_values);
    }
}

#[test]
fn a_watcher_that_replaces_another_during_a_read_gets_its_own_events() {
    let mut world = world();
    watch(&mut world, "a", 2, false);
    world.handle_hub_input(0);
    assert!(world.deliver(0) && world.step(0));
    world.request(0, WatchRequest::Cancel { watch_id: 0 });
    watch(&mut world, "b", 2, false);
    assert_eq!(events(&mut world), [(3, false)]);
}

#[test]
fn a_lagging_stream_rejoins_although_the_store_changes_during_each_read() {
    let mut world = world();
    // Two watchers share scans. A search that finds nothing would need no read.
    watch(&mut world, "a", 0, false);
    watch(&mut world, "a", 0, false);
    assert!(events(&mut world).is_empty());
    for _ in 0..5 {
        put(&mut world, "a");
    }
    assert_eq!(world.overflows, 1);
    for _ in 0..40 {
        put(&mut world, "b");
        world.deliver(0);
        world.step(0);
        world.handle_hub_input(0);
    }
    assert_eq!(world.connections[0].stream.behind_count(), 0);
}

#[test]
fn a_large_revision_takes_no_space_in_the_outbox_and_arrives_as_the_same_messages() {
    let responses = |catch_up_bytes, is_live: bool, fragment| {
        let mut world = World::new();
        world.store.cached_from = Some(Revision::MAX);
        world.open(Sizes { catch_up_bytes, fragment_bytes: 2500, ..Sizes::default() });
        let keys = || (0..20).map(|number| format!("k{number:02}"));
        world.write(&keys().map(|key| Change::Put(key, "v".repeat(500))).collect::<Vec<_>>());

        let all = WatchCreate { key: "k".into(), range_end: "l".into(), ..WatchCreate::default() };
        let create = WatchCreate { start_revision: 3, prev_kv: true, fragment, ..all };
        world.request(0, WatchRequest::Create(create));
        if is_live {
            world.settle(&[true]);
        }
        world.write(&keys().map(Change::Delete).collect::<Vec<_>>());
        world.handle_hub_input(0);
        world.deliver(0);
        while world.step(0) {}
        assert!(world.connections[0].outbox.memory_bytes() < catch_up_bytes);

        // The answer to this request must not overtake the events.
        world.request(0, WatchRequest::Cancel { watch_id: 0 });
        world.take(0)
    };

    for (is_live, fragment) in [(true, true), (true, false), (false, true), (false, false)] {
        let whole = responses(1 << 20, is_live, fragment);
        assert_eq!(whole.iter().map(|it| it.events.len()).sum::<usize>(), 20);
        assert_eq!(responses(1000, is_live, fragment), whole);
    }
}
