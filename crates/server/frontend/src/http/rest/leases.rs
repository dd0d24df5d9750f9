//! `/leases`.

use axum::extract::Request;
use axum::response::IntoResponse as _;
use http::StatusCode;
use metastore_proto::etcdserverpb as pb;
use serde_json::json;
use tonic::Status;

use super::calls::Calls;
use super::items::json_body;
use super::parameters::{Parameters, lease_id};
use super::{Answer, Problem};

pub(super) async fn list(calls: Calls, _request: Request) -> Answer {
    let found = calls.call(&pb::LeaseLeasesRequest {}).await?;
    let ids: Vec<String> = found.leases.iter().map(|lease| lease.id.to_string()).collect();
    Ok(json_body(StatusCode::OK, &json!({ "leases": ids })))
}

pub(super) async fn grant(calls: Calls, request: Request) -> Answer {
    let parameters = Parameters::read(request.uri(), &["ttl"])?;
    let ttl = parameters.at_least("ttl", 1)?;
    let ttl =
        ttl.ok_or_else(|| Problem::invalid("the parameter ttl says how many seconds it lives"))?;
    let granted = grant_for(&calls, ttl).await?;
    let body = json!({ "id": granted.id.to_string(), "ttl": granted.ttl });
    Ok(json_body(StatusCode::CREATED, &body))
}

pub(super) async fn grant_for(calls: &Calls, ttl: i64) -> Result<pb::LeaseGrantResponse, Problem> {
    let grant = pb::LeaseGrantRequest { ttl, id: 0 };
    Ok(calls.call(&grant).await?)
}

pub(super) async fn show(calls: Calls, request: Request) -> Answer {
    let id = lease_id(request.uri())?;
    let ask = pb::LeaseTimeToLiveRequest { id, keys: true };
    let lease = calls.call(&ask).await?;
    if lease.ttl < 0 {
        return Err(Problem::not_found("there is no such lease"));
    }
    let keys: Vec<_> = lease.keys.iter().map(|key| String::from_utf8_lossy(key)).collect();
    let body = json!({
        "id": id.to_string(), "ttl": lease.ttl, "granted_ttl": lease.granted_ttl, "keys": keys,
    });
    Ok(json_body(StatusCode::OK, &body))
}

pub(super) async fn renew(calls: Calls, request: Request) -> Answer {
    let id = lease_id(request.uri())?;
    match renew_lease(&calls, id).await? {
        0 => Err(Problem::not_found("there is no such lease")),
        ttl => Ok(json_body(StatusCode::OK, &json!({ "id": id.to_string(), "ttl": ttl }))),
    }
}

/// Returns the seconds for which the lease lives from now on; 0 if there is no such lease.
pub(super) async fn renew_lease(calls: &Calls, id: i64) -> Result<i64, Status> {
    let renew = pb::LeaseKeepAliveRequest { id };
    let mut answers = calls.begin(&renew).await?;
    let renewed: Option<pb::LeaseKeepAliveResponse> = answers.next_as().await?;
    Ok(renewed.map_or(0, |lease| lease.ttl))
}

pub(super) async fn revoke(calls: Calls, request: Request) -> Answer {
    revoke_lease(&calls, lease_id(request.uri())?).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

pub(super) async fn revoke_lease(calls: &Calls, id: i64) -> Result<(), Problem> {
    let revoke = pb::LeaseRevokeRequest { id };
    calls.call(&revoke).await?;
    Ok(())
}
