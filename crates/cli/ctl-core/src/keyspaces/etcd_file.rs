//! A database of etcd 3.4 to 3.7, as the parts of a restore.
//!
//! Opening reads the whole file, so that a damaged one changes nothing in the cluster. The memory does not depend on its size.
//! The entries are not decoded here: the members check them.

use std::fs::File;
use std::io::{self, Seek as _};
use std::num::NonZeroU32;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use bytes::Bytes;
use etcd_files::bbolt::ReadError;
use etcd_files::digest::{Digest, bytes_before_digest, find_mismatch};
use etcd_files::schema::{
    AUTH, CLUSTER, Change, Database, Error, FINISHED_COMPACTION, KEY, LEASE, META, ROLES,
    Revisions, USERS, VERSION, first_key_of,
};
use metastore_proto::metastore::v1::EtcdEntry;
use prost::encoding::message::encoded_len;

use crate::failure::{Exit, Failure};
use crate::output::{Progress, Unit};

/// A part is one entry of the log, which delays the writes of all keyspaces while it is applied.
const PART_BYTES_MAX: usize = 512 << 10;
const PART_ENTRIES_MAX: usize = 2000;
/// The number of the field `entries` in the request.
const ENTRIES_TAG: u32 = 3;

/// The first bytes of MetaStore's checkpoints, and of its encrypted backups.
const OWN_MAGICS: [&[u8]; 2] = [b"METACKPT", br#"{"magic":"metastore"#];
const EXPORT: &str = "`metastore snapshot export FILE --keyspace NAME OUT` writes one keyspace of it in etcd's format.";

/// The buckets that are sent whole, before `key`. The others describe the members that the file comes from.
const SMALL_BUCKETS: [&str; 5] = [AUTH, CLUSTER, ROLES, USERS, LEASE];

pub struct EtcdFile {
    database: Database,
    /// For errors.
    name: String,
    /// Of the markers, only that of `bumped` is sent.
    revisions: Revisions,
    entries_count: u64,
}

/// Why a file cannot be restored.
enum Defect {
    Io(io::Error),
    Schema(Error),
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
        let _progress = Progress::new("check", Unit::Bytes, 0);
        let check = move || {
            let database = open_database(file, digest);
            let scanned = database.and_then(|database| EtcdFile::scan(database, name.clone()));
            scanned.map_err(|defect| defect.into_failure(&name))
        };
        tokio::task::spawn_blocking(check).await.expect("reading does not panic")
    }

    fn scan(database: Database, name: String) -> Result<EtcdFile, Defect> {
        database.check_has_history()?;
        database.check_is_known()?;
        let mut entries_count = 0;
        for bucket in SMALL_BUCKETS {
            let mut rows = database.rows(bucket)?;
            while rows.next()?.is_some() {
                entries_count += 1;
            }
        }
        let revisions = database.scan::<Error>(|_| {
            entries_count += 1;
            Ok(())
        })?;
        Ok(EtcdFile { database, name, revisions, entries_count })
    }

    pub fn revision(&self) -> i64 {
        self.revisions.newest
    }

    /// Skips revisions after the newest one, or after `seen` if that is higher, and compacts all before.
    pub fn bump_revision(&mut self, amount: NonZeroU32, seen: i64) -> Result<(), Failure> {
        let bumped = self.revisions.newest.max(seen).checked_add(amount.get().into());
        let bumped = bumped.ok_or_else(|| Failure::arguments("--bump-revision is too large"))?;
        (self.revisions.compacted, self.revisions.bumped) = (Some(bumped), Some(bumped));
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
        let Revisions { newest, compacted, bumped } = self.revisions;
        if let Some(compacted) = compacted
            && !visit(META, FINISHED_COMPACTION, &first_key_of(compacted))
        {
            return Ok(());
        }
        for bucket in SMALL_BUCKETS.into_iter().chain([KEY]) {
            let mut rows = self.database.rows(bucket)?;
            while let Some(entry) = rows.next()? {
                let change = (bucket == KEY).then(|| Change::parse(entry)).transpose()?;
                let is_old_marker = change
                    .is_some_and(|change| change.is_marker() && Some(change.revision) != bumped);
                if !is_old_marker && !visit(bucket, entry.key, entry.value) {
                    return Ok(());
                }
            }
        }
        if let Some(bumped) = bumped.filter(|bumped| *bumped > newest) {
            visit(KEY, &first_key_of(bumped), b"");
        }
        Ok(())
    }
}

/// The checks that need few bytes come first.
fn open_database(mut file: File, digest: Digest) -> Result<Database, Defect> {
    let file_bytes = file.metadata()?.len();
    let mut begin = [0; 32];
    let begin_bytes = file.read_at(&mut begin, 0)?;
    if OWN_MAGICS.iter().any(|magic| begin[..begin_bytes].starts_with(magic)) {
        return Err(Defect::OwnFormat);
    }
    let database = Database::open(file.try_clone()?).map_err(Error::Read)?;
    let expected_bytes = database.file().size_bytes();
    if file_bytes < expected_bytes {
        let what = format!("is cut off: it has {file_bytes} of {expected_bytes} bytes");
        return Err(Defect::Content(what));
    }
    if digest == Digest::Required {
        let content_bytes = bytes_before_digest(file_bytes).ok_or(Defect::NoDigest)?;
        file.rewind()?;
        if find_mismatch(file, content_bytes, |_| {})?.is_some() {
            return Err(Defect::Content("is damaged: its SHA-256 does not match".to_owned()));
        }
    }
    Ok(database)
}

impl Defect {
    fn into_failure(self, name: &str) -> Failure {
        let failure = |what: &str| Failure::new(Exit::Io, format!("{name} {what}"));
        match self {
            Defect::Io(error) => Failure::io(&format!("read {name}"), &error),
            Defect::Schema(Error::Read(error) | Error::History { source: error, .. }) => {
                match error {
                    ReadError::Io { source, .. } => Defect::Io(source).into_failure(name),
                    ReadError::NoMeta => failure("is not a database of etcd"),
                    ReadError::Damaged { .. } => failure(&format!("cannot be read: {error}")),
                }
            }
            Defect::Schema(Error::NotEtcd) => {
                failure(&format!("is not a database of etcd: it has no bucket {KEY:?}"))
            }
            Defect::Schema(Error::Bucket { name }) => {
                failure(&format!("has the unknown bucket {name:?}"))
            }
            Defect::Schema(Error::Newer { found }) => {
                let (newest, _patch) = VERSION.rsplit_once('.').expect("it has three numbers");
                failure(&format!(
                    "is from etcd {found:?}, and this release reads files up to {newest}"
                ))
            }
            Defect::Schema(Error::Row { found, .. }) => {
                failure(&format!("is damaged: {:02x?} is not a revision", &found[..]))
            }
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

impl From<Error> for Defect {
    fn from(error: Error) -> Defect {
        Defect::Schema(error)
    }
}

#[cfg(test)]
mod tests;
