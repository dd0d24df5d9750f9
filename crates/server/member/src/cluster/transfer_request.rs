//! Asks the leader to hand over to another member. Raft's own message for that is not safe to forward.
//!
//! ```text
//! POST …/transfer    the id of the next leader, in eight bytes
//! ```

use axum::Router;
use axum::extract::State;
use axum::routing::post;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{HeaderMap, Response, StatusCode};
use hyper::body::Incoming;
use replication::messages::ConsensusInput;
use state::MemberId;

use super::progress::patience;
use crate::handle::MemberHandle;
use crate::peer::incoming::{Refusal, sender};
use crate::peer::{PATH, Peers};
use crate::requests::messages::CoreInput;
use crate::requests::replies::RequestError;

/// The request may be lost, so the caller repeats it until the leader changes.
///
/// # Errors
/// This member has stopped.
pub fn send(handle: &MemberHandle, target: MemberId) -> BoxFuture<'_, Result<(), RequestError>> {
    Box::pin(async move {
        let leader = MemberId(handle.status().leader);
        if leader == handle.member_id() {
            return transfer(handle, target);
        }
        let (path, body) =
            (format!("{PATH}/transfer"), Bytes::from(target.0.to_be_bytes().to_vec()));
        let read = async |response: Response<Incoming>| Ok(response.status());
        let _ = handle.peers.exchange(leader, &path, Some(body), patience(handle), read).await;
        Ok(())
    })
}

pub(crate) fn router(handle: MemberHandle) -> Router<Peers> {
    Router::new().route(&format!("{PATH}/transfer"), post(receive)).with_state(handle)
}

async fn receive(
    State(handle): State<MemberHandle>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<(), Refusal> {
    sender(&handle.peers, &headers)?;
    let id = body[..].try_into().map_err(|_| (StatusCode::BAD_REQUEST, "no id\n".to_owned()))?;
    transfer(&handle, MemberId(u64::from_be_bytes(id)))
        .map_err(|error| (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")))
}

/// Has no effect unless this member leads, and the target is a voter.
fn transfer(handle: &MemberHandle, target: MemberId) -> Result<(), RequestError> {
    handle.send(CoreInput::Consensus([ConsensusInput::Transfer(Some(target))].into()))
}
