//! Says what kind of data an etcd directory has, without reading all of it.
//!
//! ```text
//! old/member/snap/db ─▶ "version 3.6, revision 41, 20480 bytes"
//! ```

use std::fmt;
use std::fs::File;
use std::path::Path;

use bbolt::{Database, ReadError};
use state::Revision;
use state::mvcc::history_key::HistoryKey;

use super::database::{EtcdError, get};
use super::{CLUSTER, CLUSTER_VERSION, KEY, MEMBERS};

/// The database of an etcd that may have more in its log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundDatabase {
    /// `major.minor.patch`; empty if the members had not agreed on one yet.
    pub version: String,
    pub revision: i64,
    pub size_bytes: u64,
    pub members_count: usize,
}

impl FoundDatabase {
    /// Reads the database of a data directory. An etcd that still runs may change it meanwhile.
    ///
    /// # Errors
    /// There is none, or it cannot be read.
    pub fn in_data_dir(path: &Path) -> Result<FoundDatabase, EtcdError> {
        let file = File::open(path.join("member").join("snap").join("db"));
        let file = file.map_err(|source| ReadError::Io { page: 0, source })?;
        let database = Database::open(file)?;
        let version = get(&database, CLUSTER, CLUSTER_VERSION)?.unwrap_or_default();
        Ok(FoundDatabase {
            version: String::from_utf8_lossy(&version).into_owned(),
            revision: newest_revision(&database)?,
            size_bytes: database.size_bytes(),
            members_count: count_members(&database)?,
        })
    }
}

fn count_members(database: &Database) -> Result<usize, EtcdError> {
    let Some(members) = database.bucket(MEMBERS.as_bytes())? else { return Ok(0) };
    let (mut cursor, mut count) = (members.first()?, 0);
    while cursor.next()?.is_some() {
        count += 1;
    }
    Ok(count)
}

/// Finds the end of the history by bisection: a bucket can only be read forwards.
fn newest_revision(database: &Database) -> Result<i64, EtcdError> {
    let history = database.bucket(KEY.as_bytes())?.ok_or(EtcdError::NotEtcd)?;
    let (mut newest, mut beyond) = (0, i64::MAX);
    while beyond - newest > 1 {
        let middle = newest + (beyond - newest) / 2;
        match history.seek(&HistoryKey::first_of(Revision(middle)))?.next()? {
            Some(_) => newest = middle,
            None => beyond = middle,
        }
    }
    Ok(newest)
}

impl fmt::Display for FoundDatabase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let FoundDatabase { version, revision, size_bytes, .. } = self;
        if let Some((minor, _)) = version.rsplit_once('.') {
            write!(f, "version {minor}, ")?;
        }
        write!(f, "revision {revision}, {size_bytes} bytes")
    }
}
