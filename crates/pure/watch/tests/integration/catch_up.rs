//! Watchers that read the history: which of them a compaction cancels, and where their clients can resume.

use state::Revision;
use watch::{WatchCreate, WatchRequest};

use crate::world::client::Client;
use crate::world::{Change, Sizes, World};

/// One stream with a client that checks every response.
struct Watching {
    world: World,
    client: Client,
}

impl Watching {
    fn new(cached_from: Option<Revision>) -> Watching {
        let mut world = World::new();
        world.store.cached_from = cached_from;
        world.open(Sizes { catch_up_revisions: 3, ..Sizes::default() });
        Watching { world, client: Client::default() }
    }

    fn watch(&mut self, create: WatchCreate) {
        self.client.creating.push_back(create.clone());
        self.world.request(0, WatchRequest::Create(create));
    }

    /// Puts each key so many times, in turns.
    fn put(&mut self, keys: &[&str], count: usize) {
        for key in keys.repeat(count) {
            self.world.write(&[Change::Put(key.to_owned(), "value".to_owned())]);
            self.world.publish();
        }
    }

    fn compact(&mut self) {
        self.world.store.compact(self.world.store.revision);
        self.world.store.sweep();
    }

    /// Reads everything. Returns the canceled watchers; the others must have all their events.
    fn canceled(&mut self) -> Vec<i64> {
        let mut canceled = Vec::new();
        for (_, response) in self.world.settle(&[true]) {
            self.client.check(&response, &self.world.store).expect("the response is right");
            canceled.extend(response.canceled.then_some(response.watch_id));
        }
        self.client.check_complete(&self.world.store).expect("nothing is lost");
        canceled.sort_unstable();
        canceled
    }
}

fn watcher(key: &'static str) -> WatchCreate {
    WatchCreate { key: key.into(), prev_kv: true, ..WatchCreate::default() }
}

#[test]
fn a_compaction_cancels_only_the_watchers_of_a_lagging_stream_that_have_lost_a_change() {
    for cached_from in [None, Some(Revision::MAX)] {
        let mut watching = Watching::new(cached_from);
        for key in ["busy", "deleted", "never", "at", "later"] {
            watching.watch(watcher(key));
        }
        watching.watch(WatchCreate { no_put: true, ..watcher("busy") });
        watching.put(&["deleted", "later"], 1);
        assert!(watching.canceled().is_empty());
        watching.put(&["busy"], 10);
        watching.world.write(&[Change::Delete("deleted".to_owned())]);
        watching.put(&["at"], 1);
        watching.compact();
        watching.put(&["later", "busy"], 50);
        assert_eq!(watching.canceled(), [0, 1]);
    }
}

#[test]
fn a_quiet_watcher_survives_a_compaction_while_its_stream_asks_to_rejoin() {
    let mut watching = Watching::new(None);
    watching.watch(watcher("a"));
    assert!(watching.canceled().is_empty());
    watching.put(&["a"], 10);
    while watching.world.deliver(0) || watching.world.step(0) {}
    watching.put(&["b"], 3);
    watching.compact();
    watching.put(&["a"], 1);
    assert!(watching.canceled().is_empty());
}

#[test]
fn a_new_watcher_beside_a_replay_is_canceled_only_if_it_has_lost_a_change() {
    let mut watching = Watching::new(None);
    for number in 0..300 {
        watching.put(&[&format!("wide/{number}")], 1);
    }
    watching.put(&["busy"], 20);

    let start_revision = watching.world.store.revision.0 - 5;
    watching.watch(WatchCreate { start_revision: 1, ..watcher("busy") });
    watching.watch(watcher("quiet"));
    watching.watch(WatchCreate { start_revision, ..watcher("resumed") });
    watching.watch(WatchCreate { range_end: "wide0".into(), ..watcher("wide/") });
    watching.watch(watcher("written"));
    watching.watch(WatchCreate { range_end: "x".into(), ..watcher("w") });

    watching.put(&["busy", "written"], 1);
    for _ in 0..6 {
        watching.world.handle_hub_input(0);
    }
    watching.put(&["busy"], 2);
    watching.compact();
    watching.put(&["quiet", "resumed", "wide/0"], 1);

    assert_eq!(watching.canceled(), [0, 4, 5]);
}

#[test]
fn a_start_below_the_compaction_is_canceled_although_the_key_is_known_to_be_quiet() {
    let mut watching = Watching::new(None);
    watching.watch(watcher("a"));
    assert!(watching.canceled().is_empty());
    watching.put(&["b"], 5);
    watching.compact();
    watching.watch(WatchCreate { start_revision: 3, ..watcher("a") });
    assert_eq!(watching.canceled(), [1]);
}

#[test]
fn a_header_has_the_last_revision_of_its_response_until_the_watcher_has_caught_up() {
    let mut watching = Watching::new(None);
    watching.put(&["a", "b"], 10);
    watching.watch(WatchCreate { start_revision: 1, ..watcher("a") });
    let responses = watching.world.settle(&[true]);
    let [_created, pieces @ .., (_, last)] = &responses[..] else { panic!("{responses:?}") };
    assert!(!pieces.is_empty());
    for (_, piece) in pieces {
        let kv = piece.events.last().and_then(|event| event.kv.as_ref()).expect("an event");
        assert_eq!(piece.revision(), kv.mod_revision);
    }
    assert_eq!(last.revision(), 21);
}
