//! What `etcdutl snapshot status` says about a database.

use std::collections::HashSet;

use etcd_files::schema::{Change, Error, KEY};

use super::database::{EtcdDatabase, EtcdError, record_of};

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
        let database = opened.database();
        let (mut hash, mut revision, mut live_keys) = (0, 0, HashSet::new());
        for name in database.file().bucket_names().map_err(Error::Read)? {
            hash = crc32c::crc32c_append(hash, &name);
            let mut rows = database.rows(&String::from_utf8_lossy(&name))?;
            while let Some(entry) = rows.next()? {
                hash = crc32c::crc32c_append(hash, entry.key);
                hash = crc32c::crc32c_append(hash, entry.value);
                if name != KEY {
                    continue;
                }
                let change = Change::parse(entry)?;
                revision = change.revision;
                // A reserved revision counts as a put of the empty key, as in etcd.
                let key = record_of(change).map_or(Vec::new(), |record| record.key().to_vec());
                if change.is_deletion {
                    live_keys.remove(&key)
                } else {
                    live_keys.insert(key)
                };
            }
        }
        Ok(EtcdStatus {
            hash,
            revision,
            live_keys: live_keys.len() as u64,
            size_bytes: database.file().size_bytes(),
            version: database.version()?,
        })
    }
}
