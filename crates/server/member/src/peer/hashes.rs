//! Digests of the data, which members compare.
//!
//! ```text
//! GET …/hash/APPLIED/REVISION[/KEYSPACE]
//! {"hash":3721402,"compact_revision":-1,"revision":17,"parts":{"compaction":{"value":0,"since":3},"users_and_roles":…,"leases":…}}
//! ```
//!
//! The response covers the history up to a revision of the member that asks. That member has applied the log up to an entry, and
//! the other one responds when it has done so as well: if it lacks the revision then, its data differs.
//! From level 4 on, a response also has the `version` of the member, and the `term_id` of that entry: a member with
//! another history is no witness.
//!
//! No value is read for a digest, and one thread at a time computes it.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::ensure;
use http::Response;
use hyper::body::Incoming;
use replication::comparison::{HistoryHash, MemberDigest};
use serde::{Deserialize, Serialize};
use state::digest::{Digest, Part, Parts, digest};
use state::view::Reader;
use state::{FormatLevel, KeyspaceId, LogIndex, MemberId};
use thread_group::Local;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::sleep;

use super::{PATH, Peers};
use crate::peer::requests::read_ok;

/// How long a member that is asked for a hash may take to apply what the other one has applied.
const HASH_APPLY_MAX: Duration = Duration::from_secs(2);

/// How often it checks whether it has.
const HASH_POLL: Duration = Duration::from_millis(5);

/// How long the member that asks waits for the hash.
const HASH_ANSWER_MAX: Duration = Duration::from_secs(10);
const _: () = assert!(HASH_APPLY_MAX.as_nanos() < HASH_ANSWER_MAX.as_nanos());

/// Bytes of a response: many times what its numbers take.
const RESPONSE_BYTES_MAX: usize = 64 << 10;

#[derive(Serialize, Deserialize)]
struct DigestJson {
    hash: u32,
    compact_revision: i64,
    revision: i64,
    parts: PartsJson,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    term_id: Option<u64>,
}

#[derive(Serialize, Deserialize)]
struct PartsJson {
    compaction: PartJson,
    users_and_roles: PartJson,
    leases: PartJson,
}

#[derive(Serialize, Deserialize)]
struct PartJson {
    value: u64,
    since: u64,
}

/// A member cannot hash its data.
#[derive(Debug, thiserror::Error)]
pub enum HashError {
    #[error("this member has not applied the log as far as the one that asks")]
    Behind,
    #[error("the keyspace has been deleted")]
    Deleted,
    #[error("this member is installing a snapshot")]
    Unloaded,
    #[error("start a thread")]
    Thread(#[from] io::Error),
    #[error("the thread panicked")]
    Panicked,
}

/// See [`digest`].
///
/// # Errors
/// The member cannot compute it.
pub async fn digest_up_to(reader: &Reader, revision: i64) -> Result<Digest, HashError> {
    // One at a time. A request that is cancelled while it waits starts no thread.
    static THREAD: Local<Arc<Semaphore>> = Local::new(|| Arc::new(Semaphore::new(1)));
    let permit = THREAD.with(Arc::clone).acquire_owned().await.expect("it is never closed");
    let (reply, hashed) = oneshot::channel();
    let reader = reader.clone();
    thread_group::spawn("hash", move || drop((reply.send(digest(&reader, revision)), permit)))?;
    hashed.await.map_err(|_| HashError::Panicked)?.ok_or(HashError::Unloaded)
}

/// The JSON for another member.
pub(super) async fn answer(
    reader: &Reader,
    keyspace: KeyspaceId,
    applied: LogIndex,
    revision: i64,
) -> Result<String, HashError> {
    let begun = Instant::now();
    while reader.published().applied < applied {
        if begun.elapsed() > HASH_APPLY_MAX {
            return Err(HashError::Behind);
        }
        sleep(HASH_POLL).await;
    }
    let term_id = term_id_at(reader, applied);
    let version = term_id.map(|_| own_version());
    let reader = reader.keyspace(keyspace).ok_or(HashError::Deleted)?;
    let MemberDigest { history, parts, .. } = digest_up_to(&reader, revision).await?.into();
    let HistoryHash { hash, compact_revision, revision } = history;
    let json = |part: Part| PartJson { value: part.value, since: part.since.0 };
    let parts = PartsJson {
        compaction: json(parts.compaction),
        users_and_roles: json(parts.users_and_roles),
        leases: json(parts.leases),
    };
    let digest = DigestJson { hash, compact_revision, revision, parts, version, term_id };
    Ok(serde_json::to_string(&digest).expect("numbers"))
}

/// `None` below the format level for repairs.
fn term_id_at(reader: &Reader, applied: LogIndex) -> Option<u64> {
    reader.inspect_cluster(|cluster| cluster.tables.terms.at(applied)).map(|start| start.id)
}

fn own_version() -> String {
    format!("{}/{}", config::METASTORE_VERSION, FormatLevel::HIGHEST.0)
}

impl Peers {
    /// Asks another member for its digest with the history up to `revision`, once it has applied the entry `applied`. `None` if
    /// it cannot be reached, is behind, or has another history.
    pub(crate) async fn digest_of(
        &self,
        member: MemberId,
        keyspace: KeyspaceId,
        applied: LogIndex,
        revision: i64,
    ) -> Option<MemberDigest> {
        let tenant = if keyspace.is_default() { String::new() } else { format!("/{}", keyspace.0) };
        let path = format!("{PATH}/hash/{}/{revision}{tenant}", applied.0);
        let term_id = term_id_at(&self.0.reader, applied);
        let digest = self.get(member, &path, HASH_ANSWER_MAX, |it| read_digest(it, term_id)).await;
        digest
            .inspect_err(|error| tracing::debug!(%member, "no hash of another member: {error:#}"))
            .ok()
    }
}

async fn read_digest(
    response: Response<Incoming>,
    own_term_id: Option<u64>,
) -> anyhow::Result<MemberDigest> {
    let body = read_ok(response, RESPONSE_BYTES_MAX).await?;
    let DigestJson { hash, compact_revision, revision, parts, version, term_id } =
        serde_json::from_slice(&body)?;
    ensure!(term_id == own_term_id, "the other member has another history");
    let has_same_version = version == Some(own_version());
    let part = |json: PartJson| Part { value: json.value, since: LogIndex(json.since) };
    let parts = Parts {
        compaction: part(parts.compaction),
        users_and_roles: part(parts.users_and_roles),
        leases: part(parts.leases),
    };
    Ok(MemberDigest {
        history: HistoryHash { hash, compact_revision, revision },
        parts,
        has_same_version,
    })
}
