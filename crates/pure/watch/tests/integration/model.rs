//! Random tests of watching: whatever is written, compacted, delayed, lost by overflow or not read, each
//! watcher gets the filtered history from its start, and progress notifications are true.

use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::world::client::{Client, Statistics};
use crate::world::{Change, Faults, PROGRESS_PERIOD_MS, Sizes, WatchResponse, World};
use bytes::Bytes;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use state::Revision;
use watch::{WatchCreate, WatchRequest};

const CONNECTIONS: usize = 2;

/// One thing that happens.
#[derive(Clone, Debug)]
enum Action {
    Write(Vec<(u8, Option<u8>)>),
    Publish,
    /// To the revision at so many percent between the last compaction and the newest one.
    Compact(u8),
    Sweep,
    /// The store gets a disk, and caches only the values from this revision on.
    CacheFrom(i64),
    HandleHubInput(usize),
    Deliver(usize),
    Step(usize),
    Read(usize),
    Create(usize, WatchCreate),
    /// The watcher with this number, modulo their count.
    Cancel(usize, usize),
    AskProgress(usize),
    Tick(usize),
    /// All messages arrive.
    Rest,
}

fn key_name(key: u8) -> String {
    char::from(b'a' + key).to_string()
}

fn any_create() -> impl Strategy<Value = WatchCreate> {
    let key = prop_oneof![1 => Just(String::new()), 9 => (0u8..4).prop_map(key_name)];
    let end = prop_oneof![
        5 => Just(String::new()),
        2 => Just("\0".to_owned()),
        4 => (0u8..5).prop_map(key_name),
    ];
    let start = prop_oneof![4 => Just(0), 5 => 1i64..12, 1 => 12i64..40, 1 => Just(-1)];
    // Not -1: its progress would look like that of the whole stream, as in etcd.
    let id = prop_oneof![8 => Just(0), 2 => prop_oneof![Just(-2i64), 1i64..4]];
    (key, end, start, id, any::<[bool; 3]>(), any::<u8>()).prop_map(
        |(key, end, start_revision, watch_id, [progress_notify, prev_kv, fragment], filters)| {
            WatchCreate {
                key: Bytes::from(key),
                range_end: Bytes::from(end),
                start_revision,
                progress_notify,
                no_put: filters % 5 == 1,
                no_delete: filters % 5 == 2,
                prev_kv,
                watch_id,
                fragment,
            }
        },
    )
}

fn any_happening() -> impl Strategy<Value = Action> {
    let connection = 0..CONNECTIONS;
    let change = (0u8..4, proptest::option::weighted(0.7, 0u8..60));
    prop_oneof![
        10 => proptest::collection::vec(change, 1..4).prop_map(Action::Write),
        6 => Just(Action::Publish),
        1 => (0u8..=100).prop_map(Action::Compact),
        1 => Just(Action::Sweep),
        8 => connection.clone().prop_map(Action::HandleHubInput),
        8 => connection.clone().prop_map(Action::Deliver),
        10 => connection.clone().prop_map(Action::Step),
        6 => connection.clone().prop_map(Action::Read),
        2 => (connection.clone(), any_create()).prop_map(|(connection, create)| Action::Create(connection, create)),
        1 => (connection.clone(), any::<usize>()).prop_map(|(connection, which)| Action::Cancel(connection, which)),
        4 => connection.clone().prop_map(Action::AskProgress),
        2 => connection.prop_map(Action::Tick),
        3 => Just(Action::Rest),
    ]
}

fn any_sizes() -> impl Strategy<Value = Sizes> {
    (1usize..5, 1usize..300, 1usize..5, 40usize..300, 1usize..6, 1usize..300).prop_map(
        |(queue, outbox_bytes, outbox_responses, fragment_bytes, revisions, bytes)| Sizes {
            queue,
            outbox_bytes,
            outbox_responses,
            fragment_bytes,
            catch_up_revisions: revisions,
            catch_up_bytes: bytes,
        },
    )
}

fn any_story() -> impl Strategy<Value = (Sizes, Vec<Action>)> {
    (any_sizes(), proptest::collection::vec(any_happening(), 1..300))
}

/// A test environment with a checking client at each stream.
struct Trial {
    world: World,
    clients: Vec<Client>,
    spoil: Spoil,
    now_ms: u64,
}

/// Damages responses between stream and client, which clients must notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Spoil {
    Nothing,
    /// Progress notifications have a revision that is too high by one.
    ProgressAhead,
    /// Every seventh response with events is lost.
    Lose,
    /// Every seventh response with events is repeated.
    Repeat,
    /// The first two events of every seventh response are swapped.
    Swap,
}

impl Trial {
    fn run(
        sizes: Sizes,
        story: &[Action],
        faults: Faults,
        spoil: Spoil,
    ) -> Result<Statistics, String> {
        let mut world = World::new();
        world.faults = faults;
        let mut clients = Vec::new();
        for _ in 0..CONNECTIONS {
            world.open(sizes);
            clients.push(Client::new(sizes.fragment_bytes));
        }
        let mut trial = Trial { world, clients, spoil, now_ms: 0 };
        for action in story {
            trial.happen(action)?;
        }
        trial.happen(&Action::Rest)?;
        trial.ask_everybody()?;
        let mut sum = Statistics::default();
        for client in &trial.clients {
            client.check_complete(&trial.world.store)?;
            sum.events += client.statistics.events;
            sum.previous += client.statistics.previous;
            sum.fragments += client.statistics.fragments;
            sum.progress += client.statistics.progress;
            sum.compacted += client.statistics.compacted;
        }
        Ok(sum)
    }

    /// When nothing is left to do, a request for progress is answered with the newest revision.
    fn ask_everybody(&mut self) -> Result<(), String> {
        for connection in 0..CONNECTIONS {
            if !self.clients[connection].may_expect_progress(&self.world.store) {
                continue;
            }
            self.clients[connection].progress_requests = 0;
            self.happen(&Action::AskProgress(connection))?;
            let answers = self.world.settle(&[true; CONNECTIONS]);
            let [(_, answer)] = &answers[..] else {
                return Err(format!("asked for progress at rest and got {answers:?}"));
            };
            if answer.revision() != self.world.store.revision.0 {
                return Err(format!("progress at rest is {}", answer.revision()));
            }
            self.client_gets(connection, answer.clone())?;
        }
        Ok(())
    }

    fn happen(&mut self, action: &Action) -> Result<(), String> {
        match action {
            Action::Write(changes) => {
                // A transaction may change a key once.
                let mut keys = std::collections::BTreeSet::new();
                let changes: Vec<Change> = changes
                    .iter()
                    .filter(|(key, _)| keys.insert(*key))
                    .map(|(key, value)| match value {
                        Some(size) => {
                            let value = "v".repeat(usize::from(*size));
                            Change::Put(key_name(*key), value)
                        }
                        None => Change::Delete(key_name(*key)),
                    })
                    .collect();
                self.world.write(&changes);
            }
            Action::Publish => self.world.publish(),
            Action::Compact(percent) => {
                let first = self.world.store.compacted.map_or(1, |compacted| compacted.0 + 1);
                let last = self.world.store.revision.0;
                if first <= last {
                    let to = first + (last - first) * i64::from(*percent) / 100;
                    self.world.store.compact(Revision(to));
                }
            }
            Action::CacheFrom(revision) => self.world.store.cached_from = Some(Revision(*revision)),
            Action::Sweep => self.world.store.sweep(),
            Action::HandleHubInput(connection) => self.world.handle_hub_input(*connection),
            Action::Deliver(connection) => drop(self.world.deliver(*connection)),
            Action::Step(connection) => drop(self.world.step(*connection)),
            Action::Read(connection) => {
                for response in self.world.take(*connection) {
                    self.client_gets(*connection, response)?;
                }
            }
            Action::Create(connection, create) => {
                self.clients[*connection].creating.push_back(create.clone());
                self.world.request(*connection, WatchRequest::Create(create.clone()));
            }
            Action::Cancel(connection, which) => {
                let client = &mut self.clients[*connection];
                let mut ids = client.watchers.keys().filter(|id| !client.canceling.contains(id));
                let count = ids.clone().count();
                if count > 0 {
                    let watch_id = *ids.nth(which % count).expect("below the count");
                    client.canceling.push(watch_id);
                    self.world.request(*connection, WatchRequest::Cancel { watch_id });
                }
            }
            Action::AskProgress(connection) => {
                self.clients[*connection].progress_requests += 1;
                self.world.request(*connection, WatchRequest::Progress);
            }
            Action::Tick(connection) => {
                self.now_ms += PROGRESS_PERIOD_MS;
                self.world.tick(*connection, self.now_ms);
            }
            Action::Rest => {
                for (connection, response) in self.world.settle(&[true; CONNECTIONS]) {
                    self.client_gets(connection, response)?;
                }
            }
        }
        Ok(())
    }

    fn client_gets(
        &mut self,
        connection: usize,
        mut response: WatchResponse,
    ) -> Result<(), String> {
        let client = &mut self.clients[connection];
        let control = response.created || response.canceled;
        let spoiled = !control && !response.events.is_empty() && client.statistics.events % 7 == 6;
        match self.spoil {
            Spoil::ProgressAhead if !control && response.events.is_empty() => {
                response.header.as_mut().expect("a header").revision += 1;
            }
            Spoil::Lose if spoiled => {
                client.statistics.events += 1;
                return Ok(());
            }
            Spoil::Repeat if spoiled => client.check(&response, &self.world.store)?,
            Spoil::Swap if spoiled && response.events.len() > 1 => response.events.swap(0, 1),
            _ => {}
        }
        client.check(&response, &self.world.store)
    }
}

fn config() -> ProptestConfig {
    let cases = 100 * state::testing::search_scale();
    ProptestConfig { cases, failure_persistence: None, ..ProptestConfig::default() }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn every_watcher_sees_the_filtered_history_once_and_in_order(
        (sizes, story) in any_story(),
    ) {
        if let Err(error) = Trial::run(sizes, &story, Faults::default(), Spoil::Nothing) {
            prop_assert!(false, "{}", error);
        }
    }

    #[test]
    fn no_step_reads_a_disk_and_anything_may_happen_during_a_read(
        (sizes, story) in any_story(),
        cached_from in 1i64..100,
    ) {
        let story = [vec![Action::CacheFrom(cached_from)], story].concat();
        if let Err(error) = Trial::run(sizes, &story, Faults::default(), Spoil::Nothing) {
            prop_assert!(false, "{}", error);
        }
    }
}

/// How many of `count` random runs end with an error.
fn complaints(count: usize, faults: Faults, spoil: Spoil) -> usize {
    let mut runner = TestRunner::deterministic();
    (0..count)
        .filter(|_| {
            let tree = any_story().new_tree(&mut runner).expect("a story");
            let (sizes, story) = tree.current();
            let run = AssertUnwindSafe(|| Trial::run(sizes, &story, faults, spoil));
            // A stream that finds its queue out of order panics: that is a complaint, too.
            !matches!(catch_unwind(run), Ok(Ok(_)))
        })
        .count()
}

#[test]
fn without_a_fault_all_checks_pass_and_every_event_occurs() {
    let mut runner = TestRunner::deterministic();
    let mut sum = Statistics::default();
    for _ in 0..200 {
        let (sizes, story) = any_story().new_tree(&mut runner).expect("a story").current();
        let seen = Trial::run(sizes, &story, Faults::default(), Spoil::Nothing)
            .expect("the world is in order");
        sum.events += seen.events;
        sum.previous += seen.previous;
        sum.fragments += seen.fragments;
        sum.progress += seen.progress;
        sum.compacted += seen.compacted;
    }
    assert!(sum.events > 2000, "{sum:?}");
    assert!(sum.previous > 100 && sum.fragments > 20, "{sum:?}");
    assert!(sum.progress > 50 && sum.compacted > 20, "{sum:?}");
}

#[test]
fn a_lost_delivery_is_noticed() {
    let faults = Faults { lose: Some(3), ..Faults::default() };
    let count = complaints(100, faults, Spoil::Nothing);
    assert!(count > 10, "{count} of 100");
}

#[test]
fn a_repeated_delivery_is_noticed() {
    let faults = Faults { repeat: Some(3), ..Faults::default() };
    let count = complaints(100, faults, Spoil::Nothing);
    assert!(count > 10, "{count} of 100");
}

#[test]
fn an_answer_that_overtakes_deliveries_is_noticed() {
    let faults = Faults { early_answers: true, ..Faults::default() };
    let count = complaints(100, faults, Spoil::Nothing);
    assert!(count > 5, "{count} of 100");
}

#[test]
fn damaged_responses_are_noticed() {
    for spoil in [Spoil::ProgressAhead, Spoil::Lose, Spoil::Repeat, Spoil::Swap] {
        let count = complaints(100, Faults::default(), spoil);
        assert!(count > 3, "{spoil:?}: {count} of 100");
    }
}

/// While a client reads nothing, its stream holds one outbox, one batch and a queue of four, and the other
/// stream continues.
#[test]
fn a_client_that_stops_reading_costs_constant_memory() {
    const OUTBOX_BYTES: usize = 4096;
    const VALUE_BYTES: usize = 1000;
    let sizes = Sizes { outbox_bytes: OUTBOX_BYTES, catch_up_bytes: 4096, ..Sizes::default() };
    let mut world = World::new();
    let mut clients = [Client::default(), Client::default()];
    for (connection, client) in clients.iter_mut().enumerate() {
        world.open(sizes);
        for _ in 0..20 {
            let create = WatchCreate {
                range_end: Bytes::from_static(b"\0"),
                prev_kv: true,
                ..WatchCreate::default()
            };
            client.creating.push_back(create.clone());
            world.request(connection, WatchRequest::Create(create));
        }
    }
    let mut held = Vec::new();
    for round in 0..500 {
        world.write(&[Change::Put(format!("key{}", round % 7), "v".repeat(VALUE_BYTES))]);
        world.publish();
        // Connection 0 works as long as its outbox lets it, but nobody takes anything out.
        for _ in 0..5 {
            world.handle_hub_input(0);
            world.deliver(0);
            world.step(0);
        }
        for (connection, response) in world.settle(&[false, true]) {
            clients[connection].check(&response, &world.store).expect("the other client is served");
        }
        if round >= 100 {
            held.push((world.batches_alive(), world.connections[0].outbox.memory_bytes()));
        }
    }
    assert_eq!(clients[1].statistics.events, 500 * 20);
    assert!(held.iter().all(|now| now == &held[0]), "what is held changes: {held:?}");
    let (batches, outbox_bytes) = held[0];
    assert!(batches <= 5, "{batches} batches");
    let response_bytes_max = 2 * VALUE_BYTES + 200;
    assert!(outbox_bytes <= OUTBOX_BYTES + response_bytes_max, "{outbox_bytes} bytes");

    for (connection, response) in world.settle(&[true, true]) {
        clients[connection]
            .check(&response, &world.store)
            .expect("it gets everything when it reads");
    }
    clients[0].check_complete(&world.store).expect("nothing is lost");
    assert_eq!(clients[0].statistics.events, 500 * 20);
}

fn watch_a() -> WatchRequest {
    let key = Bytes::from_static(b"a");
    WatchRequest::Create(WatchCreate { key, progress_notify: true, ..WatchCreate::default() })
}

fn put_a(world: &mut World) {
    world.write(&[Change::Put("a".to_owned(), "1".to_owned())]);
    world.publish();
}

#[test]
fn changes_while_a_stream_asks_to_rejoin_come_from_history() {
    let mut world = World::new();
    world.open(Sizes { queue: 1, ..Sizes::default() });
    world.request(0, watch_a());
    world.settle(&[true]);
    for _ in 0..3 {
        put_a(&mut world);
    }
    assert_eq!(world.overflows, 1);
    // What was queued, then the loss; then everything is read and the stream asks to rejoin.
    while world.deliver(0) || world.step(0) {}
    assert_eq!(world.take(0).len(), 2);
    // The hub has not heard the request yet and does not deliver this.
    put_a(&mut world);
    let got = world.settle(&[true]);
    assert_eq!(got.iter().map(|(_, response)| response.revision()).collect::<Vec<_>>(), [5]);
}

#[test]
fn a_watcher_that_gets_events_first_gets_no_progress_notification() {
    let mut world = World::new();
    world.open(Sizes::default());
    world.request(0, watch_a());
    world.settle(&[true]);
    world.tick(0, PROGRESS_PERIOD_MS);
    put_a(&mut world);
    let got = world.settle(&[true]);
    assert_eq!(got.len(), 1, "{got:?}");
    assert_eq!(got[0].1.events.len(), 1);
    world.tick(0, 2 * PROGRESS_PERIOD_MS);
    assert!(world.settle(&[true]).is_empty(), "it heard something since the last tick");
    world.tick(0, 3 * PROGRESS_PERIOD_MS);
    let got = world.settle(&[true]);
    assert_eq!((got.len(), got[0].1.events.len(), got[0].1.revision()), (1, 0, 2));
}

#[test]
fn a_resumed_watcher_of_few_keys_reads_only_its_own_changes() {
    let mut world = World::new();
    for number in 0..600 {
        let key = format!("{}/{}", number % 10, number % 400);
        let is_deleted = number >= 400 && number % 3 == 0;
        world.write(&[if is_deleted { Change::Delete(key) } else { Change::Put(key, "v".into()) }]);
    }
    for (key, range_end, events) in [("3/", "30", 60), ("3/13", "", 2), ("none", "", 0)] {
        // Low limits, so that the search takes several steps and several slices.
        let connection = world.open(Sizes { catch_up_revisions: 2, ..Sizes::default() });
        let (key, range_end) = (Bytes::from(key), Bytes::from(range_end));
        let create = WatchCreate { key, range_end, start_revision: 1, ..WatchCreate::default() };
        world.request(connection, WatchRequest::Create(create));
        let responses = world.settle(&vec![true; connection + 1]);
        let received = responses.iter().flat_map(|(_, response)| &response.events);
        let revisions: Vec<i64> =
            received.flat_map(|it| &it.kv).map(|it| it.mod_revision).collect();
        assert!(revisions.is_sorted() && revisions.len() == events, "{revisions:?}");
        assert_eq!(world.store.reads.take(), events);
    }
}
