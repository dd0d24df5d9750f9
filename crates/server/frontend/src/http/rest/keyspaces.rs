//! `/keyspaces`.

use axum::body::to_bytes;
use axum::extract::Request;
use axum::response::IntoResponse as _;
use http::StatusCode;
use metastore_proto::calls::Request as GrpcRequest;
use metastore_proto::metastore::v1 as own_pb;
use serde::Deserialize;
use serde_json::{Value, json};

use super::calls::Calls;
use super::items::json_body;
use super::parameters::Parameters;
use super::{Answer, Problem};

/// Bytes of the settings in a request: all names that a keyspace may have.
const SETTINGS_BYTES_MAX: usize = 64 << 10;

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Settings {
    quota_bytes: Option<u64>,
    port_offset: Option<u32>,
    server_names: Option<Vec<String>>,
    client_cns: Option<Vec<String>>,
    max_requests_per_second: Option<u32>,
    max_watches: Option<u64>,
    max_leases: Option<u64>,
    max_connections: Option<u64>,
}

pub(super) async fn list(calls: Calls, _request: Request) -> Answer {
    let found = calls.call(&own_pb::KeyspaceListRequest {}).await?;
    let keyspaces: Vec<Value> = found.keyspaces.into_iter().map(to_json).collect();
    Ok(json_body(StatusCode::OK, &json!({ "keyspaces": keyspaces })))
}

pub(super) async fn show(calls: Calls, request: Request) -> Answer {
    let get = own_pb::KeyspaceGetRequest { name: name(&request)? };
    answer(&calls, &get, StatusCode::OK).await
}

pub(super) async fn create(calls: Calls, request: Request) -> Answer {
    let create = own_pb::KeyspaceCreateRequest {
        name: name(&request)?,
        settings: settings(&calls, request).await?,
    };
    answer(&calls, &create, StatusCode::CREATED).await
}

pub(super) async fn update(calls: Calls, request: Request) -> Answer {
    let update = own_pb::KeyspaceUpdateRequest {
        name: name(&request)?,
        settings: settings(&calls, request).await?,
    };
    answer(&calls, &update, StatusCode::OK).await
}

pub(super) async fn delete(calls: Calls, request: Request) -> Answer {
    let delete = own_pb::KeyspaceDeleteRequest { name: name(&request)?, only_restore: false };
    calls.call(&delete).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

async fn answer(
    calls: &Calls,
    request: &impl GrpcRequest<Response = own_pb::KeyspaceResponse>,
    status: StatusCode,
) -> Answer {
    let response = calls.call(request).await?;
    Ok(json_body(status, &to_json(response.keyspace.unwrap_or_default())))
}

/// A valid name has no character that a path would encode.
fn name(request: &Request) -> Result<String, Problem> {
    Parameters::read(request.uri(), &[])?;
    Ok(request.uri().path().trim_start_matches("/keyspaces/").to_owned())
}

/// Reads the body, which may be empty.
async fn settings(
    calls: &Calls,
    request: Request,
) -> Result<Option<own_pb::KeyspaceSettings>, Problem> {
    let mut memory = calls.reservation()?;
    memory.charge(SETTINGS_BYTES_MAX as u64).map_err(tonic::Status::from)?;
    let body = calls.services.receive(to_bytes(request.into_body(), SETTINGS_BYTES_MAX)).await?;
    let body = body.map_err(|_| Problem::invalid("the settings are too long or incomplete"))?;
    let json = conventions::text_file::decode(&body);
    let json = json.map_err(|error| Problem::invalid(format!("the settings: {error}")))?;
    let settings =
        if json.trim().is_empty() { Ok(Settings::default()) } else { serde_json::from_str(&json) };
    let settings = settings.map_err(|error| Problem::invalid(format!("the settings: {error}")))?;
    let names = |names| own_pb::KeyspaceNames { names };
    Ok(Some(own_pb::KeyspaceSettings {
        quota_bytes: settings.quota_bytes,
        port_offset: settings.port_offset,
        server_names: settings.server_names.map(names),
        client_cns: settings.client_cns.map(names),
        max_requests_per_second: settings.max_requests_per_second,
        max_watches: settings.max_watches,
        max_leases: settings.max_leases,
        max_connections: settings.max_connections,
    }))
}

fn to_json(keyspace: own_pb::Keyspace) -> Value {
    let settings = keyspace.settings.unwrap_or_default();
    let names = |names: &Option<own_pb::KeyspaceNames>| names.clone().unwrap_or_default().names;
    json!({
        "id": keyspace.id,
        "name": keyspace.name,
        "settings": {
            "quota_bytes": settings.quota_bytes(),
            "port_offset": settings.port_offset(),
            "server_names": names(&settings.server_names),
            "client_cns": names(&settings.client_cns),
            "max_requests_per_second": settings.max_requests_per_second(),
            "max_watches": settings.max_watches(),
            "max_leases": settings.max_leases(),
            "max_connections": settings.max_connections(),
        },
        "is_restoring": keyspace.is_restoring,
        "cluster": format!("{:x}", keyspace.cluster_id),
        "revision": keyspace.revision,
        "size_bytes": keyspace.size_bytes,
        "keys": keyspace.keys,
        "leases": keyspace.leases,
        "alarms": keyspace.alarms,
        "is_auth_enabled": keyspace.is_auth_enabled,
        "client_urls": keyspace.client_urls,
    })
}
