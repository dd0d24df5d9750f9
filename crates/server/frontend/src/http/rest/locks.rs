//! `/locks`: each lock has a lease of its own.

use std::future::pending;
use std::time::Duration;

use api::EtcdError;
use axum::extract::Request;
use axum::response::IntoResponse as _;
use bytes::Bytes;
use futures_util::FutureExt as _;
use http::{StatusCode, header};
use member::handle::LEADER_POLL;
use metastore_proto::mvccpb::KeyValue;
use metastore_proto::{etcdserverpb as pb, v3electionpb, v3lockpb};
use serde_json::json;
use tokio::runtime::Handle;

use super::calls::Calls;
use super::items::{json_body, with_key};
use super::leases::{grant_for, renew_lease, revoke_lease};
use super::parameters::{Parameters, path_of, rest_of_path};
use super::{Answer, Problem};

/// The lifetime of a lock whose holder does not say another one.
const LOCK_TTL_DEFAULT: i64 = 60;
const LOCK_ENDED: &str = "the lease of the lock has ended";
/// The longest time that a request may wait for a lock. Proxies close connections on which nothing happens.
const LOCK_WAIT_MAX: u64 = 3600;
/// The longest time between two renewals of the lease of a client that waits. One costs as much as reading a key.
const RENEWAL_INTERVAL_MAX: Duration = Duration::from_secs(3);

/// Waits for a lock, which ends with its lease.
pub(super) async fn lock(calls: Calls, request: Request) -> Answer {
    let parameters = Parameters::read(request.uri(), &["ttl", "wait"])?;
    let name = rest_of_path(request.uri(), "/locks/");
    let ttl = parameters.at_least("ttl", 1)?.unwrap_or(LOCK_TTL_DEFAULT);
    let wait = parameters.number("wait")?.unwrap_or(LOCK_WAIT_MAX).min(LOCK_WAIT_MAX);
    let calls = calls.with_principal().await?;
    let pb::LeaseGrantResponse { id: lease, ttl, .. } = grant_for(&calls, ttl).await?;
    let mut guard = LeaseGuard { calls: calls.clone(), lease: Some(lease) };
    let answer = tokio::select! {
        biased;
        answer = acquire(&calls, name.clone(), lease) => answer,
        problem = keep_place(&calls, lease, ttl) => Err(problem),
        problem = wait_for_others(&calls, name, lease, wait) => Err(problem),
    };
    if answer.is_err() {
        // The next request of the client must not wait behind this one. The lease may have ended already.
        let _ = revoke_lease(&calls, lease).await;
    }
    guard.lease = None;
    answer
}

/// Revokes the lease of a client that leaves before the answer. It may have got the lock, and could not release it.
struct LeaseGuard {
    calls: Calls,
    lease: Option<i64>,
}

impl Drop for LeaseGuard {
    fn drop(&mut self) {
        if let (Some(lease), Ok(runtime)) = (self.lease, Handle::try_current()) {
            let calls = self.calls.clone();
            // If this fails, the lease expires: nobody renews it.
            runtime.spawn(async move { drop(revoke_lease(&calls, lease).await) }.boxed());
        }
    }
}

async fn acquire(calls: &Calls, name: Bytes, lease: i64) -> Answer {
    let request = v3lockpb::LockRequest { name, lease };
    let v3lockpb::LockResponse { key, .. } = calls.call(&request).await?;
    // It grows from holder to holder, also if others use a client library: whoever serves them can refuse a late request of an
    // earlier one.
    let revision = create_revision(calls, &key).await?;
    let body = with_key(&key, json!({ "lease": lease.to_string(), "revision": revision }));
    let location = [(header::LOCATION, path_of("/locks/", &key))];
    Ok((location, json_body(StatusCode::CREATED, &body)).into_response())
}

/// The revision at which a client has queued for a lock.
async fn create_revision(calls: &Calls, key: &Bytes) -> Result<i64, Problem> {
    let found = calls.look_up(key).await?;
    let key = found.kvs.first();
    key.map(|key| key.create_revision).ok_or_else(|| Problem::not_found(LOCK_ENDED))
}

/// Renews the lease of a client that waits for a lock. Returns when it does not exist any more.
async fn keep_place(calls: &Calls, lease: i64, ttl: i64) -> Problem {
    let interval = Duration::from_secs(ttl.unsigned_abs()) / 3;
    loop {
        tokio::time::sleep(interval.min(RENEWAL_INTERVAL_MAX)).await;
        // A member without a leader may have one again before the lease ends.
        if matches!(renew_lease(calls, lease).await, Ok(0)) {
            return Problem::not_found(LOCK_ENDED);
        }
    }
}

/// Returns when `wait` seconds have passed, and somebody else holds the lock.
async fn wait_for_others(calls: &Calls, name: Bytes, lease: i64, wait: u64) -> Problem {
    tokio::time::sleep(Duration::from_secs(wait)).await;
    let ask = v3electionpb::LeaderRequest { name };
    loop {
        match calls.call(&ask).await {
            // The answer is on its way.
            Ok(first) if first.kv.as_ref().is_some_and(|key| key.lease == lease) => pending().await,
            Ok(_) => return Problem::new(StatusCode::CONFLICT, "somebody else holds the lock"),
            // The request has not been executed yet.
            Err(status) if status.message() == EtcdError::ElectionNoLeader.text() => {
                tokio::time::sleep(LEADER_POLL).await;
            }
            Err(status) => return status.into(),
        }
    }
}

/// Gives a lock back. The path has its key.
pub(super) async fn unlock(calls: Calls, request: Request) -> Answer {
    let key = rest_of_path(request.uri(), "/locks/");
    let found = calls.look_up(&key).await?;
    // It ends with the lease that it belongs to. The call below deletes any key.
    let is_lock = |found: &KeyValue| {
        found.lease != 0 && key.ends_with(format!("/{:x}", found.lease).as_bytes())
    };
    if !found.kvs.first().is_some_and(is_lock) {
        return Err(Problem::not_found("there is no lock with this key"));
    }
    let unlock = v3lockpb::UnlockRequest { key };
    calls.call(&unlock).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}
