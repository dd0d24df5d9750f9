//! Remembers when revisions were written, so that clients can read the data as it was five minutes ago.
//!
//! ```text
//! 12:00:01  revision 17        a second without changes adds nothing
//! 12:00:04  revision 23        12:00:03 ─▶ 17
//! ```
//!
//! It is in memory only: after a restart, a member knows no earlier time. Neither does it know when the revisions were written that
//! it has missed without a leader.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use state::{KeyspaceId, Revision};

use crate::handle::MemberHandle;

/// How often a member notes its revision: the precision of `metastorectl get --at`.
const REVISION_TIMES_INTERVAL: Duration = Duration::from_secs(1);

/// How often a member that is not current looks again.
const LEADER_POLL: Duration = Duration::from_millis(100);

/// Revisions that were written at some time within a longer span have no known time.
const UNCERTAINTY_MAX: Duration = Duration::from_secs(5);

/// Noted revisions, of 32 bytes each: more than a day with changes in every second.
const REVISION_TIMES_MAX: usize = 100_000;

/// The same for each tenant: more than an hour.
const REVISION_TIMES_OF_TENANT_MAX: usize = 4000;

#[derive(Debug, Default)]
pub struct RevisionTimes {
    keyspaces: Mutex<BTreeMap<KeyspaceId, VecDeque<Sample>>>,
    /// When the member has last looked at its revisions while it was current.
    current_at: Mutex<Option<Instant>>,
}

/// The newest revision at a time.
#[derive(Clone, Copy, Debug)]
struct Sample {
    time: Instant,
    revision: Revision,
    /// This long before, the member was current and had the revision of the previous sample.
    uncertainty_ms: u32,
}

impl Sample {
    /// A time before all revisions since the previous sample.
    fn earliest(&self) -> Instant {
        self.time
            .checked_sub(Duration::from_millis(self.uncertainty_ms.into()))
            .unwrap_or(self.time)
    }

    fn is_precise(&self) -> bool {
        u128::from(self.uncertainty_ms) <= UNCERTAINTY_MAX.as_millis()
    }
}

impl RevisionTimes {
    /// `since` is the last time before at which the member was current.
    fn note(&self, keyspace: KeyspaceId, since: Instant, time: Instant, revision: Revision) {
        let mut keyspaces = self.keyspaces.lock();
        let samples = keyspaces.entry(keyspace).or_default();
        if samples.back().is_some_and(|last| last.revision == revision) {
            return;
        }
        if samples.len()
            >= if keyspace.is_default() { REVISION_TIMES_MAX } else { REVISION_TIMES_OF_TENANT_MAX }
        {
            samples.pop_front();
        }
        let uncertainty_ms = u32::try_from((time - since).as_millis()).unwrap_or(u32::MAX);
        samples.push_back(Sample { time, revision, uncertainty_ms });
    }

    /// The newest revision at this time; `None` if it is not known any more.
    pub fn at(&self, keyspace: KeyspaceId, time: Instant) -> Option<Revision> {
        let keyspaces = self.keyspaces.lock();
        let samples = keyspaces.get(&keyspace)?;
        let later = samples.partition_point(|sample| sample.time <= time);
        let is_missed =
            samples.get(later).is_some_and(|next| !next.is_precise() && time > next.earliest());
        (!is_missed).then_some(samples.get(later.checked_sub(1)?)?.revision)
    }

    /// A time shortly before a revision that this member has, so that [`RevisionTimes::at`] returns an earlier revision for it.
    pub fn of(&self, keyspace: KeyspaceId, revision: Revision) -> Option<Instant> {
        let keyspaces = self.keyspaces.lock();
        let samples = keyspaces.get(&keyspace)?;
        let index = samples.partition_point(|sample| sample.revision < revision);
        match samples.get(index) {
            _ if index == 0 => None,
            Some(sample) => sample.is_precise().then(|| sample.earliest()),
            None => self.current_at.lock().filter(|time| time.elapsed() <= UNCERTAINTY_MAX),
        }
    }

    /// The last revision up to `newest` for which [`RevisionTimes::of`] returns an earlier time.
    pub fn before(
        &self,
        keyspace: KeyspaceId,
        time: Instant,
        newest: Revision,
    ) -> Option<Revision> {
        let noted = self.at(keyspace, time)?;
        if self.of(keyspace, noted.next()).is_none_or(|next| next >= time) {
            return Some(noted);
        }
        let keyspaces = self.keyspaces.lock();
        let samples = keyspaces.get(&keyspace)?;
        let next = samples.get(samples.partition_point(|sample| sample.revision <= noted));
        Some(next.map_or(newest, |sample| sample.revision))
    }

    /// How far back the times are known.
    pub fn reach(&self, keyspace: KeyspaceId) -> Duration {
        self.keyspaces
            .lock()
            .get(&keyspace)
            .and_then(VecDeque::front)
            .map_or(Duration::ZERO, |first| first.time.elapsed())
    }
}

/// Looks at the revisions every second, unless nothing was applied.
pub fn run(times: Arc<RevisionTimes>, handle: MemberHandle) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let (mut last, mut is_current) = (None, false);
        loop {
            let since = *times.current_at.lock();
            // After a startup, a partition or a pause, the member first catches up with revisions that are not new.
            let has_paused = since.is_some_and(|since| since.elapsed() > UNCERTAINTY_MAX);
            is_current = handle.status().leader != 0
                && ((is_current && !has_paused) || handle.read_barrier().await.is_ok());
            if is_current {
                let (now, applied) = (Instant::now(), Some(handle.inspect(|it| it.applied)));
                if std::mem::replace(&mut last, applied) != applied {
                    let (since, tenants) = (since.unwrap_or(now), handle.reader().tenants());
                    times.note(KeyspaceId::DEFAULT, since, now, handle.reader().revision());
                    tenants.iter().for_each(|(id, it)| times.note(*id, since, now, it.revision()));
                    times
                        .keyspaces
                        .lock()
                        .retain(|id, _| id.is_default() || tenants.contains_key(id));
                }
                *times.current_at.lock() = Some(now);
            }
            tokio::time::sleep(if is_current { REVISION_TIMES_INTERVAL } else { LEADER_POLL })
                .await;
        }
    })
}

#[test]
fn the_last_revision_before_a_time_is_found() {
    let times = RevisionTimes::default();
    let begin = Instant::now();
    let second = |count| begin + Duration::from_secs(count);
    assert_eq!(times.at(KeyspaceId::DEFAULT, begin), None);
    for (time, revision) in [(1, 17), (2, 17), (4, 23)] {
        times.note(KeyspaceId::DEFAULT, second(time - 1), second(time), Revision(revision));
    }
    let found = [0, 1, 3, 4, 9]
        .map(|time| times.at(KeyspaceId::DEFAULT, second(time)).map(|revision| revision.0));
    assert_eq!(found, [None, Some(17), Some(17), Some(23), Some(23)]);
    for revision in 0..REVISION_TIMES_MAX {
        times.note(
            KeyspaceId::DEFAULT,
            second(9),
            second(10),
            Revision(100 + i64::try_from(revision).expect("few")),
        );
    }
    assert_eq!(times.at(KeyspaceId::DEFAULT, second(9)), None, "the oldest are forgotten");
}

#[test]
fn revisions_that_the_member_has_missed_have_no_time() {
    let (times, id, begin) = (RevisionTimes::default(), KeyspaceId::DEFAULT, Instant::now());
    let second = |count| begin + Duration::from_secs(count);
    for (since, time, revision) in [(1, 1, 10), (3, 4, 20), (10, 60, 30), (60, 61, 40)] {
        times.note(id, second(since), second(time), Revision(revision));
    }
    let at = [9, 30, 60].map(|time| times.at(id, second(time)).map(|revision| revision.0));
    assert_eq!(at, [Some(20), None, Some(30)]);
    let of = [10, 11, 20, 25].map(|revision| times.of(id, Revision(revision)));
    assert_eq!(
        of.map(|time| times.at(id, time?)),
        [None, Some(Revision(10)), Some(Revision(10)), None]
    );
}

#[test]
fn a_time_includes_the_revisions_that_are_shown_with_an_earlier_one() {
    let (times, id, begin) = (RevisionTimes::default(), KeyspaceId::DEFAULT, Instant::now());
    let second = |count| begin + Duration::from_secs(count);
    for (since, time, revision) in [(1, 1, 10), (3, 5, 20), (5, 7, 30)] {
        times.note(id, second(since), second(time), Revision(revision));
    }
    let found =
        [0, 3, 4, 5, 6].map(|time| times.before(id, second(time), Revision(30)).map(|it| it.0));
    assert_eq!(found, [None, Some(10), Some(20), Some(20), Some(30)]);
}
