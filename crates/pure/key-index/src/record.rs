//! One version of a key: its wire bytes, and the link to the version before it.
//!
//! A record is encoded once, when its command is applied, as the wire bytes of etcd's
//! `mvccpb.KeyValue` (ascending field order, defaults omitted). Range, watch, hash and snapshot
//! use these bytes unchanged.
//!
//! ```text
//! put        key=1 create_revision=2 mod_revision=3 version=4 value=5 lease=6
//! tombstone  key=1
//! stored     as put, with the length of the value in its place: only the engine has the value
//! ```
//!
//! Newest first, the versions of a key form a chain through [`Record::previous`]; a sweep cuts the
//! chain after the oldest version that somebody may still read.

mod summary;
pub mod wire;

#[cfg(test)]
mod tests;

use std::mem::{self, ManuallyDrop};
use std::ops::Deref;

use arc_swap::{ArcSwapAny, Guard};
use bytes::Bytes;
use triomphe::{Arc, ThinArc};

use crate::types::{LeaseId, Revision, Version};
pub use summary::Summary;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordKind {
    /// A put with its value.
    Resident,
    /// A put without its value, which only the engine has.
    Stored,
    /// A deletion.
    Tombstone,
}

/// The fixed part of a record. Public only because [`Link`] names it.
///
/// Main and sub are separate fields because a [`Version`] is padded to 16 bytes: the one byte of `kind`
/// would then take eight.
#[derive(Debug)]
pub struct RecordHead {
    main: Revision,
    /// To drop a link, even an empty one, checks what every thread is reading, which takes longer than to decode a record. So the
    /// record empties this one instead, and an empty link owns nothing.
    previous: ManuallyDrop<Link>,
    sub: u32,
    kind: RecordKind,
}

const _: () = assert!(mem::size_of::<RecordHead>() == 24, "every version of a key has one");

impl RecordHead {
    fn version(&self) -> Version {
        Version { main: self.main, sub: self.sub }
    }
}

/// Holds a record or nothing; can be read while its one writer changes it.
pub type Link = ArcSwapAny<Option<ThinArc<RecordHead, u8>>>;

/// A shared, immutable version of a key. Cloning only counts a reference.
#[derive(Clone, Debug)]
pub struct Record(ThinArc<RecordHead, u8>);

/// The key of the record in a [`Link`]. It keeps that record, so it must be short-lived.
pub struct LinkedKey(Guard<Option<ThinArc<RecordHead, u8>>>);

impl Deref for LinkedKey {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.0.as_ref().map_or(&[], |record| wire::key(&record.slice))
    }
}

/// The fields of a put without its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PutFields {
    /// Revision of the put that created the key.
    pub create_revision: Revision,
    /// Revision of this put.
    pub mod_revision: Revision,
    /// Counts the puts since then from 1.
    pub version: i64,
    /// The lease the key is attached to, or [`LeaseId::NONE`].
    pub lease: LeaseId,
}

impl Record {
    /// The references to this record, with this one.
    pub fn reference_count(&self) -> usize {
        ThinArc::strong_count(&self.0)
    }

    /// A put with its value. `sub` is its index in its transaction.
    pub fn put(sub: u32, key: &[u8], fields: PutFields, value: &[u8]) -> Record {
        let bytes = wire::encode(key, fields, &wire::Value::Bytes(value));
        let version = Version { main: fields.mod_revision, sub };
        Record::from_parts(version, RecordKind::Resident, &bytes)
    }

    /// A copy without its value, if it has one.
    pub fn without_value(&self) -> Record {
        if self.kind() != RecordKind::Resident {
            // A copy: the links of a record belong to one index.
            return Record::from_parts(self.version(), self.kind(), self.bytes());
        }
        let Summary { key, version, fields, value_bytes, .. } = Summary::of(self);
        Record::stored(version.sub, key, fields, value_bytes)
    }

    /// A deletion.
    pub fn tombstone(version: Version, key: &[u8]) -> Record {
        let mut bytes = Vec::with_capacity(key.len() + 6);
        wire::bytes_field(&mut bytes, 1, key);
        Record::from_parts(version, RecordKind::Tombstone, &bytes)
    }

    /// Decodes a record of an engine or a snapshot.
    ///
    /// # Errors
    /// [`BadRecord`] if the bytes are not a `KeyValue` in canonical form with a key, or, for a put,
    /// if they contradict `version`.
    pub fn from_wire(version: Version, tombstone: bool, bytes: &[u8]) -> Result<Record, BadRecord> {
        let parsed = wire::parse(bytes).ok_or(BadRecord { version })?;
        let wire::Value::Bytes(value) = parsed.value else { return Err(BadRecord { version }) };
        let consistent = if tombstone {
            parsed.fields == wire::ZERO && value.is_empty()
        } else {
            parsed.fields.mod_revision == version.main && parsed.fields.version > 0
        };
        if !consistent || parsed.key.is_empty() {
            return Err(BadRecord { version });
        }
        let kind = if tombstone { RecordKind::Tombstone } else { RecordKind::Resident };
        Ok(Record::from_parts(version, kind, bytes))
    }

    /// Decodes a record that [`Record::without_value`] returned.
    ///
    /// # Errors
    /// As for [`Record::from_wire`].
    pub fn from_wire_without_value(
        version: Version,
        tombstone: bool,
        bytes: &[u8],
    ) -> Result<Record, BadRecord> {
        Summary::decode(version, tombstone, bytes)?;
        let kind = if tombstone { RecordKind::Tombstone } else { RecordKind::Stored };
        Ok(Record::from_parts(version, kind, bytes))
    }

    fn from_parts(version: Version, kind: RecordKind, bytes: &[u8]) -> Record {
        let Version { main, sub } = version;
        let head = RecordHead { main, previous: ManuallyDrop::new(Link::new(None)), sub, kind };
        Record(ThinArc::from_header_and_slice(head, bytes))
    }

    /// Which change this is.
    pub fn version(&self) -> Version {
        self.0.header.header.version()
    }

    /// The main revision of the change.
    pub fn revision(&self) -> Revision {
        self.0.header.header.main
    }

    /// Whether it is a put with or without its value, or a deletion.
    pub fn kind(&self) -> RecordKind {
        self.0.header.header.kind
    }

    /// Whether the key exists after this change.
    pub fn is_put(&self) -> bool {
        self.kind() != RecordKind::Tombstone
    }

    /// The wire bytes of the `KeyValue`; those of a [`RecordKind::Stored`] lack the value.
    pub fn bytes(&self) -> &[u8] {
        &self.0.slice
    }

    /// The wire bytes as a buffer that shares this record's memory.
    pub fn into_bytes(self) -> Bytes {
        Bytes::from_owner(self)
    }

    pub fn key(&self) -> &[u8] {
        wire::key(self.bytes())
    }

    /// Revisions, version and lease of a put; all zero for a tombstone.
    pub fn fields(&self) -> PutFields {
        self.parsed().fields
    }

    /// The length of the wire bytes with the value, even if only the engine has that.
    pub fn wire_bytes(&self) -> u64 {
        let held = self.bytes().len() as u64;
        if self.kind() != RecordKind::Stored {
            return held;
        }
        // The tag and the length of the value have the same size in both forms.
        match self.parsed().value {
            wire::Value::Length(length) => held + length,
            wire::Value::Bytes(_) => held,
        }
    }

    /// The value; empty for a tombstone.
    ///
    /// # Panics
    /// If only the engine has it ([`RecordKind::Stored`]): the caller must fetch it first.
    pub fn value(&self) -> &[u8] {
        assert!(self.kind() != RecordKind::Stored, "value of {:?} is not resident", self.version());
        match self.parsed().value {
            wire::Value::Bytes(value) => value,
            wire::Value::Length(_) => unreachable!("only stored records keep it elsewhere"),
        }
    }

    fn parsed(&self) -> wire::Parsed<'_> {
        wire::parse(self.bytes()).expect("a record is canonical by construction")
    }

    /// The link to the version before this one.
    pub fn link(&self) -> &Link {
        &self.0.header.header.previous
    }

    /// The version before this one, unless a sweep has cut it off.
    pub fn previous(&self) -> Option<Record> {
        self.link().load_full().map(Record)
    }

    /// The key of the versions in `link`; empty if there are none.
    pub fn key_in(link: &Link) -> LinkedKey {
        LinkedKey(link.load())
    }

    /// The newest version in `link`.
    pub fn load(link: &Link) -> Option<Record> {
        link.load_full().map(Record)
    }

    /// The newest version in `link`'s chain that is not newer than `revision`, deletions included.
    pub fn load_at(link: &Link, revision: Revision) -> Option<Record> {
        // Guards on the way and one counted reference at the end: this saves a write to the reference
        // count of every version on the way.
        let mut version = link.load();
        loop {
            let head = &version.as_ref()?.header.header;
            if head.main <= revision {
                return Guard::into_inner(version).map(Record);
            }
            let previous = head.previous.load();
            version = previous;
        }
    }

    /// Makes `previous` the version before this one, before any reader can find this one.
    pub fn follow(&mut self, previous: Record) {
        let mut previous = Some(previous.0);
        self.0.with_arc_mut(|arc| {
            let Some(shared) = Arc::get_mut(arc) else { return };
            // Storing into a link checks whether any thread is reading it. No other thread has this one.
            let link = &mut shared.header_mut().previous;
            if link.load().is_none() {
                *link = ManuallyDrop::new(Link::new(previous.take()));
            }
        });
        if previous.is_some() {
            self.link().store(previous);
        }
    }

    /// Whether `link` holds exactly this version.
    pub fn is_in(&self, link: &Link) -> bool {
        link.load().as_ref().is_some_and(|held| held.header.header.version() == self.version())
    }

    /// Removes and returns the version before this one.
    pub fn cut(&self) -> Option<Record> {
        self.link().swap(None).map(Record)
    }

    /// A link that holds this record.
    pub fn into_link(self) -> Link {
        Link::new(Some(self.0))
    }

    pub fn store(link: &Link, record: Option<Record>) {
        link.store(record.map(|record| record.0));
    }
}

impl AsRef<[u8]> for Record {
    fn as_ref(&self) -> &[u8] {
        self.bytes()
    }
}

impl Drop for RecordHead {
    /// Frees a long chain one by one: the derived drop would recurse once per version.
    fn drop(&mut self) {
        // Most have no previous version, and a swap checks what each thread is reading.
        if self.previous.load().is_none() {
            return;
        }
        let mut next = self.previous.swap(None);
        while let Some(record) = next {
            // Only the last holder frees it; for others the reference is just dropped.
            if ThinArc::strong_count(&record) != 1 {
                break;
            }
            next = record.header.header.previous.swap(None);
        }
    }
}

/// Bytes of an engine or a snapshot that are not the record that they should be.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error("decode the record of {} sub {}", version.main, version.sub)]
pub struct BadRecord {
    /// The key in the history at which they are stored.
    pub version: Version,
}
