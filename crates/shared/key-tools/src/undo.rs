//! Plans the writes that take back the changes of some revisions, and no others.
//!
//! ```text
//! a replay of the revisions ─▶ their keys ─▶ groups of neighbors ─▶ a restore of each group's range, without the other keys in it
//! ```
//!
//! The keys are in memory, and their values only part by part. A key that has its earlier state needs no step, so a second run
//! finds only what the first has left.
//!
//! A key that was changed again is left alone, unless it has the value and the lease again with
//! which the revisions have left it. So puts can be undone from the newest to the oldest.

use std::collections::BTreeMap;
use std::fmt;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::LazyLock;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use metastore_proto::mvccpb::event::EventType;
use metastore_proto::mvccpb::{Event, KeyValue};

use crate::differences::Pairs;
use crate::history::Replay;
use crate::readable::{Readable, count};
use crate::restore::{self, Kind, Restore, Step};
use crate::store::{Listed, Selection, Store};

/// A group is read as one range if that has at most twice its keys, and so many more. Otherwise it is split.
const GROUP_SLACK_KEYS: usize = 100;

/// The memory for a key besides its bytes, in a map whose nodes are half full and in its group.
const KEY_OVERHEAD_BYTES: usize = 4 * size_of::<Target>();

#[derive(Clone, Debug)]
pub struct Undo {
    pub revisions: Revisions,
    pub keys: Readable,
    pub only_deletions: bool,
    /// The revision of the preview. No change after it is overwritten.
    pub preview_revision: i64,
    /// Whether a key whose lease has ended returns as a permanent one.
    pub allows_permanent: bool,
    /// Whether the keys that would be [`Kind::Leased`] are written too.
    pub includes_leased: bool,
}

/// `7` or `7-9`, with `1 <= first <= last`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Revisions {
    pub(crate) first: i64,
    pub(crate) last: i64,
}

/// A key that the revisions have changed.
struct Target {
    key: Bytes,
    /// The revision of its last change among them.
    revision: i64,
    /// The [`state_hash`] after that change, if it was a put.
    put_hash: Option<u64>,
    /// That change has deleted the key, and no later one has done so again.
    is_last_deletion: bool,
    /// The state to restore, if that is newer than the earlier revision of the group.
    earlier: Option<Box<KeyValue>>,
}

struct Group {
    /// They are sorted and not empty, and lie in one readable range.
    targets: Vec<Target>,
    /// A revision that has the state to restore.
    earlier_revision: i64,
}

pub struct Plan<'a, S: Store> {
    store: &'a S,
    undo: Undo,
    keys_count: usize,
    /// The next one is the last.
    groups: Vec<Group>,
    open: Option<OpenGroup<'a, S>>,
}

struct OpenGroup<'a, S: Store> {
    targets: Vec<Target>,
    plan: restore::Plan<'a, S>,
}

impl Undo {
    /// `charge` gets the bytes that each key takes in memory, and may refuse them.
    pub async fn plan<S: Store>(
        self,
        store: &S,
        mut charge: impl FnMut(usize) -> Result<(), S::Error> + Send,
    ) -> Result<Plan<'_, S>, S::Error> {
        let any = Selection::Key(self.keys.first.range().key);
        // A replay would wait for a future revision, and a read rejects it.
        count(store, &any, self.revisions.last.max(self.preview_revision)).await?;

        let mut groups = Vec::new();
        groups.extend(self.group(store, &self.keys.first, &mut charge).await?);
        for keys in &self.keys.others {
            groups.extend(self.group(store, keys, &mut charge).await?);
        }

        // This fails if a compaction has ended a replay early.
        count(store, &any, self.revisions.before()).await?;
        groups.reverse();
        let keys_count = groups.iter().map(|group| group.targets.len()).sum();
        Ok(Plan { store, undo: self, keys_count, groups, open: None })
    }

    /// `None` if the revisions have changed none of these keys.
    async fn group<S: Store>(
        &self,
        store: &S,
        keys: &Selection,
        charge: &mut (impl FnMut(usize) -> Result<(), S::Error> + Send),
    ) -> Result<Option<Group>, S::Error> {
        let Revisions { first, last } = self.revisions;
        let mut targets = BTreeMap::<Bytes, Target>::new();
        let add = |event: Event| {
            let is_put = event.r#type() == EventType::Put;
            let kv = event.kv.unwrap_or_default();
            let target = Target {
                // A part of the response would keep all of it in memory.
                key: Bytes::copy_from_slice(&kv.key),
                revision: kv.mod_revision,
                put_hash: is_put.then(|| state_hash(&kv)),
                is_last_deletion: !is_put,
                earlier: None,
            };
            match targets.insert(target.key.clone(), target) {
                Some(_) => Ok(()),
                None => charge(kv.key.len() + KEY_OVERHEAD_BYTES),
            }
        };
        Replay { keys, first, last, only_deletions: self.only_deletions }.run(store, add).await?;
        let mut targets: Vec<Target> = targets.into_values().collect();
        let Some(oldest) = targets.iter().map(|it| it.revision).min() else { return Ok(None) };
        let keys = &range_of(&targets);

        // A key that was created and deleted again looks unchanged, so only the history shows it.
        if targets.iter().any(|it| it.is_last_deletion) {
            let mark = |event: Event| {
                if let Some(index) = position(&targets, &event.kv.unwrap_or_default().key) {
                    targets[index].is_last_deletion = false;
                }
                Ok(())
            };
            let later =
                Replay { keys, first: last + 1, last: self.preview_revision, only_deletions: true };
            later.run(store, mark).await?;
        }
        if !self.only_deletions {
            return Ok(Some(Group { targets, earlier_revision: self.revisions.before() }));
        }

        // The puts between the deletions are not undone. Their values stay in memory, because no
        // single revision has them all.
        let keep = |event: Event| {
            let kv = event.kv.unwrap_or_default();
            match position(&targets, &kv.key).map(|index| &mut targets[index]) {
                Some(target) if kv.mod_revision < target.revision => charge(target.set_earlier(kv)),
                _ => Ok(()),
            }
        };
        let between = Replay { keys, first: oldest, last: last - 1, only_deletions: false };
        between.run(store, keep).await?;
        Ok(Some(Group { targets, earlier_revision: oldest - 1 }))
    }
}

impl Target {
    /// Returns by how many bytes the target has grown. The last event before a deletion is a put.
    fn set_earlier(&mut self, kv: KeyValue) -> usize {
        let bytes = |kv: &KeyValue| size_of::<KeyValue>() + kv.value.len();
        let growth = bytes(&kv).saturating_sub(self.earlier.as_deref().map_or(0, bytes));

        let value = Bytes::copy_from_slice(&kv.value);
        self.earlier = Some(Box::new(KeyValue { key: self.key.clone(), value, ..kv }));
        growth
    }
}

/// The hasher has a random key, so no client can choose a value that collides.
fn state_hash(kv: &KeyValue) -> u64 {
    static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    HASHER.hash_one((&kv.value, kv.lease))
}

impl<S: Store> Plan<'_, S> {
    /// How many keys the revisions have changed, including the keys that need no step.
    pub fn keys_count(&self) -> usize {
        self.keys_count
    }

    /// The next steps, in the order of their keys. There may be none before the end.
    pub async fn next(&mut self) -> Result<Option<Vec<Step>>, S::Error> {
        if let Some(OpenGroup { targets, plan }) = &mut self.open {
            let steps = plan.next().await?;
            if let Some(steps) = steps {
                let steps = steps.into_iter().filter_map(|it| narrow(targets, it));
                return Ok(Some(steps.collect()));
            }
        }
        self.open = None;
        let Some(Group { mut targets, earlier_revision }) = self.groups.pop() else {
            return Ok(None);
        };
        let Undo { preview_revision, allows_permanent, includes_leased, .. } = self.undo;
        let store = self.store;
        let keys = range_of(&targets);
        let keys_max = 2 * targets.len() + GROUP_SLACK_KEYS;
        let is_sparse = targets.len() > 1
            && (count(store, &keys, earlier_revision).await? > keys_max
                || count(store, &keys, preview_revision).await? > keys_max);
        if is_sparse {
            let second = targets.split_off(targets.len() / 2);
            self.groups
                .extend([second, targets].map(|targets| Group { targets, earlier_revision }));
        } else {
            let earlier = earlier_state(store.list(&keys, earlier_revision, true), &mut targets);
            let restore = Restore { keys, preview_revision, allows_permanent, includes_leased };
            self.open = Some(OpenGroup { targets, plan: restore.plan(store, earlier) });
        }
        Ok(Some(Vec::new()))
    }
}

/// The listed keys, with the newer states that the targets hold.
fn earlier_state<'a, E: Send + 'a>(listed: Listed<'a, E>, targets: &mut [Target]) -> Listed<'a, E> {
    let newer: Vec<_> = targets.iter_mut().filter_map(|it| it.earlier.take()).collect();
    let pairs = Pairs::new(listed, stream::iter(newer).map(|kv| Ok(*kv)).boxed());

    let merged = stream::try_unfold(pairs, |mut pairs| async move {
        let kv = pairs.next().await?.and_then(|pair| pair.new.or(pair.old));
        Ok(kv.map(|kv| (kv, pairs)))
    });
    merged.boxed()
}

/// What an undo makes of the step of a restore.
fn narrow(targets: &[Target], step: Step) -> Option<Step> {
    let target = &targets[position(targets, &step.key)?];
    let lease = step.current.as_ref().map_or(0, |kv| kv.lease);
    let is_as_left = |kv: &KeyValue| target.put_hash == Some(state_hash(kv));
    Some(match step.current.as_ref().map_or(target.is_last_deletion, is_as_left) {
        true => step,
        false => Step { kind: Kind::Keep, lease, loses_lease: false, ..step },
    })
}

fn position(targets: &[Target], key: &Bytes) -> Option<usize> {
    targets.binary_search_by(|it| it.key.cmp(key)).ok()
}

fn range_of(targets: &[Target]) -> Selection {
    let (first, last) = targets.first().zip(targets.last()).expect("a group has a key");
    Selection::Range { start: first.key.clone(), end: [&last.key[..], &[0]].concat().into() }
}

impl Revisions {
    /// Also takes the dash that the console shows.
    pub fn parse(text: &str) -> Option<Revisions> {
        let (first, last) = text.split_once(['-', '–']).unwrap_or((text, text));
        let (first, last): (i64, i64) = (first.parse().ok()?, last.parse().ok()?);
        (1..=last).contains(&first).then_some(Revisions { first, last })
    }

    /// The revision of the state before them. Revision 1 is the empty store.
    pub fn before(self) -> i64 {
        (self.first - 1).max(1)
    }
}

impl fmt::Display for Revisions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Revisions { first, last } = self;
        if first == last { write!(f, "{first}") } else { write!(f, "{first}-{last}") }
    }
}

#[test]
fn revisions_are_positive_and_ascending() {
    for text in ["1", "7", "7-9"] {
        assert_eq!(Revisions::parse(text).map(|it| it.to_string()).as_deref(), Some(text));
    }
    for text in ["", "0", "-1", "0-3", "9-7", "7-", "7--9", "7-8-9", "x", "99999999999999999999"] {
        assert_eq!(Revisions::parse(text), None, "{text}");
    }
}
