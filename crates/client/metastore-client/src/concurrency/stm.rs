//! Transactions that read first, then write, and are repeated if another program was faster.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::client::Client;
use crate::error::{Error, Reason};
use crate::kv::{Delete, Get, KeyValue, Put};
use crate::txn::{Compare, Txn, TxnAnswer, TxnResponse};

/// What other programs may change while a transaction runs. The names are those of the Go client.
///
/// ```
/// # testkit::example!(run, client => {
/// use metastore_client::concurrency::Isolation;
///
/// // Nobody else has changed what this transaction has read.
/// let mut stm = client.stm(Isolation::Serializable);
/// let count = stm.get("count").await?.unwrap_or_default().len();
/// stm.put("count", "x".repeat(count + 1));
/// println!("committed: {}", stm.commit().await?);
/// # });
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// No key that was read or is written has been changed since the first read, and all reads are from one revision.
    #[default]
    SerializableSnapshot,
    /// The same without the written keys.
    Serializable,
    /// No key that was read has been changed. The reads may be from different revisions.
    RepeatableReads,
    /// Everything may have been changed.
    ReadCommitted,
}

impl Isolation {
    /// Whether all reads are from one revision.
    fn has_snapshot(self) -> bool {
        matches!(self, Isolation::SerializableSnapshot | Isolation::Serializable)
    }
}

/// A running transaction. See [`Client::stm`].
///
/// ```
/// # testkit::example!(run, client => {
/// use metastore_client::concurrency::{Isolation, Stm};
///
/// async fn double(stm: &mut Stm, key: &str) -> Result<(), metastore_client::Error> {
///     let value = stm.get(key).await?.unwrap_or_default();
///     stm.put(key, [&value[..], &value[..]].concat());
///     Ok(())
/// }
///
/// let mut stm = client.stm(Isolation::default());
/// double(&mut stm, "pattern").await?;
/// println!("committed: {}", stm.commit().await?);
/// # });
/// ```
#[derive(Debug)]
pub struct Stm {
    client: Client,
    isolation: Isolation,
    reads: BTreeMap<Vec<u8>, Read>,
    /// `None` is a deletion.
    writes: BTreeMap<Vec<u8>, Option<Put>>,
    /// The current state of the keys that the last attempt has read.
    prefetched: BTreeMap<Vec<u8>, Read>,
    attempt: Attempt,
    /// What a commit without a result has read and written. The next attempt must do both again.
    unanswered: Option<Box<Stm>>,
}

/// After a failure or a cancellation, a program may repeat that one call or the whole transaction.
/// Neither may apply a change twice, or only in part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Attempt {
    Sound,
    /// The commit has had no result. Another commit repeats it, and other calls begin anew.
    Unanswered,
    /// The writes may build on those of an earlier attempt, so the commit reports a conflict.
    Mixed,
    /// The same, because the revision of the first read was compacted.
    Compacted,
}

#[derive(Clone, Debug)]
struct Read {
    kv: Option<KeyValue>,
    /// The revision of the cluster at that time.
    revision: i64,
}

impl Client {
    /// Begins a transaction that reads first and writes then. It is committed only if no other program has changed the keys in
    /// the meantime, and repeated otherwise:
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// use metastore_client::concurrency::Isolation;
    ///
    /// let mut stm = client.stm(Isolation::default());
    /// let visits = loop {
    ///     let text = stm.get("visits").await?.unwrap_or_default();
    ///     let visits = String::from_utf8_lossy(&text).parse().unwrap_or(0) + 1;
    ///     stm.put("visits", visits.to_string());
    ///     if stm.commit().await? {
    ///         break visits;
    ///     }
    /// };
    /// # });
    /// ```
    #[must_use]
    pub fn stm(&self, isolation: Isolation) -> Stm {
        let (reads, writes, prefetched) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        Stm {
            client: self.clone(),
            isolation,
            reads,
            writes,
            prefetched,
            attempt: Attempt::Sound,
            unanswered: None,
        }
    }

    /// Runs `body` in a transaction, commits it, and returns what `body` has returned. After a
    /// conflict it runs another clone of `body`, which should therefore have no other effects. There
    /// is no limit on the attempts, so put a timeout around it if you need one.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// use metastore_client::Error;
    /// use metastore_client::concurrency::Isolation;
    ///
    /// let count_visit = client.transact(Isolation::default(), async |stm| {
    ///     let text = stm.get("visits").await?.unwrap_or_default();
    ///     let visits = String::from_utf8_lossy(&text).parse().unwrap_or(0) + 1;
    ///     stm.put("visits", visits.to_string());
    ///     Ok::<u64, Error>(visits)
    /// });
    /// println!("you are visitor {}", count_visit.await?);
    /// # });
    /// ```
    ///
    /// # Errors
    /// The error of `body`, in which case nothing is written, or that of [`Stm::commit`]. A commit
    /// that [may have been executed](Error::may_have_been_executed) is never repeated.
    ///
    /// # Cancel safety
    /// If it is cancelled, the transaction may still be written, as a whole and at most once.
    pub async fn transact<T, E: From<Error>>(
        &self,
        isolation: Isolation,
        body: impl AsyncFnOnce(&mut Stm) -> Result<T, E> + Clone,
    ) -> Result<T, E> {
        let mut stm = self.stm(isolation);
        loop {
            // With `AsyncFnMut`, the compiler cannot prove that the caller's future is `Send`.
            let value = match body.clone()(&mut stm).await {
                Ok(value) => value,
                Err(_) if stm.attempt == Attempt::Compacted => {
                    stm.begin(BTreeMap::new());
                    continue;
                }
                Err(error) => return Err(error),
            };

            // `body` has done without a read, and cannot have begun again.
            if stm.attempt == Attempt::Mixed {
                stm.attempt = Attempt::Sound;
            }
            if stm.commit().await? {
                return Ok(value);
            }
        }
    }
}

impl Stm {
    /// The value of a key, as this transaction sees it.
    ///
    /// ```
    /// # testkit::example!(run, stm => {
    /// let balance = stm.get("balance/alice").await?;
    /// let has_account = balance.is_some();
    /// # });
    /// ```
    ///
    /// # Errors
    /// If no member answered, or without the permission.
    ///
    /// # Cancel safety
    /// If it is cancelled after a write, or fails for a temporary reason, the next [`Stm::commit`]
    /// returns `false`. So the program may repeat either this call or the whole transaction.
    pub async fn get(&mut self, key: impl Into<Vec<u8>>) -> Result<Option<Bytes>, Error> {
        self.leave_unanswered();

        let key = key.into();
        if let Some(write) = self.writes.get(&key) {
            return Ok(write.as_ref().map(|put| put.0.value.clone()));
        }
        if let Some(read) = self.reads.get(&key) {
            return Ok(read.kv.as_ref().map(|kv| kv.value.clone()));
        }
        let read = match self.prefetched.remove(&key) {
            Some(read) => read,
            None => self.fetch(&key).await?,
        };
        let value = read.kv.as_ref().map(|kv| kv.value.clone());
        self.reads.insert(key, read);
        Ok(value)
    }

    async fn fetch(&mut self, key: &[u8]) -> Result<Read, Error> {
        let get = match self.isolation.has_snapshot() {
            // The revision of the first read, or the current one.
            true => Get::key(key).revision(self.first_revision().unwrap_or(0)),
            false => Get::key(key).serializable(),
        };

        let attempt = self.attempt;
        if !self.writes.is_empty() {
            self.attempt = Attempt::Mixed;
        }
        let answer = self.client.get(get).await.inspect_err(|error| {
            if error.reason() == Some(Reason::Compacted) {
                self.begin(BTreeMap::new());
                self.attempt = Attempt::Compacted;
            } else if !error.is_temporary() {
                // Another attempt would fail in the same way.
                self.attempt = attempt;
            }
        })?;
        self.attempt = attempt;

        let revision = self.first_revision().unwrap_or(answer.revision);
        Ok(Read { kv: answer.kvs.into_iter().next(), revision })
    }

    fn first_revision(&self) -> Option<i64> {
        self.reads.values().chain(self.prefetched.values()).map(|read| read.revision).min()
    }

    /// Writes a value when the transaction is committed.
    ///
    /// ```
    /// # testkit::example!(run, stm => {
    /// stm.put("greeting", "hello");
    /// assert!(stm.get("greeting").await?.is_some(), "the transaction sees what it writes");
    /// # });
    /// ```
    pub fn put(&mut self, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) {
        self.put_with(Put::new(key, value));
    }

    /// The same with a lease or other options.
    ///
    /// ```
    /// # testkit::example!(run, stm, lease => {
    /// use metastore_client::Put;
    ///
    /// stm.put_with(Put::new("seats/17", "reserved").lease(lease.id));
    /// # });
    /// ```
    pub fn put_with(&mut self, put: Put) {
        self.write(put.0.key.to_vec(), Some(put));
    }

    /// Deletes a key when the transaction is committed.
    ///
    /// ```
    /// # testkit::example!(run, stm => {
    /// // Moves a value to another key.
    /// if let Some(seat) = stm.get("seats/alice").await? {
    ///     stm.delete("seats/alice");
    ///     stm.put("seats/bob", seat);
    /// }
    /// # });
    /// ```
    pub fn delete(&mut self, key: impl Into<Vec<u8>>) {
        self.write(key.into(), None);
    }

    fn write(&mut self, key: Vec<u8>, put: Option<Put>) {
        self.leave_unanswered();
        self.writes.insert(key, put);
    }

    /// Writes everything, in one revision. Returns `false` if another program was faster. Then nothing is written, and the
    /// transaction begins again: read the keys and write the new values.
    ///
    /// ```
    /// # testkit::example!(run, stm => {
    /// loop {
    ///     let open = stm.get("orders/open").await?.unwrap_or_default();
    ///     stm.put("orders/open", [&open[..], b" 42"].concat());
    ///     if stm.commit().await? {
    ///         break;
    ///     }
    /// }
    /// # });
    /// ```
    ///
    /// # Errors
    /// If it was refused, or no member answered. After an error, [`Error::may_have_been_executed`] says whether it may be
    /// written. If so, find that out before you repeat it, for example with [`Client::get`] of a key
    /// that only this transaction writes. The next read or write begins a new attempt, whose commit
    /// returns `false` unless it has read and written the same keys again.
    ///
    /// # Cancel safety
    /// If it is cancelled, the transaction may still be written, as after such an error.
    #[must_use = "if it is false, the transaction must be repeated"]
    pub async fn commit(&mut self) -> Result<bool, Error> {
        if matches!(self.attempt, Attempt::Mixed | Attempt::Compacted) || self.is_partial() {
            // The next attempt need not wait for them again, and its commit compares them.
            let mut reads = std::mem::take(&mut self.reads);
            reads.retain(|_, _| self.isolation != Isolation::ReadCommitted);
            self.begin(reads);
            return Ok(false);
        }

        self.attempt = Attempt::Unanswered;
        let answer = self.client.txn(self.transaction()).await?;

        let succeeded = answer.succeeded;
        self.begin(if succeeded { BTreeMap::new() } else { self.refreshed(answer) });
        Ok(succeeded)
    }

    fn leave_unanswered(&mut self) {
        if self.attempt == Attempt::Unanswered {
            let last = std::mem::replace(self, self.client.stm(self.isolation));
            self.unanswered = Some(Box::new(Stm { unanswered: None, ..last }));
        }
    }

    /// Whether the program may rely on reads or writes from before a commit without a result.
    fn is_partial(&self) -> bool {
        self.unanswered.as_ref().is_some_and(|last| {
            last.reads.keys().any(|key| !self.reads.contains_key(key))
                || last.writes.keys().any(|key| !self.writes.contains_key(key))
        })
    }

    fn begin(&mut self, prefetched: BTreeMap<Vec<u8>, Read>) {
        *self = Stm { prefetched, ..self.client.stm(self.isolation) };
    }

    fn transaction(&self) -> Txn {
        let mut txn = Txn::new();
        for (key, read) in &self.reads {
            if self.isolation != Isolation::ReadCommitted {
                let revision = read.kv.as_ref().map_or(0, |kv| kv.mod_revision);
                txn = txn.when(Compare::mod_revision(key.as_slice()).equals(revision));
            }
            if self.isolation.has_snapshot() {
                txn = txn.otherwise(Get::key(key.as_slice()));
            }
        }
        let first_revision = self.reads.values().map(|read| read.revision).min();
        for (key, write) in &self.writes {
            if let (Isolation::SerializableSnapshot, Some(first)) = (self.isolation, first_revision)
            {
                txn = txn.when(
                    Compare::mod_revision(key.as_slice()).is_less_than(first.saturating_add(1)),
                );
            }
            txn = match write {
                Some(put) => txn.then(put.clone()),
                None => txn.then(Delete::key(key.as_slice())),
            };
        }
        txn
    }

    /// The keys that this attempt has read, as they are now.
    fn refreshed(&self, answer: TxnResponse) -> BTreeMap<Vec<u8>, Read> {
        let revision = answer.revision;
        let keys = self.reads.keys().cloned();
        let reads = answer.answers.into_iter().filter_map(|answer| match answer {
            TxnAnswer::Get(found) => Some(Read { kv: found.kvs.into_iter().next(), revision }),
            _ => None,
        });
        keys.zip(reads).collect()
    }
}
