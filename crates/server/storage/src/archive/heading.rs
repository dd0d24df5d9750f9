//! The heading of an encrypted backup: the key that the rest is encrypted with.
//!
//! ```text
//! {"magic":"metastore encrypted backup","format":1,"name":"…540-…500-….increment","data_key":"5a0b…"}   512 bytes
//! parts of 64 KiB, each encrypted and authenticated                              what a plain backup contains
//! ```
//!
//! Each backup has a key of its own, which is encrypted with the first key of the operator. So a backup can be read without
//! anything else from the member that has written it, and with each key that the operator keeps.
//!
//! The name belongs to what is authenticated: a backup does not pass for one with other revisions.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::name::BackupName;
use crate::encryption::{DataKeys, MasterKeys, NoRandomness, random};

/// The length of a heading, with spaces at its end. A plain backup is longer, too.
pub(crate) const HEADING_BYTES: usize = 512;

/// Every heading begins with it, and no plain backup does.
const MAGIC: &str = "metastore encrypted backup";
/// The format that is written, and the newest one that can be read.
const FORMAT: u32 = 1;

pub(crate) struct Heading {
    /// The name under which the backup was stored.
    pub(crate) name: BackupName,
    data_key: String,
}

#[derive(Serialize, Deserialize)]
struct Json {
    magic: String,
    format: u32,
    // A newer format may have other fields.
    #[serde(default)]
    name: String,
    #[serde(default)]
    data_key: String,
}

/// An encrypted backup cannot be decrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    #[error("is encrypted: give its key with --encryption-key-file or --encryption-key-command")]
    Missing,
    #[error("is encrypted with another key")]
    Other,
    #[error("has a damaged heading")]
    Heading,
    #[error("has format {0} of encrypted backups, and this version reads formats up to {FORMAT}")]
    Newer(u32),
    #[error("cannot be decrypted: the system gives no random numbers")]
    NoRandomness,
}

impl Heading {
    /// Begins an encrypted backup: its heading, and the key for its contents.
    pub(super) fn create(
        name: &BackupName,
        master: &MasterKeys,
    ) -> Result<(Vec<u8>, Arc<DataKeys>), NoRandomness> {
        let (name, data_key) = (name.to_string(), random()?);
        let wrapped = master.wrap(name.as_bytes(), &[data_key])?.concat();
        let heading = Json { magic: MAGIC.to_owned(), format: FORMAT, name, data_key: wrapped };
        let mut bytes = serde_json::to_vec(&heading).expect("strings and a number are JSON");
        assert!(bytes.len() < HEADING_BYTES, "a heading has {} bytes", bytes.len());
        bytes.resize(HEADING_BYTES - 1, b' ');
        bytes.push(b'\n');
        Ok((bytes, Arc::new(DataKeys::new(vec![data_key])?)))
    }

    /// Reads the first [`HEADING_BYTES`] of a backup. `None` if it is not encrypted.
    pub(crate) fn read(first: &[u8]) -> Result<Option<Heading>, KeyError> {
        let magic = first.strip_prefix(b"{\"magic\":\"");
        if !magic.is_some_and(|magic| magic.starts_with(MAGIC.as_bytes())) {
            return Ok(None);
        }
        let heading = first.get(..HEADING_BYTES).ok_or(KeyError::Heading)?;
        let json: Json = serde_json::from_slice(heading).map_err(|_| KeyError::Heading)?;
        match json.format {
            FORMAT => {}
            0 => return Err(KeyError::Heading),
            newer => return Err(KeyError::Newer(newer)),
        }
        let name = BackupName::parse(&json.name).ok_or(KeyError::Heading)?;
        Ok(Some(Heading { name, data_key: json.data_key }))
    }

    /// The key of the contents.
    pub(crate) fn open(&self, master: Option<&MasterKeys>) -> Result<Arc<DataKeys>, KeyError> {
        let master = master.ok_or(KeyError::Missing)?;
        let wrapped = std::slice::from_ref(&self.data_key);
        let name = self.name.to_string();
        let unwrapped = master.unwrap(name.as_bytes(), wrapped).ok_or(KeyError::Other)?;
        let keys = DataKeys::new(unwrapped.data_keys);
        Ok(Arc::new(keys.map_err(|NoRandomness| KeyError::NoRandomness)?))
    }
}
