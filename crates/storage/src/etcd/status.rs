//! What `etcdutl snapshot status` says about a database.

use std::collections::HashSet;

use bbolt::Database;
use state::mvcc::history_key::ChangeId;
use state::mvcc::record::Record;

use super::database::{EtcdDatabase, EtcdError, get, read_key};
use super::{KEY, META, STORAGE_VERSION};

/// Describes a database file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EtcdStatus {
    /// The CRC-32C of all buckets with their entries. Not the hash of the call `HashKV`.
    pub hash: u32,
    pub revision: i64,
    pub live_keys: u64,
    pub size_bytes: u64,
    /// Empty for files of etcd 3.5 and older.
    pub version: String,
}

impl EtcdStatus {
    /// # Errors
    /// The file cannot be read.
    pub fn of(opened: &EtcdDatabase) -> Result<EtcdStatus, EtcdError> {
        let database: &Database = opened.database();
        let (mut hash, mut revision, mut live_keys) = (0, 0, HashSet::new());
        for name in database.bucket_names()? {
            hash = crc32c::crc32c_append(hash, &name);
            let Some(bucket) = database.bucket(&name)? else { continue };
            let mut cursor = bucket.first()?;
            while let Some(entry) = cursor.next()? {
                hash = crc32c::crc32c_append(hash, entry.key);
                hash = crc32c::crc32c_append(hash, entry.value);
                if name != KEY {
                    continue;
                }
                let ChangeId { version, is_deletion } = read_key(entry.key)?;
                revision = version.main.0;
                // A reserved revision counts as a put of the empty key, as in etcd.
                let record = Record::from_wire(version, is_deletion, entry.value);
                let key = record.map_or(Vec::new(), |record| record.key().to_vec());
                if is_deletion {
                    live_keys.remove(&key)
                } else {
                    live_keys.insert(key)
                };
            }
        }
        let version = get(database, META, STORAGE_VERSION)?.unwrap_or_default();
        Ok(EtcdStatus {
            hash,
            revision,
            live_keys: live_keys.len() as u64,
            size_bytes: database.size_bytes(),
            version: String::from_utf8_lossy(&version).into_owned(),
        })
    }
}
