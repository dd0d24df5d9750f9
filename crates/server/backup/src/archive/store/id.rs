//! The id of a store, which shows whether the same address leads two members to the same place.
//!
//! ```text
//! .store-5c09e1a7d2b4f688      an empty file alongside the directories of the clusters
//! ```
//!
//! The name has the id, so that no object is ever replaced or read. Members that begin together
//! may each write one, and the lowest counts. The dot keeps it out of `STORE/*`.

use anyhow::{Context as _, Result, anyhow};
use object_store::PutPayload;

use super::BackupStore;
use crate::archive::permissions;

const ID_PREFIX: &str = ".store-";

impl BackupStore {
    /// Returns the id, which a store gets at the first call.
    pub(in crate::archive) async fn id(&self) -> Result<u64> {
        if let Some(id) = self.stored_id().await? {
            return Ok(id);
        }

        let id = getrandom::u64().map_err(|error| anyhow!("get a random number: {error}"))?;
        let name = format!("{ID_PREFIX}{id:016x}");
        let path = self.prefix.clone().join(name.as_str());

        if let Some(directory) = &self.directory {
            permissions::create_directory(directory).with_context(|| format!("write {path}"))?;
        }
        let written = self.access()?.uploader.put(&path, PutPayload::new()).await;
        written.with_context(|| format!("write {path}"))?;

        Ok(self.stored_id().await?.unwrap_or(id))
    }

    async fn stored_id(&self) -> Result<Option<u64>> {
        let files = self.list(&self.prefix, "").await?.files;
        let ids = files.keys().filter_map(|name| name.strip_prefix(ID_PREFIX));

        Ok(ids.filter_map(|id| u64::from_str_radix(id, 16).ok()).min())
    }
}
