//! `/batch/put`, `/batch/get` and `/batch/delete`: many keys in one request.

use std::collections::BTreeMap;

use admission::with_reservation;
use api::limits::memory_budget::MemoryReservation;
use axum::extract::Request;
use axum::response::IntoResponse as _;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::header;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::metastore::v1::{
    BatchDeleteRequest, BatchGetRequest, BatchPutRequest, BatchResponse,
};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tonic::Status;

use super::calls::Calls;
use super::items::{charge_items, item, items_body, with_key};
use super::keys::value;
use super::parameters::Parameters;
use super::{Answer, JSON, Problem};

pub(super) async fn answer(calls: Calls, request: Request) -> Answer {
    let (head, body) = request.into_parts();
    let path = head.uri.path();
    // A read is always at one revision.
    let known: &[&str] = if path == "/batch/get" { &["base64"] } else { &["atomic", "base64"] };
    let parameters = Parameters::read(&head.uri, known)?;
    let atomic = parameters.has("atomic")?;
    let bytes_of: BytesOf = if parameters.has("base64")? { decoded } else { as_text };
    let (body, mut reservation) = value(&calls, body).await?;
    match path {
        "/batch/put" => {
            let pairs: BTreeMap<String, String> = read(&body, "an object of keys and values")?;
            let put = |(key, value)| {
                let (key, value) = (bytes_of(key)?, bytes_of(value)?);
                Ok(pb::PutRequest { key, value, ..pb::PutRequest::default() })
            };
            let puts = pairs.into_iter().map(put).collect::<Result<_, Problem>>()?;
            let request = BatchPutRequest { puts, atomic };
            let done = calls.call(&request).await?;
            changed(done, request.puts.iter().map(|put| &put.key), reservation)
        }
        "/batch/delete" => {
            let request = BatchDeleteRequest { keys: keys(&body, bytes_of)?, atomic };
            let done = calls.call(&request).await?;
            changed(done, request.keys.iter(), reservation)
        }
        "/batch/get" => {
            let keys = keys(&body, bytes_of)?;
            let request = BatchGetRequest { keys, ..BatchGetRequest::default() };
            let found = calls.call(&request).await?;
            charge_items(&mut reservation, &found.kvs)?;
            let revision = found.header.unwrap_or_default().revision;
            items_body(reservation, found.kvs, item, json!({ "revision": revision })).await
        }
        _ => Err(Problem::not_found("a batch is one of put, get and delete")),
    }
}

/// The bytes that a text of the request stands for.
type BytesOf = fn(String) -> Result<Bytes, Problem>;

fn as_text(text: String) -> Result<Bytes, Problem> {
    Ok(text.into())
}

fn decoded(text: String) -> Result<Bytes, Problem> {
    let bytes = BASE64_STANDARD.decode(text.replace(['\r', '\n'], ""));
    let invalid = |error| Problem::invalid(format!("a key or a value is not base64: {error}"));
    bytes.map(Bytes::from).map_err(invalid)
}

fn keys(body: &[u8], bytes_of: BytesOf) -> Result<Vec<Bytes>, Problem> {
    let keys: Vec<String> = read(body, "a list of keys")?;
    keys.into_iter().map(bytes_of).collect()
}

fn read<T: DeserializeOwned>(body: &[u8], what: &str) -> Result<T, Problem> {
    serde_json::from_slice(body)
        .map_err(|error| Problem::invalid(format!("the body must be {what}: {error}")))
}

/// The answer to a batch that has changed these keys, or some of them.
fn changed<'a>(
    done: BatchResponse,
    keys: impl Iterator<Item = &'a Bytes>,
    mut reservation: MemoryReservation,
) -> Answer {
    let revision = done.header.unwrap_or_default().revision;
    let mut body = json!({ "revision": revision, "changed": done.changed });
    let results = keys.zip(done.results).map(|(key, result)| match result.code {
        0 => with_key(key, json!({ "revision": result.revision })),
        code => {
            let status = Problem::from(Status::new(code.into(), &result.message)).status().as_u16();
            with_key(key, json!({ "error": result.message, "status": status }))
        }
    });
    let results: Vec<Value> = results.collect();
    // An atomic batch has none.
    if !results.is_empty() {
        body["results"] = results.into();
    }
    let text = format!("{body}\n");
    // Keys have changed, so the answer must not be refused for its size.
    reservation.charge_answer(text.len() as u64).map_err(tonic::Status::from)?;
    Ok(([(header::CONTENT_TYPE, JSON)], with_reservation(text.into(), reservation)).into_response())
}
