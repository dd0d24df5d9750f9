//! Chooses the steps that a preview lists, and their order.
//!
//! The values that would be lost come first, and of those the newest, which are the least likely to belong to the mistake. The keys
//! that are left alone follow, and then those that are created.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::restore::{Kind, Step};

/// A line for each of the first steps of every kind.
pub struct Excerpt<T> {
    kinds: BTreeMap<Kind, BTreeMap<Place, T>>,
    lines_per_kind_max: usize,
    steps: usize,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    group: Group,
    step_index: usize,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Group {
    /// With the revision of the value.
    Lost(Reverse<i64>),
    LeftAlone,
    Created,
}

impl<T> Excerpt<T> {
    pub fn new(lines_per_kind_max: usize) -> Excerpt<T> {
        Excerpt { kinds: BTreeMap::new(), lines_per_kind_max, steps: 0 }
    }

    pub fn add(&mut self, step: &Step, line: T) {
        let revision = step.current.as_ref().map_or(0, |kv| kv.mod_revision);
        let group = match step.kind {
            Kind::Change | Kind::Delete => Group::Lost(Reverse(revision)),
            Kind::Skip | Kind::Keep | Kind::Leased => Group::LeftAlone,
            Kind::Create => Group::Created,
        };
        let lines = self.kinds.entry(step.kind).or_default();
        lines.insert(Place { group, step_index: self.steps }, line);
        self.steps += 1;
        if lines.len() > self.lines_per_kind_max {
            lines.pop_last();
        }
    }

    /// The steps without a line.
    pub fn omitted(&self) -> usize {
        self.steps - self.kinds.values().map(BTreeMap::len).sum::<usize>()
    }

    pub fn lines(&self) -> Vec<&T> {
        let all: BTreeMap<&Place, &T> = self.kinds.values().flatten().collect();
        all.into_values().collect()
    }
}
