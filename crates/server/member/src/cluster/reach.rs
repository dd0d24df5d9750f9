//! Asks each member which of the others respond to it now.
//!
//! ```text
//! GET …/reach ─▶ the member asks all others for their progress ─▶ the ids of those that respond
//! ```
//!
//! An open connection proves nothing: it stays for seconds after a firewall has begun to drop its
//! packets, and for good after its certificate has been replaced. So each member opens new ones.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::Result;
use axum::Router;
use axum::extract::State;
use axum::routing::get;
use futures_util::future::{BoxFuture, join_all};
use http::{HeaderMap, Response};
use hyper::body::Incoming;
use prost::Message;
use state::MemberId;
use thread_group::Local;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::progress::{patience, progress_of};
use crate::handle::MemberHandle;
use crate::peer::incoming::{Refusal, sender};
use crate::peer::reports::MEMBER_LIST_BYTES_MAX;
use crate::peer::requests::read_ok;
use crate::peer::{PATH, Peers};

/// Each round opens a connection between any two members, so clients must not start many at once.
const ROUNDS_MAX: usize = 4;

/// For each member that has responded, the ids of those that respond to it.
pub type Reach = BTreeMap<MemberId, Vec<u64>>;

#[derive(Clone, PartialEq, Eq, Message)]
struct Reached {
    #[prost(uint64, repeated, tag = "1")]
    members: Vec<u64>,
}

/// Members of older releases are missing from the result.
pub fn survey(handle: &MemberHandle) -> BoxFuture<'_, Reach> {
    Box::pin(async move {
        static ROUNDS: Local<Arc<Semaphore>> = Local::new(|| Arc::new(Semaphore::new(ROUNDS_MAX)));
        let rounds = ROUNDS.with(Arc::clone);
        let _permit = rounds.acquire().await.expect("it is never closed");

        let members = handle.peers.others().into_iter().chain([handle.member_id()]);
        let responses =
            members.map(async |member| Some((member, ask(handle, member).await.ok()?.members)));
        join_all(responses).await.into_iter().flatten().collect()
    })
}

pub(crate) fn router(handle: MemberHandle) -> Router<Peers> {
    let reach = async |State(handle): State<MemberHandle>, headers: HeaderMap| {
        sender(&handle.peers, &headers)?;
        Ok::<_, Refusal>(probe(&handle).await.encode_to_vec())
    };

    Router::new().route(&format!("{PATH}/reach"), get(reach)).with_state(handle)
}

async fn ask(handle: &MemberHandle, member: MemberId) -> Result<Reached> {
    if member == handle.member_id() {
        return Ok(probe(handle).await);
    }

    let read = async |response: Response<Incoming>| {
        Ok(Reached::decode(read_ok(response, MEMBER_LIST_BYTES_MAX).await?)?)
    };
    handle.peers.exchange(member, &format!("{PATH}/reach"), None, patience(handle), read).await
}

fn probe(handle: &MemberHandle) -> BoxFuture<'_, Reached> {
    Box::pin(async move {
        // That is an election timeout or more, and ends while the member that asks still waits.
        let wait = patience(handle) / 2;
        let probes = handle.peers.others().into_iter().map(async |member| {
            let response = timeout(wait, progress_of(handle, member)).await;
            matches!(response, Ok(Ok(_))).then_some(member.0)
        });

        Reached { members: join_all(probes).await.into_iter().flatten().collect() }
    })
}
