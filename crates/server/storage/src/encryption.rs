//! Encrypts what a member writes to its files, if the operator gives it a key.
//!
//! ```text
//!   MasterKeys ─▶ data keys, encrypted in the MANIFEST ─▶ key of this run ─▶ unit │ tag │ run │ nonce │
//!   the operator's         one for each rotation           new at each start   └ 44 bytes: the seal ─┘
//! ```
//!
//! A *unit* is what is encrypted and authenticated as a whole: a record of the log, a part of a snapshot or of a backup, a row
//! of RocksDB. Nothing is encrypted in two steps, and no unit is changed after it was written.
//!
//! A nonce must never repeat under one key. So every run of the process has its own key, which follows from the data
//! key and 16 random bytes, and counts its units. A copy of the directory that is started twice has two keys.
//!
//! This module does not know files; `docs/design/encryption.md` explains how each of them uses it.

mod master_keys;
mod sealed_file;

use std::collections::HashMap;
use std::fmt;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};
use aws_lc_rs::hmac::{self, HMAC_SHA256};
use aws_lc_rs::rand::{SecureRandom, SystemRandom};

use crate::limits::DATA_KEYS_MAX;

pub(crate) use master_keys::Unwrapped;
pub use master_keys::{MasterKeys, MasterKeysError};
pub(crate) use sealed_file::{
    SealedPieces, SealedReader, SealedWriter, content_bytes, sealed_bytes,
};

/// Keys of earlier runs that are kept in memory, 600 bytes each. Another one is derived within microseconds.
const RUN_KEYS_MAX: usize = 1024;

/// Bytes that follow the ciphertext of a unit.
pub(crate) const SEAL_BYTES: usize = 44;
const TAG_BYTES: usize = 16;
const _: () = assert!(SEAL_BYTES == replication::wal::record::SEAL_BYTES);

type DataKey = [u8; 32];

/// The bytes of a unit are not those that this member has encrypted in this place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the encrypted bytes were changed, or encrypted with another key")]
pub struct NotAuthentic;

impl From<NotAuthentic> for io::Error {
    fn from(error: NotAuthentic) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, error)
    }
}

/// The system gives no random numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("get random numbers from the system")]
pub struct NoRandomness;

/// The keys of a data directory, for all threads.
pub struct DataKeys {
    table: ArcSwap<KeyTable>,
    /// For names that rows are found by. It never changes, or the rows would be lost.
    #[cfg_attr(not(feature = "rocksdb"), allow(dead_code, reason = "RocksDB hides names with it"))]
    names: hmac::Key,
}

#[derive(Clone)]
struct KeyTable {
    /// Oldest first; never empty. The last one encrypts.
    data_keys: Vec<DataKey>,
    /// The run that encrypts now.
    current: Arc<Run>,
    /// Keys of runs whose units were decrypted lately.
    opened: HashMap<RunId, Arc<LessSafeKey>>,
}

/// Identifies the key of one run of the process.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct RunId {
    /// An index in [`KeyTable::data_keys`].
    data_key: u32,
    random: [u8; 16],
}

struct Run {
    id: RunId,
    key: LessSafeKey,
    /// Units that were encrypted.
    count: AtomicU64,
}

impl DataKeys {
    /// `data_keys` has at least one key, the oldest first.
    pub(crate) fn new(data_keys: Vec<DataKey>) -> Result<DataKeys, NoRandomness> {
        let first = data_keys.first().expect("an encrypted directory has a data key");
        let names = hmac::Key::new(HMAC_SHA256, first);
        let current = Arc::new(Run::begin(&data_keys)?);
        let table = KeyTable { data_keys, current, opened: HashMap::new() };
        Ok(DataKeys { table: ArcSwap::from_pointee(table), names })
    }

    /// Encrypts a unit in place. Its last [`SEAL_BYTES`] are space for the seal.
    ///
    /// Only the same `context` can decrypt it: it says what the unit is, and where it belongs.
    pub(crate) fn seal(&self, context: &[u8], unit: &mut [u8]) {
        let table = self.table.load();
        let Run { id, key, count } = &*table.current;
        let count = count.fetch_add(1, Ordering::Relaxed);
        let end = unit.len().checked_sub(SEAL_BYTES).expect("a unit has space for its seal");
        let (text, seal) = unit.split_at_mut(end);
        let tag = key.seal_in_place_separate_tag(nonce(count), Aad::from(context), text);
        let tag = tag.expect("a unit is shorter than 64 GiB");
        seal[..TAG_BYTES].copy_from_slice(tag.as_ref());
        seal[16..20].copy_from_slice(&id.data_key.to_le_bytes());
        seal[20..36].copy_from_slice(&id.random);
        seal[36..].copy_from_slice(&count.to_le_bytes());
    }

    /// Decrypts a unit in place, and returns its contents. The seal is left as it is.
    pub(crate) fn open<'a>(
        &self,
        context: &[u8],
        unit: &'a mut [u8],
    ) -> Result<&'a mut [u8], NotAuthentic> {
        let end = unit.len().checked_sub(SEAL_BYTES).ok_or(NotAuthentic)?;
        let (sealed, rest) = unit.split_at_mut(end + TAG_BYTES);
        let (data_key, rest) = rest.split_first_chunk::<4>().ok_or(NotAuthentic)?;
        let (random, count) = rest.split_first_chunk::<16>().ok_or(NotAuthentic)?;
        let count = u64::from_le_bytes(count.try_into().map_err(|_| NotAuthentic)?);
        let id = RunId { data_key: u32::from_le_bytes(*data_key), random: *random };
        let (nonce, context) = (nonce(count), Aad::from(context));
        let table = self.table.load();
        let text = if id == table.current.id {
            table.current.key.open_in_place(nonce, context, sealed)
        } else if let Some(key) = table.opened.get(&id) {
            key.open_in_place(nonce, context, sealed)
        } else {
            let data_key = usize::try_from(id.data_key).ok().and_then(|at| table.data_keys.get(at));
            let key = Arc::new(id.key(data_key.ok_or(NotAuthentic)?));
            let text = key.open_in_place(nonce, context, sealed);
            if text.is_ok() {
                self.remember(id, &key);
            }
            text
        };
        text.map_err(|_| NotAuthentic)
    }

    /// A name for a row that does not tell the name it stands for.
    #[cfg_attr(not(feature = "rocksdb"), allow(dead_code, reason = "RocksDB hides names with it"))]
    pub(crate) fn digest(&self, table: u8, name: &[u8]) -> [u8; 16] {
        let mut digest = hmac::Context::with_key(&self.names);
        digest.update(&[table]);
        digest.update(name);
        *digest.sign().as_ref().first_chunk().expect("SHA-256 has 32 bytes")
    }

    fn remember(&self, id: RunId, key: &Arc<LessSafeKey>) {
        self.table.rcu(|table| {
            let mut table = KeyTable::clone(table);
            if table.opened.len() >= RUN_KEYS_MAX {
                table.opened.clear();
            }
            table.opened.insert(id, Arc::clone(key));
            table
        });
    }

    /// The data keys after a rotation: a new one for what is written from now on, unless there are too many.
    pub(crate) fn next_data_keys(&self) -> Result<Vec<DataKey>, NoRandomness> {
        let mut data_keys = self.table.load().data_keys.clone();
        if data_keys.len() < DATA_KEYS_MAX {
            data_keys.push(random()?);
        }
        Ok(data_keys)
    }

    /// Encrypts with the last of these keys from now on. The others are those that were there before.
    pub(crate) fn replace(&self, data_keys: &[DataKey]) -> Result<(), NoRandomness> {
        let current = Arc::new(Run::begin(data_keys)?);
        self.table.rcu(|table| KeyTable {
            data_keys: data_keys.to_vec(),
            current: Arc::clone(&current),
            opened: table.opened.clone(),
        });
        Ok(())
    }
}

impl Run {
    fn begin(data_keys: &[DataKey]) -> Result<Run, NoRandomness> {
        let last = data_keys.len() - 1;
        let data_key = u32::try_from(last).expect("there are at most DATA_KEYS_MAX");
        let id = RunId { data_key, random: random()? };
        Ok(Run { id, key: id.key(&data_keys[last]), count: AtomicU64::new(0) })
    }
}

impl RunId {
    fn key(&self, data_key: &DataKey) -> LessSafeKey {
        let key = Salt::new(HKDF_SHA256, &self.random).extract(data_key);
        let key = key.expand(&[b"metastore files"], &AES_256_GCM);
        LessSafeKey::new(UnboundKey::from(key.expect("an AES key is shorter than 255 hashes")))
    }
}

fn nonce(count: u64) -> Nonce {
    let mut nonce = [0; 12];
    nonce[..8].copy_from_slice(&count.to_le_bytes());
    Nonce::assume_unique_for_key(nonce)
}

pub(crate) fn random<const N: usize>() -> Result<[u8; N], NoRandomness> {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).map_err(|_| NoRandomness)?;
    Ok(bytes)
}

impl fmt::Debug for DataKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DataKeys").finish_non_exhaustive()
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn data_keys() -> Arc<DataKeys> {
        Arc::new(DataKeys::new(vec![[7; 32]]).expect("random numbers"))
    }

    fn seal(keys: &DataKeys, text: &[u8]) -> Vec<u8> {
        let mut unit = [text, &[0; SEAL_BYTES]].concat();
        keys.seal(b"here", &mut unit);
        unit
    }

    #[test]
    fn a_unit_opens_in_its_place_and_nowhere_else() {
        let keys = data_keys();
        let unit = seal(&keys, b"secret");
        assert_eq!(unit.len(), 6 + SEAL_BYTES);
        assert!(!unit.windows(6).any(|part| part == b"secret"));
        assert_eq!(keys.open(b"here", &mut unit.clone()), Ok(&mut b"secret".to_vec()[..]));
        assert_eq!(keys.open(b"there", &mut unit.clone()), Err(NotAuthentic));
        for at in 0..unit.len() {
            let mut damaged = unit.clone();
            damaged[at] ^= 1;
            assert_eq!(keys.open(b"here", &mut damaged), Err(NotAuthentic), "byte {at}");
            assert_eq!(keys.open(b"here", &mut unit[..at].to_vec()), Err(NotAuthentic));
        }
    }

    #[test]
    fn equal_texts_have_different_units_in_one_run_and_in_two() {
        let (first, second) = (data_keys(), data_keys());
        let units = [seal(&first, b"text"), seal(&first, b"text"), seal(&second, b"text")];
        for (at, unit) in units.iter().enumerate() {
            assert!(units[at + 1..].iter().all(|other| other[..4] != unit[..4]));
            // Also by the run that has not written it.
            assert_eq!(second.open(b"here", &mut unit.clone()), Ok(&mut b"text".to_vec()[..]));
        }
    }

    #[test]
    fn a_rotation_keeps_what_was_written_before_readable() {
        let keys = data_keys();
        let (before, name) = (seal(&keys, b"before"), keys.digest(1, b"ada"));
        let next = keys.next_data_keys().expect("random numbers");
        keys.replace(&next).expect("random numbers");
        let after = seal(&keys, b"after");
        let restarted = DataKeys::new(next).expect("random numbers");
        for keys in [&*keys, &restarted] {
            assert_eq!(keys.open(b"here", &mut before.clone()), Ok(&mut b"before".to_vec()[..]));
            assert_eq!(keys.open(b"here", &mut after.clone()), Ok(&mut b"after".to_vec()[..]));
            assert_eq!(keys.digest(1, b"ada"), name);
        }
        let old = data_keys();
        assert_eq!(old.open(b"here", &mut after.clone()), Err(NotAuthentic), "it has a new key");
    }
}
