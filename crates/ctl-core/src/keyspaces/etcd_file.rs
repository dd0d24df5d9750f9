//! A database of etcd 3.4 to 3.7, as the parts of a restore.
//!
//! Opening reads the whole file, so that a damaged one changes nothing in the cluster. The memory does not depend on its size.
//! The entries are not decoded here: the members check them.

use std::fs::File;
use std::io::{self, Read as _};
use std::num::NonZeroU32;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use bbolt::{Database, ReadError};
use bytes::Bytes;
use metastore_proto::metastore::v1::EtcdEntry;
use prost::encoding::message::encoded_len;
use sha2::{Digest as _, Sha256};

use crate::failure::{Exit, Failure};

/// A part is one entry of the log, which delays the writes of all keyspaces while it is applied.
const PART_BYTES_MAX: usize = 512 << 10;
const PART_ENTRIES_MAX: usize = 2000;
/// The number of the field `entries` in the request.
const ENTRIES_TAG: u32 = 3;

/// A snapshot is a multiple of this, plus its digest.
const BLOCK_BYTES: u64 = 512;
const DIGEST_BYTES: usize = 32;
const READ_BYTES: usize = 1 << 20;

/// The first bytes of MetaStore's checkpoints, and of its encrypted backups.
const OWN_MAGICS: [&[u8]; 2] = [b"METACKPT", br#"{"magic":"metastore"#];
const EXPORT: &str = "`metastore snapshot export FILE --keyspace NAME OUT` writes one keyspace of it in etcd's format.";

const KEY: &str = "key";
const META: &str = "meta";
/// The buckets that are sent whole, before `key`.
const SMALL_BUCKETS: [&str; 4] = ["auth", "authRoles", "authUsers", "lease"];
/// They describe the cluster that the file comes from.
const IGNORED_BUCKETS: [&str; 4] = ["alarm", "cluster", "members", "members_removed"];
const FINISHED_COMPACTION: &[u8] = b"finishedCompactRev";
const SCHEDULED_COMPACTION: &[u8] = b"scheduledCompactRev";
/// The newest major and minor version whose files are known.
const VERSION_MAX: (u32, u32) = (3, 7);

/// Whether a file must end with its SHA-256.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Digest {
    Required,
    Ignored,
}

pub struct EtcdFile {
    database: Database,
    /// For errors.
    name: String,
    revision: i64,
    compacted: Option<i64>,
    /// The only marker that is sent: an entry of `key` without a value, which reserves a bumped revision.
    marker: Option<i64>,
    entries_count: u64,
}

/// Why a file cannot be restored.
enum Defect {
    Io(io::Error),
    Bbolt(ReadError),
    OwnFormat,
    NoDigest,
    Content(String),
}

impl EtcdFile {
    pub async fn open(path: &Path, digest: Digest) -> Result<EtcdFile, Failure> {
        let name = path.display().to_string();
        let failed = |error| Failure::io(&format!("open {name}"), &error);
        // Opening a pipe would wait for its writer, and the file is read several times.
        if !std::fs::metadata(path).map_err(failed)?.is_file() {
            return Err(Failure::new(Exit::Io, format!("{name} is not a regular file")));
        }
        let file = File::open(path).map_err(failed)?;
        EtcdFile::check(file, name, digest).await
    }

    pub async fn check(file: File, name: String, digest: Digest) -> Result<EtcdFile, Failure> {
        let check = move || {
            let database = open_database(file, digest);
            let scanned = database.and_then(|database| EtcdFile::scan(database, name.clone()));
            scanned.map_err(|defect| defect.into_failure(&name))
        };
        tokio::task::spawn_blocking(check).await.expect("reading does not panic")
    }

    fn scan(database: Database, name: String) -> Result<EtcdFile, Defect> {
        check_schema(&database)?;
        // An interrupted compaction counts: etcd finishes it at its next startup.
        let mut compacted = None;
        for row in [SCHEDULED_COMPACTION, FINISHED_COMPACTION] {
            let key = meta(&database, row)?;
            compacted = compacted.max(key.as_deref().map(revision_of).transpose()?);
        }
        let (mut revision, mut marker, mut entries_count) =
            (compacted.unwrap_or(0).max(1), None, 0);
        for bucket in SMALL_BUCKETS.into_iter().chain([KEY]) {
            let Some(entries) = database.bucket(bucket.as_bytes())? else { continue };
            let mut cursor = entries.first()?;
            while let Some(entry) = cursor.next()? {
                entries_count += 1;
                if bucket == KEY {
                    let changed = revision_of(entry.key)?;
                    revision = revision.max(changed);
                    marker = if entry.value.is_empty() { Some(changed) } else { marker };
                }
            }
        }
        Ok(EtcdFile { database, name, revision, compacted, marker, entries_count })
    }

    /// Skips revisions after the newest one, and compacts all before.
    pub fn bump_revision(&mut self, amount: NonZeroU32) -> Result<(), Failure> {
        let bumped = self.revision.checked_add(amount.get().into());
        let bumped = bumped.ok_or_else(|| Failure::arguments("--bump-revision is too large"))?;
        (self.compacted, self.marker) = (Some(bumped), Some(bumped));
        Ok(())
    }

    /// About as many as the parts contain.
    pub(super) fn entries_count(&self) -> u64 {
        self.entries_count
    }

    /// Passes each part to `take`, until that returns `false`.
    pub(super) fn read_parts(
        &self,
        take: &mut dyn FnMut(Vec<EtcdEntry>) -> bool,
    ) -> Result<(), Failure> {
        let (mut part, mut part_bytes) = (Vec::new(), 0);
        let read = self.read_entries(|bucket, key, value| {
            let (key, value) = (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
            let entry = EtcdEntry { bucket: bucket.to_owned(), key, value };
            let bytes = encoded_len(ENTRIES_TAG, &entry);
            let is_full = part.len() == PART_ENTRIES_MAX || part_bytes + bytes > PART_BYTES_MAX;
            if is_full && !part.is_empty() {
                part_bytes = 0;
                if !take(std::mem::take(&mut part)) {
                    return false;
                }
            }
            part.push(entry);
            part_bytes += bytes;
            true
        });
        read.map_err(|defect| defect.into_failure(&self.name))?;
        if !part.is_empty() {
            take(part);
        }
        Ok(())
    }

    /// Passes bucket, key and value of each entry to `visit`, until that returns `false`.
    fn read_entries(
        &self,
        mut visit: impl FnMut(&str, &[u8], &[u8]) -> bool,
    ) -> Result<(), Defect> {
        if let Some(compacted) = self.compacted
            && !visit(META, FINISHED_COMPACTION, &first_key_of(compacted))
        {
            return Ok(());
        }
        for bucket in SMALL_BUCKETS.into_iter().chain([KEY]) {
            let Some(entries) = self.database.bucket(bucket.as_bytes())? else { continue };
            let mut cursor = entries.first()?;
            while let Some(entry) = cursor.next()? {
                let is_old_marker = bucket == KEY
                    && entry.value.is_empty()
                    && Some(revision_of(entry.key)?) != self.marker;
                if !is_old_marker && !visit(bucket, entry.key, entry.value) {
                    return Ok(());
                }
            }
        }
        if let Some(bumped) = self.marker.filter(|marker| *marker > self.revision) {
            visit(KEY, &first_key_of(bumped), b"");
        }
        Ok(())
    }
}

/// The checks that need few bytes come first.
fn open_database(file: File, digest: Digest) -> Result<Database, Defect> {
    let file_bytes = file.metadata()?.len();
    let mut begin = [0; 32];
    let begin_bytes = file.read_at(&mut begin, 0)?;
    if OWN_MAGICS.iter().any(|magic| begin[..begin_bytes].starts_with(magic)) {
        return Err(Defect::OwnFormat);
    }
    let database = Database::open(file.try_clone()?)?;
    let expected_bytes = database.size_bytes();
    if file_bytes < expected_bytes {
        let what = format!("is cut off: it has {file_bytes} of {expected_bytes} bytes");
        return Err(Defect::Content(what));
    }
    if digest == Digest::Required {
        if file_bytes % BLOCK_BYTES != DIGEST_BYTES as u64 {
            return Err(Defect::NoDigest);
        }
        check_digest(file, file_bytes - DIGEST_BYTES as u64)?;
    }
    Ok(database)
}

fn check_digest(mut file: File, content_bytes: u64) -> Result<(), Defect> {
    let mut expected = [0; DIGEST_BYTES];
    file.read_exact_at(&mut expected, content_bytes)?;
    io::Seek::rewind(&mut file)?;
    let (mut content, mut buffer) = (file.take(content_bytes), vec![0; READ_BYTES]);
    let mut sum = Sha256::new();
    loop {
        match content.read(&mut buffer)? {
            0 => break,
            count => sum.update(&buffer[..count]),
        }
    }
    match sum.finalize()[..] == expected {
        true => Ok(()),
        false => Err(Defect::Content("is damaged: its SHA-256 does not match".to_owned())),
    }
}

/// Rejects a file of which something would be left out silently.
fn check_schema(database: &Database) -> Result<(), Defect> {
    let names = database.bucket_names()?;
    if !names.iter().any(|name| name == KEY) {
        return Err(Defect::Content(format!(
            "is not a database of etcd: it has no bucket {KEY:?}"
        )));
    }
    let known = [&[KEY, META][..], &SMALL_BUCKETS, &IGNORED_BUCKETS].concat();
    if let Some(name) = names.iter().find(|name| !known.iter().any(|known| *name == known)) {
        let name = String::from_utf8_lossy(name);
        return Err(Defect::Content(format!("has the unknown bucket {name:?}")));
    }
    // etcd 3.5 and older write no version.
    let version = meta(database, b"storageVersion")?.unwrap_or_default();
    let version = String::from_utf8_lossy(&version);
    let mut numbers = version.split('.').map_while(|number| number.parse::<u32>().ok());
    if numbers.next().zip(numbers.next()) > Some(VERSION_MAX) {
        let (major, minor) = VERSION_MAX;
        return Err(Defect::Content(format!(
            "is from etcd {version:?}, and this release reads files up to {major}.{minor}"
        )));
    }
    Ok(())
}

fn meta(database: &Database, key: &[u8]) -> Result<Option<Vec<u8>>, Defect> {
    let Some(bucket) = database.bucket(META.as_bytes())? else { return Ok(None) };
    let mut cursor = bucket.seek(key)?;
    Ok(cursor.next()?.filter(|entry| entry.key == key).map(|entry| entry.value.to_vec()))
}

/// The key of a change is its revision, `_`, and its position in the revision.
fn first_key_of(revision: i64) -> Vec<u8> {
    [&revision.to_be_bytes()[..], b"_", &[0; 8]].concat()
}

fn revision_of(key: &[u8]) -> Result<i64, Defect> {
    let revision = key.first_chunk().map(|bytes| i64::from_be_bytes(*bytes));
    let revision = revision.filter(|revision| *revision >= 0);
    revision.ok_or_else(|| Defect::Content(format!("is damaged: {key:02x?} is not a revision")))
}

impl Defect {
    fn into_failure(self, name: &str) -> Failure {
        let failure = |what: &str| Failure::new(Exit::Io, format!("{name} {what}"));
        match self {
            Defect::Io(error) | Defect::Bbolt(ReadError::Io { source: error, .. }) => {
                Failure::io(&format!("read {name}"), &error)
            }
            Defect::Bbolt(ReadError::NoMeta) => failure("is not a database of etcd"),
            Defect::Bbolt(error) => failure(&format!("cannot be read: {error}")),
            Defect::OwnFormat => {
                failure("has MetaStore's own format, and needs `metastore snapshot export` first")
                    .advise(EXPORT)
            }
            Defect::NoDigest => failure("does not end with a SHA-256 of its content")
                .advise("If it was copied from a data directory, add --skip-hash-check."),
            Defect::Content(what) => failure(&what),
        }
    }
}

impl From<io::Error> for Defect {
    fn from(error: io::Error) -> Defect {
        Defect::Io(error)
    }
}

impl From<ReadError> for Defect {
    fn from(error: ReadError) -> Defect {
        Defect::Bbolt(error)
    }
}

#[cfg(test)]
mod tests;
