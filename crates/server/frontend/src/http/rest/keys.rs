//! `/kv/KEY`: one key as a plain body, and lists of keys as JSON.

use api::EtcdError;
use api::limits::memory_budget::MemoryReservation;
use axum::body::Body;
use axum::extract::Request;
use axum::response::IntoResponse as _;
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use bytes::{Bytes, BytesMut};
use conventions::prefix_end;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri, header};
use http_body_util::BodyExt as _;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use metastore_proto::etcdserverpb::request_op::Request as Step;
use metastore_proto::etcdserverpb::response_op::Response as Done;
use metastore_proto::mvccpb::KeyValue;
use serde_json::{Value, json};
use tonic::Status;

use super::calls::Calls;
use super::items::{charge_items, charged, item, items_body, json_body};
use super::leases::{grant_for, revoke_lease};
use super::parameters::{Parameters, Version, condition, path_of, rest_of_path};
use super::queue::Turn;
use super::{Answer, Problem, watch};

const REVISION: HeaderName = HeaderName::from_static("x-revision");
const BYTES: HeaderValue = HeaderValue::from_static("application/octet-stream");

/// Items of a list, if the request does not say how many.
const ITEMS_DEFAULT: i64 = 100;

/// Answers a request below `/kv/`.
pub(super) async fn answer(calls: Calls, request: Request) -> Answer {
    let (head, body) = request.into_parts();
    let key = rest_of_path(&head.uri, "/kv/");
    match head.method {
        Method::GET | Method::HEAD => get(calls, key, &head.uri, &head.headers).await,
        Method::PUT => put(&calls, key, &head.uri, &head.headers, body).await,
        Method::POST => create(&calls, &key, &head.uri, body).await,
        Method::DELETE => delete(&calls, key, &head.uri, &head.headers).await,
        method => {
            let detail = format!("{method} is none of GET, PUT, POST and DELETE");
            let problem = Problem::new(StatusCode::METHOD_NOT_ALLOWED, detail);
            Ok(([(header::ALLOW, "GET,HEAD,PUT,POST,DELETE")], problem).into_response())
        }
    }
}

/// The end of the range that a request asks for; empty for a single key.
pub(super) fn range_end(key: &Bytes, parameters: &Parameters) -> Result<Bytes, Problem> {
    match (parameters.has("prefix")?, parameters.has("from")?) {
        (true, true) => Err(Problem::invalid("prefix and from exclude each other")),
        (true, false) => Ok(prefix_end(key).into()),
        (false, true) => Ok(Bytes::from_static(b"\0")),
        (false, false) if key.is_empty() => {
            Err(Problem::invalid("the path has no key: add one, or ?prefix for all keys"))
        }
        (false, false) => Ok(Bytes::new()),
    }
}

/// A range needs a first key.
pub(super) fn first_key(key: Bytes) -> Bytes {
    if key.is_empty() { Bytes::from_static(b"\0") } else { key }
}

async fn get(calls: Calls, key: Bytes, uri: &Uri, headers: &HeaderMap) -> Answer {
    const KNOWN: &[&str] =
        &["prefix", "from", "limit", "continue", "rev", "keys", "serializable", "history", "watch"];
    let parameters = Parameters::read(uri, KNOWN)?;
    let range_end = range_end(&key, &parameters)?;
    let revision = parameters.at_least("rev", 0)?.unwrap_or(0);
    if parameters.has("watch")? {
        return watch::answer(calls, first_key(key), range_end, revision, headers).await;
    }
    let range = pb::RangeRequest {
        key: first_key(key),
        range_end,
        revision,
        serializable: parameters.has("serializable")?,
        keys_only: parameters.has("keys")?,
        ..pb::RangeRequest::default()
    };
    let limit = parameters.at_least("limit", 1)?.unwrap_or(ITEMS_DEFAULT);
    if parameters.has("history")? {
        return history(&calls, range, limit, parameters.at_least("continue", 1)?).await;
    }
    if !range.range_end.is_empty() {
        return list(&calls, range, limit, parameters.text("continue")).await;
    }
    let found = calls.call(&range).await?;
    let Some(kv) = found.kvs.into_iter().next() else {
        return Err(Problem::not_found("there is no such key"));
    };
    if matches!(condition(headers, &header::IF_MATCH)?, Some(Version::Revision(wanted)) if wanted != kv.mod_revision)
    {
        return Err(Problem::unmet_condition());
    }
    let unwanted = condition(headers, &header::IF_NONE_MATCH)?;
    if unwanted == Some(Version::Any) || unwanted == Some(Version::Revision(kv.mod_revision)) {
        return Ok(
            (StatusCode::NOT_MODIFIED, [(header::ETAG, tag(kv.mod_revision))]).into_response()
        );
    }
    let headers = [
        (header::CONTENT_TYPE, BYTES),
        (header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
        (header::ETAG, tag(kv.mod_revision)),
        (REVISION, found.header.unwrap_or_default().revision.into()),
        (HeaderName::from_static("x-create-revision"), kv.create_revision.into()),
        (HeaderName::from_static("x-version"), kv.version.into()),
        (HeaderName::from_static("x-lease"), kv.lease.into()),
    ];
    Ok((headers, charged(kv.value, calls.reservation()?)?).into_response())
}

/// The items from `continued` on, or the first ones.
async fn list(
    calls: &Calls,
    mut range: pb::RangeRequest,
    limit: i64,
    continued: Option<&str>,
) -> Answer {
    if let Some(continued) = continued {
        // All pages show the same revision.
        let (revision, key) = continued.split_once('-').unwrap_or_default();
        let read = (revision.parse(), BASE64_URL_SAFE_NO_PAD.decode(key));
        let (Ok(revision), Ok(key)) = read else {
            let detail = "the parameter continue needs the text of the previous answer";
            return Err(Problem::invalid(detail));
        };
        (range.revision, range.key) = (revision, range.key.max(key.into()));
    }
    range.limit = limit;
    let found = calls.call(&range).await?;
    let revision = match range.revision {
        0 => found.header.unwrap_or_default().revision,
        revision => revision,
    };
    let mut reservation = calls.reservation()?;
    charge_items(&mut reservation, &found.kvs)?;
    let next = found.kvs.last().filter(|_| found.more).map(|last| {
        // It is the same with and without the encoding of URLs.
        let next = BASE64_URL_SAFE_NO_PAD.encode([&last.key[..], b"\0"].concat());
        format!("{revision}-{next}")
    });
    let mut body = json!({ "revision": revision });
    if let Some(next) = next {
        body["continue"] = next.into();
    }
    items_body(reservation, found.kvs, item_format(&range), body).await
}

/// The stored versions of a key, the newest first. A deletion is not an item, because a client
/// would take it for an empty value.
async fn history(
    calls: &Calls,
    range: pb::RangeRequest,
    limit: i64,
    continued: Option<i64>,
) -> Answer {
    if !range.range_end.is_empty() {
        return Err(Problem::invalid("only a single key has a history"));
    }
    let mut reservation = calls.reservation()?;
    let mut next = Some(continued.unwrap_or(range.revision));
    let mut versions = Vec::new();
    let mut is_compacted = false;

    while let Some(revision) = next
        && i64::try_from(versions.len()).unwrap_or(i64::MAX) < limit
    {
        let found = match calls.call(&pb::RangeRequest { revision, ..range.clone() }).await {
            Ok(found) => found,
            // Only a compacted `rev` is an error.
            Err(status)
                if status.message() == EtcdError::Compacted.text()
                    && (continued.is_some() || revision != range.revision) =>
            {
                is_compacted = true;
                break;
            }
            Err(status) => return Err(status.into()),
        };

        let read = if revision == 0 { found.header.unwrap_or_default().revision } else { revision };
        next = match found.kvs.first() {
            Some(kv) if kv.mod_revision > kv.create_revision => Some(kv.mod_revision - 1),
            Some(kv) => calls.before_deletion(&range.key, kv.mod_revision).await?,
            None => calls.before_deletion(&range.key, read).await?,
        };
        charge_items(&mut reservation, &found.kvs)?;
        versions.extend(found.kvs);
    }

    if versions.is_empty() && !is_compacted {
        return Err(Problem::not_found("there is no such key"));
    }
    let mut body = json!({ "is_compacted": is_compacted });
    if let Some(next) = next.filter(|_| !is_compacted) {
        body["continue"] = next.to_string().into();
    }
    items_body(reservation, versions, item_format(&range), body).await
}

fn item_format(range: &pb::RangeRequest) -> fn(&KeyValue) -> Value {
    if range.keys_only { item_without_value } else { item }
}

fn item_without_value(kv: &KeyValue) -> Value {
    let mut item = item(kv);
    if let Some(fields) = item.as_object_mut() {
        fields.remove("value");
    }
    item
}

async fn put(calls: &Calls, key: Bytes, uri: &Uri, headers: &HeaderMap, body: Body) -> Answer {
    let parameters = Parameters::read(uri, &["ttl", "lease"])?;
    let compare = compares(&key, headers)?;
    let (value, _reservation) = value(calls, body).await?;
    let lease = KeyLease::of(calls, &parameters).await?;
    let put = pb::PutRequest { key, value, lease: lease.id, ..pb::PutRequest::default() };
    let revision = lease.revoke_if_refused(calls, store(calls, put, compare).await).await?;
    let headers = [
        (header::ETAG, tag(revision)),
        (REVISION, revision.into()),
        (HeaderName::from_static("x-lease"), lease.id.into()),
    ];
    Ok((StatusCode::NO_CONTENT, headers).into_response())
}

/// Writes a key if the comparisons hold. Returns the revision.
async fn store(
    calls: &Calls,
    put: pb::PutRequest,
    compare: Vec<pb::Compare>,
) -> Result<i64, Problem> {
    if compare.is_empty() {
        let done = calls.call(&put).await?;
        return Ok(done.header.unwrap_or_default().revision);
    }
    let (revision, _) = conditionally(calls, compare, Step::RequestPut(put)).await?;
    Ok(revision)
}

/// Does a step if the comparisons hold.
async fn conditionally(
    calls: &Calls,
    compare: Vec<pb::Compare>,
    step: Step,
) -> Result<(i64, Option<Done>), Problem> {
    let success = vec![pb::RequestOp { request: Some(step) }];
    let txn = pb::TxnRequest { compare, success, failure: Vec::new() };
    let done = calls.call(&txn).await?;
    if !done.succeeded {
        return Err(Problem::unmet_condition());
    }
    let response = done.responses.into_iter().next().and_then(|response| response.response);
    Ok((done.header.unwrap_or_default().revision, response))
}

/// Creates a key below `key` whose name is later than those of all others, for queues and logs.
async fn create(calls: &Calls, key: &Bytes, uri: &Uri, body: Body) -> Answer {
    let parameters = Parameters::read(uri, &["ttl", "lease"])?;
    let (value, _reservation) = value(calls, body).await?;

    // A new lease must not run out during the wait.
    let turn = Turn::wait(calls, key).await?;
    let lease = KeyLease::of(calls, &parameters).await?;
    let created = lease.revoke_if_refused(calls, turn.append(calls, value, lease.id).await).await?;

    let headers =
        [(header::LOCATION, path_of("/kv/", &created.key)), (header::ETAG, tag(created.revision))];
    Ok((StatusCode::CREATED, headers).into_response())
}

async fn delete(calls: &Calls, key: Bytes, uri: &Uri, headers: &HeaderMap) -> Answer {
    let parameters = Parameters::read(uri, &["prefix", "from"])?;
    let range_end = range_end(&key, &parameters)?;
    let compare = compares(&key, headers)?;
    let is_single = range_end.is_empty();
    let delete = pb::DeleteRangeRequest { key: first_key(key), range_end, prev_kv: false };
    let (revision, deleted) = if compare.is_empty() {
        let done = calls.call(&delete).await?;
        (done.header.unwrap_or_default().revision, done.deleted)
    } else if is_single {
        let step = Step::RequestDeleteRange(delete);
        match conditionally(calls, compare, step).await? {
            (revision, Some(Done::ResponseDeleteRange(done))) => (revision, done.deleted),
            _ => return Err(Problem::internal("the answer belongs to another request")),
        }
    } else {
        return Err(Problem::invalid("only a single key can have a condition"));
    };
    if is_single && deleted == 0 {
        return Err(Problem::not_found("there is no such key"));
    }
    Ok(json_body(StatusCode::OK, &json!({ "revision": revision, "deleted": deleted })))
}

/// The conditions of the headers.
fn compares(key: &Bytes, headers: &HeaderMap) -> Result<Vec<pb::Compare>, Problem> {
    let mut compares = Vec::new();
    match condition(headers, &header::IF_MATCH)? {
        Some(Version::Any) => compares.push(compare_created(key, CompareResult::NotEqual)),
        Some(Version::Revision(revision)) => {
            compares.push(compare_changed(key, revision, CompareResult::Equal))
        }
        None => {}
    }
    match condition(headers, &header::IF_NONE_MATCH)? {
        Some(Version::Any) => compares.push(compare_created(key, CompareResult::Equal)),
        Some(Version::Revision(revision)) => {
            compares.push(compare_changed(key, revision, CompareResult::NotEqual))
        }
        None => {}
    }
    Ok(compares)
}

/// Whether the key does not exist, or does.
fn compare_created(key: &Bytes, result: CompareResult) -> pb::Compare {
    pb::Compare {
        result: result.into(),
        target: CompareTarget::Create.into(),
        key: key.clone(),
        target_union: Some(TargetUnion::CreateRevision(0)),
        ..pb::Compare::default()
    }
}

fn compare_changed(key: &Bytes, revision: i64, result: CompareResult) -> pb::Compare {
    let target_union = Some(TargetUnion::ModRevision(revision));
    pb::Compare { target: CompareTarget::Mod.into(), target_union, ..compare_created(key, result) }
}

/// The body of a request, and the memory that it takes.
pub(super) async fn value(
    calls: &Calls,
    body: Body,
) -> Result<(Bytes, MemoryReservation), Problem> {
    calls.services.receive(read_value(calls, body)).await?
}

async fn read_value(calls: &Calls, mut body: Body) -> Result<(Bytes, MemoryReservation), Problem> {
    let mut reservation = calls.reservation()?;
    let mut value = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|error| Problem::invalid(error.to_string()))?;
        let Ok(data) = frame.into_data() else { continue };
        reservation.charge(data.len() as u64).map_err(Status::from)?;
        if value.len() + data.len() > calls.request_bytes_max() {
            return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "the value is too large"));
        }
        value.extend_from_slice(&data);
    }
    Ok((value.freeze(), reservation))
}

/// The lease that a request asks for; 0 for none.
#[derive(Clone, Copy)]
struct KeyLease {
    id: i64,
    /// It was granted for this request.
    is_new: bool,
}

impl KeyLease {
    async fn of(calls: &Calls, parameters: &Parameters) -> Result<KeyLease, Problem> {
        match (parameters.at_least("ttl", 1)?, parameters.number("lease")?) {
            (Some(_), Some(_)) => Err(Problem::invalid("ttl and lease exclude each other")),
            (None, lease) => Ok(KeyLease { id: lease.unwrap_or(0), is_new: false }),
            (Some(ttl), None) => Ok(KeyLease { id: grant_for(calls, ttl).await?.id, is_new: true }),
        }
    }

    /// Revokes a new lease if its key was not written. After a timeout the key may exist, and must not end early.
    async fn revoke_if_refused<T>(
        self,
        calls: &Calls,
        written: Result<T, Problem>,
    ) -> Result<T, Problem> {
        if self.is_new && written.as_ref().is_err_and(Problem::is_refusal) {
            // Otherwise it expires.
            let _ = revoke_lease(calls, self.id).await;
        }
        written
    }
}

fn tag(revision: i64) -> HeaderValue {
    HeaderValue::try_from(format!("\"{revision}\"")).expect("a number in quotes")
}
