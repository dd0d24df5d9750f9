//! While a writer works at full speed, readers on other threads check invariants of every revision. The
//! data is made so that they only need to know the revision:
//!
//! - every transaction moves one of a fixed number of tokens to a free key, so that each revision has
//!   the same count of tokens;
//! - it also writes its own revision into the key `mark`.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use key_index::index::{
    Forgotten, IndexLoader, IndexReader, IndexView, KeyIndex, ScanEnd, ViewError,
};
use key_index::record::{PutFields, Record};
use key_index::{KeyRange, LeaseId, RangeEnd, Revision, Version};

const PLACES: usize = 3000;
const TOKENS: usize = 1000;
/// The turn after the first one begins here.
const FILLED: Revision = Revision(2);

/// The writer goes on until the readers have done so many rounds, however late they get a core.
/// Each round finds a missing mark with a chance of at least 1 in 16.
const ROUNDS_MIN: usize = 400;
const EXTRA_TURNS_MAX: usize = 60_000;
const EXTRA_TURN_PAUSE: Duration = Duration::from_millis(1);

#[derive(Clone, Copy, PartialEq)]
enum Fault {
    None,
    /// The two changes of a move have different revisions.
    TornMove,
    /// Some transactions do not write the mark.
    NoMark,
}

struct Writer {
    index: KeyIndex,
    random: fastrand::Rng,
    taken: Vec<usize>,
    free: Vec<usize>,
    revision: Revision,
    fault: Fault,
    dropped: BTreeSet<Version>,
}

impl Writer {
    fn new(fault: Fault, is_packed: bool) -> Writer {
        let mut index = KeyIndex::new(Revision::FIRST, None);
        if is_packed {
            index.load_packed(IndexLoader::default(), &mut |_, _| {});
        }
        let mut sub = 0;
        for i in 0..TOKENS {
            index.put(put(Version { main: FILLED, sub }, &request_id(i)));
            sub += 1;
        }
        index.put(put(Version { main: FILLED, sub }, b"mark"));
        index.publish(FILLED);
        Writer {
            index,
            random: fastrand::Rng::with_seed(7),
            taken: (0..TOKENS).collect(),
            free: (TOKENS..PLACES).collect(),
            revision: FILLED,
            fault,
            dropped: BTreeSet::new(),
        }
    }

    /// One transaction: a token moves, a few others are rewritten, and the mark.
    fn transaction(&mut self) {
        self.revision = self.revision.next();
        let mut sub = 0;
        let mut next = |main| {
            sub += 1;
            Version { main, sub: sub - 1 }
        };
        let (from, to) = (self.random.usize(..TOKENS), self.random.usize(..self.free.len()));
        std::mem::swap(&mut self.taken[from], &mut self.free[to]);
        self.index.delete(Record::tombstone(next(self.revision), &request_id(self.free[to])));
        if self.fault == Fault::TornMove {
            self.index.put(put(next(self.revision), b"mark"));
            self.revision = self.revision.next();
        }
        let key = request_id(self.taken[from]);
        self.index.put(put(next(self.revision), &key));
        if self.random.bool() {
            // Gone and back again within the transaction.
            self.index.delete(Record::tombstone(next(self.revision), &key));
            self.index.put(put(next(self.revision), &key));
        }
        for _ in 0..self.random.usize(..3) {
            let i = self.random.usize(..TOKENS);
            self.index.put(put(next(self.revision), &request_id(self.taken[i])));
        }
        if self.fault != Fault::NoMark || self.random.u8(..16) != 0 {
            self.index.put(put(next(self.revision), b"mark"));
        }
    }

    fn work(&mut self, turns: usize) {
        for _ in 0..turns {
            for _ in 0..self.random.usize(0..8) {
                self.transaction();
            }
            self.index.publish(self.revision);
            let published = self.index.reader().revision();
            if self.random.u8(..64) == 0 {
                let lowest = self.index.reader().compacted().unwrap_or(FILLED);
                let back = self.random.i64(0..3000);
                self.index.compact(Revision((published.0 - back).max(lowest.0)));
            }
            for Forgotten { version, .. } in self.index.sweep(self.random.usize(..64)).dropped {
                assert!(self.dropped.insert(version), "{version:?} dropped twice");
            }
        }
    }
}

fn request_id(i: usize) -> Vec<u8> {
    format!("token/{i:05}").into_bytes()
}

fn tokens() -> KeyRange {
    KeyRange { start: b"token/"[..].into(), end: RangeEnd::Before(b"token0"[..].into()) }
}

fn put(version: Version, key: &[u8]) -> Record {
    let fields = PutFields {
        create_revision: version.main,
        mod_revision: version.main,
        version: 1,
        lease: LeaseId::NONE,
    };
    Record::put(version.sub, key, fields, b"value").without_value()
}

type Checked<T> = Result<T, String>;

fn check(holds: bool, what: impl FnOnce() -> String) -> Checked<()> {
    if holds { Ok(()) } else { Err(what()) }
}

/// Checks the invariants of one view.
fn check_view(view: &IndexView) -> Checked<Vec<Version>> {
    let revision = view.revision();
    let mark = view.get(b"mark").map(|record| record.revision());
    check(mark == Some(revision), || format!("mark {mark:?} at {revision}"))?;
    let count = view.count(&tokens());
    check(count == TOKENS as u64, || format!("{count} tokens at {revision}"))?;
    let (mut seen, mut last) = (Vec::new(), Vec::new());
    let mut wrong = None;
    let mut range = tokens();
    for _ in 0..PLACES {
        let end = view.scan(&range, &mut 100, &mut |record| {
            if record.key() <= &last[..] || record.revision() > revision || !record.is_put() {
                wrong = Some(format!("{record:?} after {last:?} at {revision}"));
            }
            last = record.key().to_vec();
            seen.push(record.version());
            ControlFlow::Continue(())
        });
        match end {
            ScanEnd::Budget(next) => range.start = next,
            ScanEnd::Done | ScanEnd::Stopped => break,
        }
    }
    check(wrong.is_none(), || wrong.unwrap_or_default())?;
    check(seen.len() == TOKENS, || format!("{} tokens seen at {revision}", seen.len()))?;
    Ok(seen)
}

/// Reads until the writer is done. Later reads of a view must return the same.
fn read(reader: &IndexReader, done: &AtomicBool, rounds: &AtomicUsize, seed: u64) -> Checked<()> {
    let mut random = fastrand::Rng::with_seed(seed);
    let mut held: Vec<(IndexView, Vec<Version>)> = Vec::new();
    let mut last = Revision(0);
    while !done.load(Ordering::Relaxed) {
        rounds.fetch_add(1, Ordering::Relaxed);
        let (now, mark) = reader.get_latest(b"mark");
        let mark = mark.map(|record| record.revision());
        check(mark == Some(now), || format!("latest mark {mark:?} at {now}"))?;
        check(now >= last, || format!("{now} after {last}"))?;
        last = now;
        let latest = reader.latest();
        check(latest.revision() >= last, || format!("view at {} after {last}", latest.revision()))?;
        check_view(&latest)?;
        let low = reader.compacted().unwrap_or(FILLED).0;
        let old = Revision(random.i64(low..=reader.revision().0.max(low)));
        match reader.at(old) {
            Ok(view) => {
                let seen = check_view(&view)?;
                held.push((view, seen));
            }
            Err(error) => {
                let excuse = reader.compacted() > Some(old);
                check(error == ViewError::Compacted && excuse, || format!("{error:?} at {old}"))?;
            }
        }
        if held.len() > 5 {
            let (view, before) = held.swap_remove(random.usize(..held.len()));
            let again = check_view(&view)?;
            check(again == before, || format!("view at {} has changed", view.revision()))?;
        }
    }
    Ok(())
}

/// Runs one writer and some readers. Returns the first error of a reader, if any.
#[expect(clippy::disallowed_methods, reason = "the writer leaves its core to the readers")]
fn run(fault: Fault, turns: usize, is_packed: bool) -> (Writer, Checked<usize>) {
    let mut writer = Writer::new(fault, is_packed);
    let done = AtomicBool::new(false);
    let rounds = AtomicUsize::new(0);
    let found = std::thread::scope(|scope| {
        let readers: Vec<_> = (0..3)
            .map(|seed| {
                let (reader, done) = (writer.index.reader(), &done);
                let rounds = &rounds;
                scope.spawn(move || read(&reader, done, rounds, seed))
            })
            .collect();
        writer.work(turns);

        for _ in 0..EXTRA_TURNS_MAX {
            let has_failed = readers.iter().any(|reader| reader.is_finished());
            if has_failed || rounds.load(Ordering::Relaxed) >= ROUNDS_MIN {
                break;
            }

            writer.work(1);
            std::thread::sleep(EXTRA_TURN_PAUSE);
        }

        done.store(true, Ordering::Relaxed);
        let joined = readers.into_iter().map(|reader| reader.join().expect("no reader panics"));
        joined.collect::<Checked<()>>().map(|()| rounds.load(Ordering::Relaxed))
    });
    (writer, found)
}

#[test]
fn readers_see_whole_turns_while_the_writer_works() {
    read_and_write(false);
}

#[test]
fn readers_see_whole_turns_while_keys_are_packed_and_unpacked() {
    read_and_write(true);
}

fn read_and_write(is_packed: bool) {
    let (mut writer, found) = run(Fault::None, 4000, is_packed);
    let rounds = found.expect("every reader finds what must hold");
    assert!(rounds >= ROUNDS_MIN, "readers came to {rounds} rounds only");

    // Without readers all garbage can go: what is left is one version for each key that lives.
    writer.index.compact(writer.revision);
    let mut done = false;
    for _ in 0..10_000 {
        let sweep = writer.index.sweep(100);
        done = sweep.done;
        for Forgotten { version, .. } in sweep.dropped {
            assert!(writer.dropped.insert(version), "{version:?} dropped twice");
        }
        if done {
            break;
        }
    }
    assert!(done, "the sweep does not end");
    writer.index.publish(writer.revision);
    let view = writer.index.reader().latest();
    let seen = check_view(&view).expect("a swept index shows the same");
    let kept = seen.iter().find(|&version| writer.dropped.contains(version));
    assert_eq!(kept, None, "dropped, yet readable");
}

#[test]
fn torn_and_forgotten_writes_are_noticed() {
    for fault in [Fault::TornMove, Fault::NoMark] {
        assert!(run(fault, 500, false).1.is_err());
    }
}
