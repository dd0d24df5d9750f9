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

mod link;
mod summary;
pub mod wire;

#[cfg(test)]
mod tests;

use std::mem;

use bytes::Bytes;
use triomphe::ThinArc;

use crate::types::{LeaseId, Revision, Version};
pub(crate) use link::{Link, LinkedKey};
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

/// The fixed part of a record.
///
/// Main and sub are separate fields because a [`Version`] is padded to 16 bytes: the one byte of `kind`
/// would then take eight.
#[derive(Debug)]
struct RecordHead {
    main: Revision,
    previous: Link,
    sub: u32,
    kind: RecordKind,
}

const _: () = assert!(mem::size_of::<RecordHead>() == 32, "every version of a key has one");

impl RecordHead {
    fn version(&self) -> Version {
        Version { main: self.main, sub: self.sub }
    }
}

/// A shared, immutable version of a key. Cloning only counts a reference.
#[derive(Clone, Debug)]
pub struct Record(ThinArc<RecordHead, u8>);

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
        let bytes = wire::encode(&[key], fields, &wire::Value::Bytes(value));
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
        Record::stored(version.sub, &[key], fields, value_bytes)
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
        let head = RecordHead { main, previous: Link::default(), sub, kind };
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
        let stored_bytes = self.bytes().len() as u64;
        if self.kind() != RecordKind::Stored {
            return stored_bytes;
        }
        // The tag and the length of the value have the same size in both forms.
        match self.parsed().value {
            wire::Value::Length(length) => stored_bytes + length,
            wire::Value::Bytes(_) => stored_bytes,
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

    /// The version before this one, unless a sweep has cut it off.
    pub fn previous(&self) -> Option<Record> {
        self.link().get()
    }

    fn link(&self) -> &Link {
        &self.0.header.header.previous
    }

    /// Makes `previous` the version before this one, before any reader can find this one.
    pub fn follow(&self, previous: Record) {
        self.0.header.header.previous.replace(Some(previous));
    }

    /// Removes and returns the version before this one.
    pub fn cut(&self) -> Option<Record> {
        self.0.header.header.previous.replace(None)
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
        let mut next = self.previous.take();
        // Only the last holder frees it; for others the reference is just dropped.
        while let Some(record) = next.filter(|record| record.reference_count() == 1) {
            next = record.cut();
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
