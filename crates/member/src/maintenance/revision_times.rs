//! Remembers when revisions were written, so that clients can read the data as it was five minutes ago.
//!
//! ```text
//! 12:00:01  revision 17        a second without changes adds nothing
//! 12:00:04  revision 23        12:00:03 ─▶ 17
//! ```
//!
//! It is in memory only: after a restart, a member knows no earlier time. Nothing depends on it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use state::{KeyspaceId, Revision};

use crate::handle::MemberHandle;

/// How often a member notes its revision: the precision of `metastorectl get --at`.
const REVISION_TIMES_INTERVAL: Duration = Duration::from_secs(1);

/// Noted revisions, of 24 bytes each: more than a day with changes in every second.
const REVISION_TIMES_MAX: usize = 100_000;

/// The same for each tenant: more than an hour.
const REVISION_TIMES_OF_TENANT_MAX: usize = 4000;

#[derive(Debug, Default)]
pub struct RevisionTimes(Mutex<BTreeMap<KeyspaceId, VecDeque<Sample>>>);

/// The newest revision at a time.
#[derive(Clone, Copy, Debug)]
struct Sample {
    time: Instant,
    revision: Revision,
}

impl RevisionTimes {
    fn note(&self, keyspace: KeyspaceId, time: Instant, revision: Revision) {
        let mut keyspaces = self.0.lock();
        let samples = keyspaces.entry(keyspace).or_default();
        if samples.back().is_some_and(|last| last.revision == revision) {
            return;
        }
        if samples.len()
            >= if keyspace.is_default() { REVISION_TIMES_MAX } else { REVISION_TIMES_OF_TENANT_MAX }
        {
            samples.pop_front();
        }
        samples.push_back(Sample { time, revision });
    }

    /// The newest revision at this time; `None` if it is not known any more.
    pub fn at(&self, keyspace: KeyspaceId, time: Instant) -> Option<Revision> {
        let keyspaces = self.0.lock();
        let samples = keyspaces.get(&keyspace)?;
        let later = samples.partition_point(|sample| sample.time <= time);
        Some(samples.get(later.checked_sub(1)?)?.revision)
    }

    /// How far back the times are known.
    pub fn reach(&self, keyspace: KeyspaceId) -> Duration {
        self.0
            .lock()
            .get(&keyspace)
            .and_then(VecDeque::front)
            .map_or(Duration::ZERO, |first| first.time.elapsed())
    }
}

/// Looks at the revisions every second, unless nothing was applied.
pub async fn run(times: Arc<RevisionTimes>, handle: MemberHandle) {
    let mut last = None;
    loop {
        let applied = Some(handle.inspect(|published| published.applied));
        if std::mem::replace(&mut last, applied) != applied {
            let (now, tenants) = (Instant::now(), handle.reader().tenants());
            times.note(KeyspaceId::DEFAULT, now, handle.reader().revision());
            tenants.iter().for_each(|(id, reader)| times.note(*id, now, reader.revision()));
            times.0.lock().retain(|id, _| id.is_default() || tenants.contains_key(id));
        }
        tokio::time::sleep(REVISION_TIMES_INTERVAL).await;
    }
}

#[test]
fn the_last_revision_before_a_time_is_found() {
    let times = RevisionTimes::default();
    let begin = Instant::now();
    let second = |count| begin + Duration::from_secs(count);
    assert_eq!(times.at(KeyspaceId::DEFAULT, begin), None);
    for (time, revision) in [(1, 17), (2, 17), (4, 23)] {
        times.note(KeyspaceId::DEFAULT, second(time), Revision(revision));
    }
    let found = [0, 1, 3, 4, 9]
        .map(|time| times.at(KeyspaceId::DEFAULT, second(time)).map(|revision| revision.0));
    assert_eq!(found, [None, Some(17), Some(17), Some(23), Some(23)]);
    for revision in 0..REVISION_TIMES_MAX {
        times.note(
            KeyspaceId::DEFAULT,
            second(10),
            Revision(100 + i64::try_from(revision).expect("few")),
        );
    }
    assert_eq!(times.at(KeyspaceId::DEFAULT, second(9)), None, "the oldest are forgotten");
}
