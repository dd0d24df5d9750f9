//! Opens RocksDB, checks that the files are complete and belong to this member, and reads the
//! metadata.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use rocksdb::{DB, Direction, ErrorKind, IteratorMode, WriteBatch, WriteOptions};
use state::engine::EngineError;
use state::engine::steps::StepMark;
use state::mvcc::history_key::HistoryKey;
use state::schema::{Table, meta};
use state::{ClusterId, KeyspaceId, LogIndex, MemberId, Version};

use super::block_cache::BlockCache;
use super::compaction_damage::CompactionDamage;
use super::contents::{Content, Contents};
use super::damage::is_damage;
use super::layout::{self, CHANGES, COUNTS, FORMAT, OWNER, SCOPED, STEPS, Scope, TABLES, row_key};
use super::options::RocksOptions;
use super::rows::{Rows, TableRow};
use crate::files::{FileError, check_writable, create_dir, names_in};
use crate::volume::Volume;

/// The format of an engine that has never had another keyspace than `default`.
///
/// Format 1 has no CRC in the rows of [`CHANGES`]. Its rows are not rewritten; their CRCs are computed
/// from the history each time the engine is opened.
pub(super) const FORMAT_VERSION: u32 = 2;
/// The format with keyspaces.
pub(super) const KEYSPACES_FORMAT: u32 = 3;
/// The format while an entry is incomplete, and the newest one that this version can read.
pub(super) const STEPS_FORMAT: u32 = 4;

/// The member that the data belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner {
    pub cluster: ClusterId,
    pub member: MemberId,
}

#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error(transparent)]
    File(#[from] FileError),
    /// RocksDB names the file in its message.
    #[error("open the storage engine in {}", path.display())]
    Rocks { path: PathBuf, source: rocksdb::Error },
    /// There are data files, but not the file that lists them.
    #[error(
        "{} contains {entry} but no CURRENT: the storage engine is incomplete; \
         restore the whole folder, or the member from a snapshot",
        path.display()
    )]
    Incomplete { path: PathBuf, entry: String },
    #[error("{} contains a RocksDB database of another program: {reason}", path.display())]
    Foreign { path: PathBuf, reason: &'static str },
    #[error(
        "{} has format {found}, and this version reads formats up to {STEPS_FORMAT}: \
         use the version that wrote it or a newer one",
        path.display()
    )]
    Newer { path: PathBuf, found: u32 },
    #[error(
        "{} belongs to {} of {}, not to {} of {}",
        path.display(), found.member, found.cluster, wanted.member, wanted.cluster
    )]
    OtherOwner { path: PathBuf, found: Owner, wanted: Owner },
    #[error("open the storage engine in {}", path.display())]
    Row { path: PathBuf, source: EngineError },
    #[error("{} contains damaged metadata: {entry}", path.display())]
    Damaged { path: PathBuf, entry: &'static str },
}

impl OpenError {
    /// Whether the files fail a checksum or a read, or some of them are lost. The source of [`OpenError::Row`] says so itself.
    pub fn is_damage(&self) -> bool {
        match self {
            // RocksDB has no kinds for a lost file, or for a manifest that ends early.
            OpenError::Rocks { source, .. } => {
                let losses = ["No such file or directory", "Column family not found"];
                is_damage(source.as_ref())
                    || losses.iter().any(|text| source.as_ref().contains(text))
            }
            error => matches!(error, OpenError::Incomplete { .. } | OpenError::Damaged { .. }),
        }
    }
}

/// The bytes of key and value of each row, by its key in RocksDB.
pub(super) type RowSizes = HashMap<Vec<u8>, u64>;

pub(super) struct Opened {
    pub(super) db: DB,
    pub(super) applied: LogIndex,
    pub(super) contents: Contents,
    pub(super) rows: RowSizes,
    pub(super) has_keyspaces: bool,
    pub(super) mark: StepMark,
    /// `None` for files that are only read.
    pub(super) cache: Option<BlockCache>,
    pub(super) compaction_damage: Option<CompactionDamage>,
}

pub(super) fn open(
    path: &Path,
    options: &RocksOptions,
    owner: Owner,
    rows: &Rows,
) -> Result<Opened, OpenError> {
    create_dir(path)?;
    // RocksDB would replace its text log before it notices.
    check_writable(path)?;
    check_writable(&path.join("LOCK"))?;
    refuse_incomplete(path)?;
    let rocks = |source| OpenError::Rocks { path: path.to_path_buf(), source };
    let cache = BlockCache::concurrent(options);
    let mut database = options.database(path, &cache).map_err(rocks)?;
    if options.has_full_size_files() {
        super::deletion_rate::set(&mut database).map_err(rocks)?;
    }
    let compaction_damage = Some(CompactionDamage::listen(&mut database, path));
    let opening_bytes = opening_buffer_bytes(path, options);
    let families = options.families(&database, &cache.cache, opening_bytes, !rows.is_encrypted());
    let db = DB::open_cf_descriptors(&database, path, families).map_err(|error| {
        match error.kind() {
            // The message about column families that exist and that we did not name.
            ErrorKind::InvalidArgument if error.as_ref().contains("olumn famil") => {
                foreign(path, "it has other column families")
            }
            _ => rocks(error),
        }
    })?;
    if opening_bytes != options.write_buffer_bytes {
        resize_buffers(&db, options.write_buffer_bytes);
    }

    let metadata = Metadata { path, db: &db, rows };
    if metadata.format(owner)? < Some(FORMAT_VERSION) {
        metadata.write_format(owner)?;
    }
    Ok(Opened { cache: Some(cache), compaction_damage, ..read_metadata(db, path, owner, rows)? })
}

/// Opens the files without changing one. Returns `None` if nothing was ever flushed.
pub(super) fn read(
    path: &Path,
    options: &RocksOptions,
    owner: Owner,
    rows: &Rows,
) -> Result<Option<Opened>, OpenError> {
    let exists = path.try_exists().map_err(FileError::new("look for", path))?;
    if !exists || !names_in(path)?.iter().any(|name| has_data(name)) {
        return Ok(None);
    }
    refuse_incomplete(path)?;

    let rocks = |source| OpenError::Rocks { path: path.to_path_buf(), source };
    let db = open_existing(path, options, false).map_err(rocks)?;
    read_metadata(db, path, owner, rows).map(Some)
}

/// Opens files that exist, without compactions.
pub(super) fn open_existing(
    path: &Path,
    options: &RocksOptions,
    is_writable: bool,
) -> Result<DB, rocksdb::Error> {
    let cache = BlockCache::plain(options);
    let mut database = options.database(path, &cache)?;
    database.create_if_missing(false);
    database.create_missing_column_families(false);
    database.set_avoid_unnecessary_blocking_io(false);
    database.set_disable_auto_compactions(true);

    let families = options.families(&database, &cache.cache, options.write_buffer_bytes, false);
    match is_writable {
        true => DB::open_cf_descriptors(&database, path, families),
        false => DB::open_cf_descriptors_read_only(&database, path, families, false),
    }
}

pub(super) fn read_metadata(
    db: DB,
    path: &Path,
    owner: Owner,
    rows: &Rows,
) -> Result<Opened, OpenError> {
    let metadata = Metadata { path, db: &db, rows };
    let (format, mark) = match metadata.format(owner)? {
        Some(STEPS_FORMAT) => metadata.steps()?,
        format => (format.unwrap_or(FORMAT_VERSION), StepMark::default()),
    };
    let has_keyspaces = format == KEYSPACES_FORMAT;
    let applied = metadata.applied()?;
    let mut found = metadata.histories()?;
    let rows = metadata.rows(&mut found)?;
    let mut contents = Contents::default();
    found.into_iter().for_each(|(id, content)| contents.set(id, content));
    Ok(Opened {
        applied,
        contents,
        rows,
        has_keyspaces,
        mark,
        db,
        cache: None,
        compaction_damage: None,
    })
}

/// After a lack of space, RocksDB resumes only with room for a write buffer of the size that it was opened with. On a disk that is
/// too full for the member's reserve, that size is therefore RocksDB's minimum.
fn opening_buffer_bytes(path: &Path, options: &RocksOptions) -> u64 {
    const BUFFER_BYTES_MIN: u64 = 64 << 10;
    let free_bytes = Volume::of(path).free_bytes;
    let has_room = free_bytes / RocksOptions::COMPACTION_BUFFERS >= options.write_buffer_bytes;
    if has_room { options.write_buffer_bytes } else { BUFFER_BYTES_MIN }
}

fn resize_buffers(db: &DB, bytes: u64) {
    for family in layout::FAMILIES.into_iter().filter_map(|name| db.cf_handle(name)) {
        // It takes effect even if the disk has no room for the file that lists the options.
        let _ = db.set_options_cf(family, &[("write_buffer_size", &bytes.to_string())]);
    }
}

/// Without this check, RocksDB would create a new database next to the files of the old one.
fn refuse_incomplete(path: &Path) -> Result<(), OpenError> {
    if path.join("CURRENT").exists() {
        return Ok(());
    }
    // An interrupted creation leaves no files with data.
    match names_in(path)?.into_iter().find(|name| has_data(name)) {
        Some(entry) => Err(OpenError::Incomplete { path: path.to_path_buf(), entry }),
        None => Ok(()),
    }
}

fn has_data(name: &str) -> bool {
    name.ends_with(".sst") || name.ends_with(".blob")
}

fn foreign(path: &Path, reason: &'static str) -> OpenError {
    OpenError::Foreign { path: path.to_path_buf(), reason }
}

/// Reads the metadata of an open database.
struct Metadata<'a> {
    path: &'a Path,
    db: &'a DB,
    rows: &'a Rows,
}

impl Metadata<'_> {
    /// Checks format and owner. Returns `None` for a new database.
    fn format(&self, owner: Owner) -> Result<Option<u32>, OpenError> {
        let Some(format) = self.db.get(FORMAT).map_err(|error| self.rocks(error))? else {
            return self.reject_data().map(|()| None);
        };
        let format = format[..].try_into().map_err(|_| foreign(self.path, "format"))?;
        let format = u32::from_be_bytes(format);
        if format > STEPS_FORMAT {
            return Err(OpenError::Newer { path: self.path.to_path_buf(), found: format });
        }
        let row = self.db.get(OWNER).map_err(|error| self.rocks(error))?;
        let found = row.as_deref().and_then(decode_owner).ok_or(self.damaged("owner"))?;
        if found != owner {
            let path = self.path.to_path_buf();
            return Err(OpenError::OtherOwner { path, found, wanted: owner });
        }
        Ok(Some(format))
    }

    /// The format that the files have without the steps, and their mark.
    fn steps(&self) -> Result<(u32, StepMark), OpenError> {
        let row = self.db.get(STEPS).map_err(|error| self.rocks(error))?.unwrap_or_default();
        let (format, mark) = row.split_first_chunk().ok_or(self.damaged("steps"))?;
        Ok((u32::from_be_bytes(*format), StepMark::decode(mark).ok_or(self.damaged("steps"))?))
    }

    fn reject_data(&self) -> Result<(), OpenError> {
        for name in layout::FAMILIES {
            let family = self.family(name);
            if self.db.iterator_cf(family, IteratorMode::Start).next().is_some() {
                return Err(foreign(self.path, "it has data but no format"));
            }
        }
        Ok(())
    }

    /// Format and owner are flushed together with the first rows of this format.
    fn write_format(&self, owner: Owner) -> Result<(), OpenError> {
        let mut batch = WriteBatch::default();
        batch.put(FORMAT, FORMAT_VERSION.to_be_bytes());
        batch.put(OWNER, encode_owner(owner));
        self.db.write_opt(batch, &without_log()).map_err(|error| self.rocks(error))
    }

    fn applied(&self) -> Result<LogIndex, OpenError> {
        let key = row_key(Scope::default(), Table::Meta, meta::APPLIED);
        let row = self.db.get_cf(self.family(TABLES), &key).map_err(|error| self.rocks(error))?;
        let Some(row) = row else { return Ok(LogIndex(0)) };
        let row = self.rows.open(TABLES, &key, &row).map_err(|error| self.unreadable(error))?;
        Ok(meta::decode_applied(&row).ok_or(self.damaged("applied"))?.index)
    }

    /// Reads the sizes of all rows, and adds them to the sizes of their tables.
    fn rows(&self, contents: &mut HashMap<KeyspaceId, Content>) -> Result<RowSizes, OpenError> {
        let mut rows = RowSizes::new();
        for row in self.db.iterator_cf(self.family(TABLES), IteratorMode::Start) {
            let (row, value) = row.map_err(|error| self.rocks(error))?;
            let (table, _) = layout::parse_row_key(&row).ok_or(self.damaged("key of a row"))?;
            let opened = self.rows.open_table(&row, &value);
            let TableRow { key, value } = opened.map_err(|error| self.unreadable(error))?;
            let bytes = (key.len() + value.len()) as u64;
            let content = contents.entry(Scope::split(&row).0.0).or_default();
            content.size.tables[table.position()].add(bytes);
            rows.insert(row.into_vec(), bytes);
        }
        Ok(rows)
    }

    /// Describes the history of each keyspace that has one.
    fn histories(&self) -> Result<HashMap<KeyspaceId, Content>, OpenError> {
        let mut contents = HashMap::<KeyspaceId, Content>::new();
        for row in self.db.iterator(IteratorMode::Start) {
            let (key, row) = row.map_err(|error| self.rocks(error))?;
            if let (scope, COUNTS) = Scope::split(&key) {
                let history = layout::decode_counts(&row).ok_or(self.damaged("counts"))?;
                let content = contents.entry(scope.0).or_default();
                (content.size.history, content.newest) = (history, self.newest(scope)?);
            }
        }
        Ok(contents)
    }

    fn newest(&self, scope: Scope) -> Result<Version, OpenError> {
        let end = scope.key(&[SCOPED]);
        let mut changes =
            self.db.iterator_cf(self.family(CHANGES), IteratorMode::From(&end, Direction::Reverse));
        let last = changes.next().transpose().map_err(|error| self.rocks(error))?;
        match last.as_ref().map(|(key, _)| Scope::split(key)) {
            Some((found, key)) if found == scope => {
                Ok(HistoryKey::parse(key).ok_or(self.damaged("key of the history"))?.version)
            }
            _ => Ok(Version::default()),
        }
    }

    fn family(&self, name: &str) -> &rocksdb::ColumnFamily {
        self.db.cf_handle(name).expect("every family was opened above")
    }

    fn rocks(&self, source: rocksdb::Error) -> OpenError {
        OpenError::Rocks { path: self.path.to_path_buf(), source }
    }

    fn unreadable(&self, source: EngineError) -> OpenError {
        OpenError::Row { path: self.path.to_path_buf(), source }
    }

    fn damaged(&self, entry: &'static str) -> OpenError {
        OpenError::Damaged { path: self.path.to_path_buf(), entry }
    }
}

/// Write options without RocksDB's own log.
pub(super) fn without_log() -> WriteOptions {
    let mut options = WriteOptions::default();
    options.disable_wal(true);
    options
}

pub(super) fn encode_owner(owner: Owner) -> [u8; 16] {
    (u128::from(owner.cluster.0) << 64 | u128::from(owner.member.0)).to_be_bytes()
}

pub(super) fn decode_owner(row: &[u8]) -> Option<Owner> {
    let (cluster, member) = row.split_first_chunk::<8>()?;
    Some(Owner {
        cluster: ClusterId(u64::from_be_bytes(*cluster)),
        member: MemberId(u64::from_be_bytes(member.try_into().ok()?)),
    })
}
