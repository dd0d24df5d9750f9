//! A place for a record, which readers follow while the one writer changes it.
//!
//! Each link has a lock of its own, which is held to compare one key or to find one version. A
//! pointer without a lock would make the writer ask every thread before it frees a record, and a
//! later, common freeing would make reference counts differ from run to run.

use std::ops::Deref;

use parking_lot::{MappedRwLockReadGuard, RwLock, RwLockReadGuard};

use super::Record;
use crate::types::Version;

/// A reader locks so many links of a chain together, from new to old. The writer locks only one.
const LOCKED_LINKS_MAX: u32 = 16;

#[derive(Debug, Default)]
pub(crate) struct Link(RwLock<Option<Record>>);

/// The key of a record that was in a link. It keeps that record, so it must be short-lived.
pub(crate) struct LinkedKey(Option<Record>);

impl Link {
    pub(crate) fn new(record: Record) -> Link {
        Link(RwLock::new(Some(record)))
    }

    pub(crate) fn get(&self) -> Option<Record> {
        self.0.read().clone()
    }

    /// The newest version of its chain that is not newer than `last`, deletions included.
    #[inline]
    pub(crate) fn get_at(&self, last: Version) -> Option<Record> {
        let mut record = self.get()?;
        while record.version() > last {
            record = record.link().follow(last, LOCKED_LINKS_MAX)?;
        }
        Some(record)
    }

    /// Goes up to so many links towards `last`. Their locks keep the records on the way, so
    /// only the last one is counted.
    fn follow(&self, last: Version, links_max: u32) -> Option<Record> {
        match self.0.read().as_ref()? {
            newer if newer.version() > last && links_max > 1 => {
                newer.link().follow(last, links_max - 1)
            }
            record => Some(record.clone()),
        }
    }

    /// The caller drops the old record, after the lock is free.
    pub(crate) fn replace(&self, record: Option<Record>) -> Option<Record> {
        std::mem::replace(&mut self.0.write(), record)
    }

    pub(super) fn take(&mut self) -> Option<Record> {
        self.0.get_mut().take()
    }

    pub(crate) fn points_to(&self, record: &Record) -> bool {
        self.0.read().as_ref().is_some_and(|linked| linked.version() == record.version())
    }

    /// Empty if the link is.
    pub(crate) fn key(&self) -> LinkedKey {
        LinkedKey(self.get())
    }

    /// The same for one comparison. It counts no reference, but the writer waits for its end.
    pub(crate) fn locked_key(&self) -> MappedRwLockReadGuard<'_, [u8]> {
        RwLockReadGuard::map(self.0.read(), |record| record.as_ref().map_or(&[][..], Record::key))
    }
}

impl Deref for LinkedKey {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.0.as_ref().map_or(&[], Record::key)
    }
}
