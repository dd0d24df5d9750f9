//! The requests between members that need no quorum: how far is another member, and a recovery for it.
//!
//! ```text
//! GET  …/progress             ─▶ Progress
//! GET  …/contacts             ─▶ Progress, with the members that it reaches
//! POST …/recovery/rehearse    a Recovery ─▶ Progress after that step
//! POST …/recovery/begin       the same
//! ```

mod contacts;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use axum::Router;
use axum::extract::State;
use axum::routing::{get, post};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{HeaderMap, Response, StatusCode};
use hyper::body::Incoming;
use metastore_proto::metastore::v1::{CatchUp, MemberSetup, MemberUpkeep};
use prost::Message;
use replication::messages::ConsensusInput;
use replication::recovery::{Position, Step};
use state::recovery::Recovery;
use state::{KeyspaceId, MemberId};
use tokio::sync::oneshot;

use crate::handle::MemberHandle;
use crate::peer::incoming::{Refusal, sender};
use crate::peer::reports::MEMBER_LIST_BYTES_MAX;
use crate::peer::requests::read_ok;
use crate::peer::{PATH, Peers};
use crate::requests::messages::CoreInput;

/// How long a member waits for a response, at least. One that is slower counts as lost.
const RESPONSE_WAIT_MIN: Duration = Duration::from_secs(2);
/// A member that is asked for its contacts waits itself, once for each peer URL of a lost member.
const CONTACTS_WAITS: u32 = 4;

/// What a member tells an operator about itself.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Progress {
    #[prost(message, required, tag = "1")]
    pub position: Position,
    /// The revision of `default`.
    #[prost(int64, tag = "2")]
    pub revision: i64,
    /// The sum of the revisions of all keyspaces.
    #[prost(int64, tag = "3")]
    pub revision_sum: i64,
    #[prost(uint64, tag = "4")]
    pub applied: u64,
    /// See [`MemberInfo::repair_wait`](crate::handle::MemberInfo::repair_wait).
    #[prost(string, optional, tag = "20")]
    pub repair_wait: Option<String>,
    /// The cluster time of the entry `applied`.
    #[prost(uint64, tag = "5")]
    pub applied_ms: u64,
    /// The cluster time now.
    #[prost(uint64, tag = "6")]
    pub now_ms: u64,
    /// See [`MemberInfo::data_age`](crate::handle::MemberInfo::data_age).
    #[prost(uint64, optional, tag = "7")]
    pub data_age_ms: Option<u64>,
    #[prost(btree_map = "uint64, uint64", tag = "8")]
    pub round_trips_us: BTreeMap<u64, u64>,
    #[prost(uint64, tag = "9")]
    pub election_ms: u64,
    /// Its data is known to differ from that of the others.
    #[prost(bool, tag = "10")]
    pub is_corrupt: bool,
    #[prost(bool, tag = "11")]
    pub is_auth_enabled: bool,
    /// Without its `entries_behind`.
    #[prost(message, optional, tag = "21")]
    pub catch_up: Option<CatchUp>,
    #[prost(message, optional, tag = "22")]
    pub upkeep: Option<MemberUpkeep>,
    #[prost(message, optional, tag = "23")]
    pub setup: Option<MemberSetup>,
}

pub(crate) fn router(handle: MemberHandle) -> Router<Peers> {
    let progress = async |State(handle): State<MemberHandle>, headers: HeaderMap| {
        sender(&handle.peers, &headers)?;
        encode(own_progress(&handle).await)
    };
    let contacts = async |State(handle): State<MemberHandle>, headers: HeaderMap| {
        sender(&handle.peers, &headers)?;
        encode(own_contacts(&handle).await)
    };
    let mut router = Router::new()
        .route(&format!("{PATH}/progress"), get(progress))
        .route(&format!("{PATH}/contacts"), get(contacts));
    for step in [Step::Rehearse, Step::Begin] {
        let take = move |State(handle): State<MemberHandle>, headers: HeaderMap, body: Bytes| async move {
            sender(&handle.peers, &headers)?;
            let recovery = Recovery::decode(body)
                .map_err(|error| (StatusCode::BAD_REQUEST, format!("{error}\n")))?;
            encode(take_step(&handle, step, recovery).await)
        };
        router = router.route(&format!("{PATH}/{}", path_of(step)), post(take));
    }
    router.with_state(handle)
}

pub(crate) fn path_of(step: Step) -> &'static str {
    match step {
        Step::Rehearse => "recovery/rehearse",
        Step::Begin => "recovery/begin",
    }
}

fn encode(progress: Result<Progress>) -> Result<Vec<u8>, Refusal> {
    let progress =
        progress.map_err(|error| (StatusCode::SERVICE_UNAVAILABLE, format!("{error:#}\n")))?;
    Ok(progress.encode_to_vec())
}

/// Asks a member, which may be this one.
pub(crate) async fn progress_of(handle: &MemberHandle, member: MemberId) -> Result<Progress> {
    match member == handle.member_id() {
        true => own_progress(handle).await,
        false => ask(handle, member, "progress", None, patience(handle)).await,
    }
}

/// The same with [`Position::contacts`].
pub(crate) async fn contacts_of(handle: &MemberHandle, member: MemberId) -> Result<Progress> {
    match member == handle.member_id() {
        true => own_contacts(handle).await,
        false => ask(handle, member, "contacts", None, CONTACTS_WAITS * patience(handle)).await,
    }
}

/// Asks a member, which may be this one, for a step of a recovery.
pub(crate) async fn send(
    handle: &MemberHandle,
    member: MemberId,
    step: Step,
    recovery: &Recovery,
) -> Result<Progress> {
    match member == handle.member_id() {
        true => take_step(handle, step, recovery.clone()).await,
        false => {
            ask(
                handle,
                member,
                path_of(step),
                Some(recovery.encode_to_vec().into()),
                patience(handle),
            )
            .await
        }
    }
}

async fn ask(
    handle: &MemberHandle,
    member: MemberId,
    name: &str,
    body: Option<Bytes>,
    patience: Duration,
) -> Result<Progress> {
    let read = async |response: Response<Incoming>| {
        let body = read_ok(response, MEMBER_LIST_BYTES_MAX).await?;
        Ok(Progress::decode(body)?)
    };
    handle.peers.exchange(member, &format!("{PATH}/{name}"), body, patience, read).await
}

/// How long a member waits for the response at one URL.
pub(super) fn patience(handle: &MemberHandle) -> Duration {
    RESPONSE_WAIT_MIN.max(2 * handle.config().raft.election)
}

async fn take_step(handle: &MemberHandle, step: Step, recovery: Recovery) -> Result<Progress> {
    // Only those of the source get into the log.
    let recovery = Arc::new(Recovery { kept_revisions: revisions(handle), ..recovery });
    handle.send(CoreInput::Consensus([ConsensusInput::RecoveryStep(step, recovery)].into()))?;
    own_progress(handle).await
}

fn revisions(handle: &MemberHandle) -> BTreeMap<u32, i64> {
    let keyspaces = handle.keyspaces().into_iter();
    keyspaces.map(|it| (it.keyspace().0, it.reader().revision().0)).collect()
}

async fn own_contacts(handle: &MemberHandle) -> Result<Progress> {
    let contacts = contacts::find(handle).await;
    let mut progress = own_progress(handle).await?;
    progress.position.contacts = contacts;
    Ok(progress)
}

/// # Errors
/// The member has stopped.
pub fn own_position(handle: &MemberHandle) -> BoxFuture<'_, Result<Position>> {
    Box::pin(async move {
        let (reply, position) = oneshot::channel();
        handle.send(CoreInput::Position(reply))?;
        Ok(position.await?)
    })
}

async fn own_progress(handle: &MemberHandle) -> Result<Progress> {
    let position = own_position(handle).await?;
    let (published, revisions) = (handle.published(), revisions(handle));
    let narrow = |number: u128| u64::try_from(number).unwrap_or(u64::MAX);
    let round_trips = handle.peers.round_trips().into_iter();
    Ok(Progress {
        position,
        revision: revisions[&KeyspaceId::DEFAULT.0],
        revision_sum: revisions.into_values().fold(0, i64::saturating_add),
        applied: published.applied.0,
        repair_wait: handle.repair_wait(),
        applied_ms: published.time.0,
        now_ms: handle.cluster_time().0,
        data_age_ms: handle.data_age().map(|age| narrow(age.as_millis())),
        round_trips_us: round_trips.map(|(id, time)| (id.0, narrow(time.as_micros()))).collect(),
        election_ms: narrow(handle.config().raft.election.as_millis()),
        is_auth_enabled: published.tables.auth.is_enabled,
        catch_up: handle.peers.catch_up().read(),
        upkeep: Some(telemetry::upkeep::own(&handle.config())),
        setup: Some(telemetry::upkeep::own_setup(
            &handle.config(),
            &published.tables,
            handle.member_id(),
        )),
        is_corrupt: handle.has_wrong_data() || handle.has_corrupt_alarm(),
    })
}
