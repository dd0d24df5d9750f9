//! `/members` and `/status`.

use axum::extract::Request;
use http::StatusCode;
use metastore_proto::etcdserverpb as pb;
use serde_json::{Value, json};

use super::Answer;
use super::calls::Calls;
use super::items::json_body;

pub(super) async fn list(calls: Calls, _request: Request) -> Answer {
    let ask = pb::MemberListRequest { linearizable: true };
    let found = calls.call(&ask).await?;
    let members: Vec<Value> = found.members.iter().map(member).collect();
    Ok(json_body(StatusCode::OK, &json!({ "members": members })))
}

fn member(member: &pb::Member) -> Value {
    json!({
        "id": hex(member.id),
        "name": member.name,
        "peer_urls": member.peer_ur_ls,
        "client_urls": member.client_ur_ls,
        "is_learner": member.is_learner,
    })
}

/// Of the member that answers.
pub(super) async fn status(calls: Calls, _request: Request) -> Answer {
    let status = calls.call(&pb::StatusRequest {}).await?;
    let header = status.header.unwrap_or_default();
    let body = json!({
        "cluster": hex(header.cluster_id),
        "member": hex(header.member_id),
        "leader": hex(status.leader),
        "revision": header.revision,
        "term": status.raft_term,
        "version": status.version,
        "data_bytes": status.db_size,
        "data_bytes_in_use": status.db_size_in_use,
        "errors": status.errors,
    });
    Ok(json_body(StatusCode::OK, &body))
}

/// Ids as `etcdctl` prints them.
fn hex(id: u64) -> String {
    format!("{id:x}")
}
