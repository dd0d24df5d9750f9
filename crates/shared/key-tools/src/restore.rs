//! Plans the writes that give keys an earlier state.
//!
//! ```text
//! the earlier state ─┐
//!                    ├─▶ a Step for each key that differs ─▶ a Write, if the key is still as it was at the preview
//! the preview's ─────┘
//! ```
//!
//! Keys are compared by value and lease, not by revision. So the earlier state may come from a snapshot, and a second run finds
//! only what the first has left.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use metastore_proto::mvccpb::KeyValue;

use crate::backoff::admitted;
use crate::differences::{Pair, Pairs};
use crate::store::{Listed, Selection, Store};
use crate::writes::{Action, Guard, Write};

/// One part of a plan has at most so many keys, and values of about so many bytes.
const PART_KEYS_MAX: usize = 1000;
const PART_BYTES_MAX: usize = 4 << 20;

/// The leases that are looked up at the same time.
const LEASE_QUERIES_MAX: usize = 32;

#[derive(Clone, Debug)]
pub struct Restore {
    pub keys: Selection,
    /// The revision of the preview. No change after it is overwritten.
    pub preview_revision: i64,
    /// Whether a key whose lease has ended returns as a permanent one.
    pub allows_permanent: bool,
    /// Whether the keys that would be [`Kind::Leased`] are written too.
    pub includes_leased: bool,
}

/// What happens to one key.
#[derive(Clone, Debug)]
pub struct Step {
    pub key: Bytes,
    pub kind: Kind,
    /// The key at the preview.
    pub current: Option<KeyValue>,
    /// The earlier value, and the lease that it gets.
    pub value: Bytes,
    pub lease: i64,
    /// The key has a lease now or had one then, and gets none.
    pub loses_lease: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Create,
    Change,
    Delete,
    /// The key is left as it is, because its earlier lease has ended.
    Skip,
    /// An undo leaves the key as it is, because it was changed again.
    Keep,
    /// The key is left as it is, because the write would take it from its lease, or bring back a
    /// lock. The client with that lease would not notice.
    Leased,
}

/// The steps of a plan, by kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub created: usize,
    pub changed: usize,
    pub deleted: usize,
    pub skipped: usize,
    pub kept: usize,
    pub leased: usize,
    /// Of the created and changed keys, those that become permanent.
    pub made_permanent: usize,
    /// Of the deleted keys, those that have a lease: a running client owns them.
    pub deleted_with_lease: usize,
}

pub struct Plan<'a, S: Store> {
    restore: Restore,
    pairs: Pairs<'a, S::Error>,
    leases: Leases<'a, S>,
}

impl Restore {
    pub fn plan<'a, S: Store>(self, store: &'a S, earlier: Listed<'a, S::Error>) -> Plan<'a, S> {
        let pairs = Pairs::new(earlier, store.list(&self.keys, self.preview_revision, true));
        Plan { restore: self, pairs, leases: Leases::new(store) }
    }

    /// `None` if the key needs no change. `lease_lives` is about its earlier lease.
    fn step(&self, Pair { old, new: current }: Pair, lease_lives: bool) -> Option<Step> {
        let Some(old) = old else {
            let (key, value) = (current.as_ref()?.key.clone(), Bytes::new());
            return Some(Step {
                key,
                kind: Kind::Delete,
                current,
                value,
                lease: 0,
                loses_lease: false,
            });
        };
        let current_lease = current.as_ref().map_or(0, |kv| kv.lease);
        // The restore of a single key is about its value, so the key keeps a lease that it has got since.
        let keeps_lease = matches!(self.keys, Selection::Key(_)) && current.is_some();
        let has_ended = old.lease != 0 && !lease_lives;
        let lease = match lease_lives {
            _ if keeps_lease && current_lease != 0 => current_lease,
            true => old.lease,
            false if keeps_lease || has_ended => current_lease,
            false => 0,
        };
        let kind = match &current {
            Some(kv) if kv.value == old.value && kv.lease == lease => return None,
            _ if has_ended && !keeps_lease && !self.allows_permanent => Kind::Skip,
            Some(_) => Kind::Change,
            None => Kind::Create,
        };
        let loses_lease = kind != Kind::Skip && lease == 0 && (has_ended || current_lease != 0);
        Some(Step { key: old.key, kind, current, value: old.value, lease, loses_lease })
    }

    /// Leaves a key to the client that has its lease. Whoever names a single key means that key.
    fn spare_leased(&self, step: Step, earlier_lease: i64) -> Step {
        let current_lease = step.current.as_ref().map_or(0, |kv| kv.lease);
        let is_leased = match step.kind {
            Kind::Change | Kind::Delete => current_lease != 0 && step.lease != current_lease,
            // The key of a lock or an election ends with the ID of its lease.
            Kind::Create => {
                earlier_lease != 0 && step.key.ends_with(format!("/{earlier_lease:x}").as_bytes())
            }
            Kind::Skip | Kind::Keep | Kind::Leased => false,
        };

        if !is_leased || self.includes_leased || matches!(self.keys, Selection::Key(_)) {
            return step;
        }

        Step { kind: Kind::Leased, lease: current_lease, loses_lease: false, ..step }
    }
}

impl<S: Store> Plan<'_, S> {
    /// The next steps, in the order of their keys. There may be none before the end.
    pub async fn next(&mut self) -> Result<Option<Vec<Step>>, S::Error> {
        let (mut pairs, mut keys, mut bytes) = (Vec::new(), 0, 0);
        while keys < PART_KEYS_MAX
            && bytes < PART_BYTES_MAX
            && let Some(pair) = self.pairs.next().await?
        {
            keys += 1;
            let contents =
                [&pair.old, &pair.new].map(|kv| kv.as_ref().map(|kv| (&kv.value, kv.lease)));
            bytes += contents.iter().flatten().map(|(value, _)| value.len()).sum::<usize>();
            if contents[0] != contents[1] {
                pairs.push(pair);
            }
        }
        let lease = |pair: &Pair| pair.old.as_ref().map_or(0, |kv| kv.lease);
        self.leases.look_up(pairs.iter().map(lease).collect()).await?;
        let steps = pairs.into_iter().filter_map(|pair| {
            let earlier_lease = lease(&pair);
            let step = self.restore.step(pair, self.leases.lives(earlier_lease))?;
            Some(self.restore.spare_leased(step, earlier_lease))
        });
        Ok((keys > 0).then(|| steps.collect()))
    }
}

impl Step {
    pub fn write(&self) -> Option<Write> {
        let action = match self.kind {
            Kind::Create | Kind::Change => {
                Action::Put { value: self.value.clone(), lease: self.lease }
            }
            Kind::Delete => Action::Delete,
            Kind::Skip | Kind::Keep | Kind::Leased => return None,
        };
        let guard = Guard::ModRevision(self.current.as_ref().map_or(0, |kv| kv.mod_revision));
        Some(Write { key: self.key.clone(), guard, action })
    }
}

impl Counts {
    pub fn add(&mut self, step: &Step) {
        *match step.kind {
            Kind::Create => &mut self.created,
            Kind::Change => &mut self.changed,
            Kind::Delete => &mut self.deleted,
            Kind::Skip => &mut self.skipped,
            Kind::Keep => &mut self.kept,
            Kind::Leased => &mut self.leased,
        } += 1;
        let has_lease = step.current.as_ref().is_some_and(|kv| kv.lease != 0);
        self.made_permanent += usize::from(step.loses_lease);
        self.deleted_with_lease += usize::from(step.kind == Kind::Delete && has_lease);
    }

    pub fn writes(&self) -> usize {
        self.created + self.changed + self.deleted
    }
}

/// Which leases still live. Each is looked up once.
pub struct Leases<'a, S> {
    store: &'a S,
    known: BTreeMap<i64, bool>,
}

impl<'a, S: Store> Leases<'a, S> {
    pub fn new(store: &'a S) -> Leases<'a, S> {
        Leases { store, known: BTreeMap::from([(0, false)]) }
    }

    pub async fn look_up(&mut self, mut ids: BTreeSet<i64>) -> Result<(), S::Error> {
        ids.retain(|id| !self.known.contains_key(id));
        let store = self.store;
        let queries = stream::iter(ids)
            .map(|id| async move { Ok((id, admitted::<S, _, _>(|| store.has_lease(id)).await?)) });
        let found: Result<Vec<_>, S::Error> =
            queries.buffer_unordered(LEASE_QUERIES_MAX).try_collect().await;
        self.known.extend(found?);
        Ok(())
    }

    /// False for a lease that was not looked up.
    pub fn lives(&self, id: i64) -> bool {
        self.known.get(&id) == Some(&true)
    }
}
