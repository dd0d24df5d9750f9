//! A barrier for a group: all begin together, and all end together.

use super::session::Session;
use super::session_key::SessionKey;
use super::waiting::{wait_for_creation, wait_for_deletion};
use crate::client::Client;
use crate::connection::{Pause, until_answered};
use crate::error::Error;
use crate::kv::{Get, GetResponse, KeyRange, KeyValue, Put, SortOrder, SortTarget};
use crate::txn::Txn;

/// A fixed number of sessions enter together and leave together.
///
/// ```
/// # testkit::example!(run_until_it_waits, client => {
/// use metastore_client::concurrency::{DoubleBarrier, Session};
///
/// let session = Session::start(&client).await?;
/// let participant = DoubleBarrier::new(&session, "benchmark", 3).enter().await?;
/// println!("all three have begun");
/// participant.leave().await?;
/// println!("all three have finished");
/// # });
/// ```
#[derive(Clone, Debug)]
pub struct DoubleBarrier {
    session: Session,
    name: String,
    count: usize,
}

/// A session that has entered a [`DoubleBarrier`]. Dropping it leaves without waiting for the others.
///
/// ```
/// # testkit::example!(run, participant => {
/// println!("all have begun");
/// participant.leave().await?;
/// println!("all have finished");
/// # });
/// ```
#[derive(Debug)]
#[must_use = "a dropped participant has left"]
pub struct Participant {
    key: SessionKey,
    name: String,
    /// The revision in which all had entered. Younger keys wait for the next group.
    opened: i64,
}

impl DoubleBarrier {
    /// The barrier with this name, for `count` sessions.
    ///
    /// ```
    /// # testkit::example!(run, session => {
    /// # use metastore_client::concurrency::DoubleBarrier;
    /// let players = DoubleBarrier::new(&session, "games/7", 4);
    /// # });
    /// ```
    pub fn new(session: &Session, name: impl Into<String>, count: usize) -> DoubleBarrier {
        DoubleBarrier { session: session.clone(), name: name.into(), count }
    }

    /// Waits until all others enter.
    ///
    /// ```
    /// # testkit::example!(run_until_it_waits, session => {
    /// use metastore_client::Error;
    /// use metastore_client::concurrency::DoubleBarrier;
    ///
    /// match DoubleBarrier::new(&session, "games/7", 4).enter().await {
    ///     Err(Error::BarrierFull) => println!("the game has begun without you"),
    ///     player => player?.leave().await?,
    /// }
    /// # });
    /// ```
    ///
    /// # Errors
    /// [`Error::BarrierFull`] if enough sessions have entered already;
    /// [`Error::SessionExpired`] if the session has ended.
    ///
    /// # Cancel safety
    /// If it is cancelled, the session leaves in the background. The others may have counted it,
    /// and then go on without it.
    pub async fn enter(&self) -> Result<Participant, Error> {
        self.session.unless_ended(self.enter_and_wait()).await
    }

    async fn enter_and_wait(&self) -> Result<Participant, Error> {
        let client = self.session.client();
        if self.count_entered().await? >= self.count {
            return Err(Error::BarrierFull);
        }

        let prefix = format!("{}/waiters", self.name);
        let key = SessionKey::create_unique(&self.session, &prefix).await?;
        let entered = until_answered(|| participants(client, &self.name, i64::MAX)).await?;

        let ready = format!("{}/ready", self.name);
        let opened = match self.count.checked_sub(1).and_then(|last| entered.kvs.get(last)) {
            // Others were faster.
            Some(last) if last.create_revision < key.revision() => {
                key.delete().await?;
                return Err(Error::BarrierFull);
            }
            Some(last) if last.create_revision == key.revision() => {
                // The condition keeps a late request from opening the barrier for the next group.
                let open = Txn::new().when(key.exists()).then(Put::new(ready, ""));
                let opened = until_answered(|| client.repeatable_txn(open.clone())).await?;
                opened.succeeded.then_some(opened.revision).ok_or(Error::SessionExpired)?
            }
            _ => wait_for_creation(client, &ready, key.revision()).await?,
        };
        Ok(Participant { key, name: self.name.clone(), opened })
    }

    /// First waits until the keys of this session's cancelled calls are deleted.
    async fn count_entered(&self) -> Result<usize, Error> {
        let mut pause = Pause::new();
        loop {
            let entered = participants(self.session.client(), &self.name, i64::MAX).await?.kvs;
            if !entered.iter().any(|kv| self.session.keys().is_dropped(&kv.key_str())) {
                return Ok(entered.len());
            }
            pause.wait().await;
        }
    }
}

/// The keys of the sessions that have entered up to this revision, the first one first.
async fn participants(client: &Client, name: &str, revision: i64) -> Result<GetResponse, Error> {
    let all = Get::range(KeyRange::prefix(format!("{name}/waiters")))
        .sort(SortTarget::CreateRevision, SortOrder::Ascending)
        .max_create_revision(revision);
    client.get(all).await
}

impl Participant {
    /// Waits until all others leave. If one of them fails, it counts as having left when its session ends.
    ///
    /// ```
    /// # testkit::example!(run, participant => {
    /// println!("my part of the table is sorted");
    /// participant.leave().await?;
    /// println!("the whole table is sorted");
    /// # });
    /// ```
    ///
    /// # Errors
    /// If it was refused, or no member answered.
    ///
    /// # Cancel safety
    /// If it is cancelled, the session leaves in the background without waiting for the others.
    pub async fn leave(self) -> Result<(), Error> {
        let Participant { key, name, opened } = self;
        let client = key.session().client().clone();
        let own = key.name().to_owned();
        let is_own = |other: &KeyValue| other.key == own;
        // The first one stays until all others have left, who wait for it.
        let mut others = participants(&client, &name, opened).await?;
        while let [first, .., last] = others.kvs.as_slice()
            && is_own(first)
        {
            wait_for_deletion(&client, last, others.revision).await?;
            others = participants(&client, &name, opened).await?;
        }
        if others.first().is_some_and(is_own) {
            client.delete(format!("{name}/ready")).await?;
            return key.delete().await;
        }
        key.delete().await?;
        while let Some(first) = others.first() {
            wait_for_deletion(&client, first, others.revision).await?;
            others = participants(&client, &name, opened).await?;
        }
        Ok(())
    }
}
