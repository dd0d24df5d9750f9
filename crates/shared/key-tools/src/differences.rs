//! Compares two lists of keys, in constant memory.

use std::cmp::Ordering;

use futures_util::TryStreamExt as _;
use futures_util::stream::{Fuse, StreamExt as _};
use metastore_proto::mvccpb::KeyValue;

use crate::store::Listed;

/// One key in both lists. At least one of them has it.
#[derive(Clone, Debug)]
pub struct Pair {
    pub old: Option<KeyValue>,
    pub new: Option<KeyValue>,
}

pub struct Pairs<'a, E> {
    old: Cursor<'a, E>,
    new: Cursor<'a, E>,
}

impl<'a, E> Pairs<'a, E> {
    pub fn new(old: Listed<'a, E>, new: Listed<'a, E>) -> Pairs<'a, E> {
        let [old, new] = [old, new].map(|keys| Cursor { rest: keys.fuse(), next: None });
        Pairs { old, new }
    }

    /// The next key of either list.
    pub async fn next(&mut self) -> Result<Option<Pair>, E> {
        self.old.fill().await?;
        self.new.fill().await?;
        let order = match (&self.old.next, &self.new.next) {
            (None, None) => return Ok(None),
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (Some(old), Some(new)) => old.key.cmp(&new.key),
        };
        Ok(Some(Pair {
            old: self.old.next.take_if(|_| order.is_le()),
            new: self.new.next.take_if(|_| order.is_ge()),
        }))
    }
}

struct Cursor<'a, E> {
    rest: Fuse<Listed<'a, E>>,
    next: Option<KeyValue>,
}

impl<E> Cursor<'_, E> {
    async fn fill(&mut self) -> Result<(), E> {
        if self.next.is_none() {
            self.next = self.rest.try_next().await?;
        }
        Ok(())
    }
}
