//! Hashes of the data, which members compare.
//!
//! ```text
//! GET …/hash/APPLIED/REVISION     {"hash":3721402,"compact_revision":-1,"revision":17}
//! ```
//!
//! The answer covers the history up to a revision of the member that asks. That member has applied the log up to an entry, and
//! the other one answers when it has done so as well: if it lacks the revision then, its data differs.
//!
//! No value is read for a hash, and one thread at a time computes it.

use std::io;
use std::time::Instant;

use bytes::Bytes;
use http::StatusCode;
use http_body_util::{BodyExt as _, Empty};
use serde::{Deserialize, Serialize};
use state::mvcc::hash::{HashKv, hash_kv};
use state::mvcc::range::ReadError;
use state::view::Reader;
use state::{LogIndex, MemberId};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{sleep, timeout};

use super::outgoing::{ConnectError, Link, connect, request, spawn_connection};
use super::{PATH, Peers, lock};
use crate::config::Url;
use crate::limits::{HASH_ANSWER_MAX, HASH_APPLY_MAX, HASH_POLL};

/// A hash of the history, as HashKV computes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DataHash {
    pub hash: u32,
    /// Hashes can be compared if this is equal.
    pub compact_revision: i64,
    /// The last revision that it covers.
    pub revision: i64,
}

/// A member cannot hash its data.
#[derive(Debug, thiserror::Error)]
pub enum HashError {
    #[error("this member has not applied the log as far as the one that asks")]
    Behind,
    #[error("read the checksums")]
    Read(#[from] ReadError),
    #[error("start a thread")]
    Thread(#[from] io::Error),
    #[error("the thread panicked")]
    Panicked,
}

/// Another member has not told its hash.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AskError {
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error("ask for a hash")]
    Http(#[from] hyper::Error),
    #[error("the other member answers {0}")]
    Refused(StatusCode),
    #[error("read the answer")]
    Answer(#[from] serde_json::Error),
    #[error("no answer within {HASH_ANSWER_MAX:?}")]
    Late,
    #[error("the member has no valid URL")]
    NoUrl,
}

/// Hashes the history up to `revision`, or up to the newest one if that is lower.
///
/// # Errors
/// The revision is compacted, or the member cannot compute it.
pub async fn hash_up_to(reader: &Reader, revision: i64) -> Result<DataHash, HashError> {
    // One at a time. A request that is cancelled while it waits starts no thread.
    static THREAD: Semaphore = Semaphore::const_new(1);
    let permit = THREAD.acquire().await.expect("it is never closed");
    let (reply, hashed) = oneshot::channel();
    let reader = reader.clone();
    let thread = std::thread::Builder::new().name("hash".to_owned());
    thread.spawn(move || drop((reply.send(hash(&reader, revision)), permit)))?;
    let hashed = hashed.await.map_err(|_| HashError::Panicked)??;
    let HashKv { hash, compact_revision, hash_revision: revision, .. } = hashed;
    Ok(DataHash { hash, compact_revision, revision })
}

fn hash(reader: &Reader, revision: i64) -> Result<HashKv, ReadError> {
    if reader.revision().0 <= revision {
        // Not by its number: members that have restarted since a compaction would answer with another hash.
        let newest = hash_kv(reader, 0)?;
        if newest.hash_revision <= revision {
            return Ok(newest);
        }
    }
    hash_kv(reader, revision)
}

/// The hash for another member.
pub(super) async fn answer(
    reader: &Reader,
    applied: LogIndex,
    revision: i64,
) -> Result<DataHash, HashError> {
    let begun = Instant::now();
    while reader.published().applied < applied {
        if begun.elapsed() > HASH_APPLY_MAX {
            return Err(HashError::Behind);
        }
        sleep(HASH_POLL).await;
    }
    hash_up_to(reader, revision).await
}

impl Peers {
    /// Asks another member for the hash of its history up to `revision`, once it has applied the entry `applied`.
    ///
    /// # Errors
    /// It cannot be reached, is behind, or has compacted further.
    pub(crate) async fn hash_of(
        &self,
        member: MemberId,
        applied: LogIndex,
        revision: i64,
    ) -> Result<DataHash, AskError> {
        let urls = lock(&self.0.links).get(&member).map(Link::urls).unwrap_or_default();
        let path = format!("{PATH}/hash/{}/{revision}", applied.0);
        let mut failed = AskError::NoUrl;
        for url in urls {
            match timeout(HASH_ANSWER_MAX, ask(self, member, &url, &path)).await {
                Ok(Ok(hash)) => return Ok(hash),
                Ok(Err(error)) => failed = error,
                Err(_) => failed = AskError::Late,
            }
        }
        Err(failed)
    }
}

async fn ask(peers: &Peers, to: MemberId, url: &Url, path: &str) -> Result<DataHash, AskError> {
    let (mut sender, connection) = connect::<Empty<Bytes>>(peers, url).await?;
    let _connected = spawn_connection(connection);
    let request = request(peers, to, url, "GET", path).body(Empty::new());
    let answer = sender.send_request(request.expect("all parts are valid")).await?;
    if !answer.status().is_success() {
        return Err(AskError::Refused(answer.status()));
    }
    Ok(serde_json::from_slice(&answer.into_body().collect().await?.to_bytes())?)
}
