//! A key that belongs to a lock or a candidate, and disappears with it.

use std::time::{SystemTime, UNIX_EPOCH};

use super::session::Session;
use super::session_keys;
use crate::error::Error;
use crate::kv::{Get, Put};
use crate::txn::{Compare, Txn, TxnOp, TxnResponse};

/// A key with the lease of a session. If it is dropped, also while a call waits, it is deleted in the background.
#[derive(Debug)]
pub(super) struct SessionKey {
    session: Session,
    key: String,
    /// The revision in which it was created; 0 until this is known.
    revision: i64,
    is_deleted: bool,
}

impl SessionKey {
    /// Creates `PREFIX/LEASE`, or takes it over if the lease has it already. Also executes `read` in the same transaction,
    /// whose answer is the second one.
    pub(super) async fn create(
        session: &Session,
        prefix: &str,
        value: &[u8],
        read: impl Into<TxnOp>,
    ) -> Result<(SessionKey, TxnResponse), Error> {
        let mut key = SessionKey::reserve(session, format!("{prefix}/{}", session.lease())).await?;
        let read = read.into();
        let txn = Txn::new()
            .when(Compare::create_revision(key.name()).equals(0))
            .then(Put::new(key.name(), value).lease(session.lease()))
            .then(read.clone())
            .otherwise(Get::key(key.name()))
            .otherwise(read);
        let answer = session.client().txn(txn).await?;
        let existing = answer.get(0).and_then(|found| found.first());
        key.revision = existing.map_or(answer.revision, |kv| kv.create_revision);
        Ok((key, answer))
    }

    /// Creates `PREFIX/TIME`, with a time that no other key has.
    pub(super) async fn create_unique(
        session: &Session,
        prefix: &str,
    ) -> Result<SessionKey, Error> {
        loop {
            let mut key = SessionKey::reserve(session, unique_key(prefix)).await?;
            let txn = Txn::new()
                .when(Compare::version(key.name()).equals(0))
                .then(Put::new(key.name(), "").lease(session.lease()));
            let answer = session.client().txn(txn).await?;
            if answer.succeeded {
                key.revision = answer.revision;
                return Ok(key);
            }
            // It belongs to another program.
            key.is_deleted = true;
        }
    }

    async fn reserve(session: &Session, key: String) -> Result<SessionKey, Error> {
        session.unless_ended(session.keys().reserve(&key)).await?;
        Ok(SessionKey { session: session.clone(), key, revision: 0, is_deleted: false })
    }

    pub(super) fn session(&self) -> &Session {
        &self.session
    }

    pub(super) fn name(&self) -> &str {
        &self.key
    }

    pub(super) fn revision(&self) -> i64 {
        self.revision
    }

    /// The condition that this key exists and was not created again.
    pub(super) fn exists(&self) -> Compare {
        Compare::create_revision(self.name()).equals(self.revision)
    }

    /// Deletes the key. If this fails or is cancelled, it is deleted in the background.
    pub(super) async fn delete(mut self) -> Result<(), Error> {
        session_keys::delete(self.session.client(), &self.key, self.revision).await?;
        self.is_deleted = true;
        Ok(())
    }
}

impl Drop for SessionKey {
    fn drop(&mut self) {
        let keys = self.session.keys();
        match self.revision {
            _ if self.is_deleted => keys.forget(&self.key),
            0 => keys.search(&self.key),
            revision => keys.release(&self.key, revision),
        }
    }
}

/// `PREFIX/TIME` with the current time in nanoseconds.
pub(super) fn unique_key(prefix: &str) -> String {
    let time = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    format!("{prefix}/{}", time.as_nanos())
}
