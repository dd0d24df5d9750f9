//! A key that belongs to a lock or a candidate, and disappears with it.

use std::sync::OnceLock;
use std::time::{SystemTime, UNIX_EPOCH};

use tokio::sync::watch;

use super::session::Session;
use super::session_keys;
use super::waiting::{wait_for_deletion, wait_until_gone};
use crate::connection::{Task, until_answered};
use crate::error::Error;
use crate::kv::{Get, KeyRange, KeyValue, Put, SortOrder, SortTarget};
use crate::txn::{Compare, Txn, TxnOp, TxnResponse};

/// A key with the lease of a session. If it is dropped, also while a call waits, it is deleted in the background.
#[derive(Debug)]
pub(super) struct SessionKey {
    session: Session,
    key: String,
    /// The revision in which it was created; 0 until this is known.
    revision: i64,
    is_deleted: bool,
    /// It begins with the first call of [`SessionKey::lost`], and outlasts its cancellation.
    deletion: OnceLock<DeletionWatch>,
}

#[derive(Debug)]
struct DeletionWatch {
    /// Nothing is sent: it closes when the key is gone.
    exists: watch::Receiver<()>,
    _task: Task,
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
        let answer = session.unless_ended(session.client().txn(txn)).await?;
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
            let answer = session.unless_ended(session.client().txn(txn)).await?;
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
        Ok(SessionKey {
            session: session.clone(),
            key,
            revision: 0,
            is_deleted: false,
            deletion: OnceLock::new(),
        })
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

    /// Waits until there are no keys under the prefix that are older than this one. It watches only the youngest of them, so that
    /// each release wakes one waiter.
    pub(super) async fn wait_for_older(&self, prefix: &str) -> Result<(), Error> {
        let client = self.session().client();
        let youngest = Get::range(KeyRange::prefix(prefix))
            .sort(SortTarget::CreateRevision, SortOrder::Descending)
            .max_create_revision(self.revision() - 1)
            .limit(1);
        self.session()
            .unless_ended(async {
                loop {
                    let answer = until_answered(|| client.get(youngest.clone())).await?;
                    let Some(other) = answer.first() else { break };
                    wait_for_deletion(client, other, answer.revision).await?;
                }
                let found = until_answered(|| client.get(self.name())).await?;
                let is_same = |kv: &KeyValue| kv.create_revision == self.revision();
                found.first().is_some_and(is_same).then_some(()).ok_or(Error::SessionExpired)
            })
            .await
    }

    /// Waits until the session has ended, or somebody has deleted the key. Cancel safe.
    pub(super) async fn lost(&self) {
        let deleted = async {
            let deletion = self.deletion.get_or_init(|| self.watch_deletion());
            let _ = deletion.exists.clone().changed().await;
        };

        tokio::select! {
            biased;
            () = self.session.ended() => {}
            () = deleted => {}
        }
    }

    fn watch_deletion(&self) -> DeletionWatch {
        let (sender, exists) = watch::channel(());
        let client = self.session.client().clone();
        let key = self.key.clone();
        let created = self.revision;

        let task = Task::start(async move {
            wait_until_gone(&client, &key, created).await;
            drop(sender);
        });
        DeletionWatch { exists, _task: task }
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
