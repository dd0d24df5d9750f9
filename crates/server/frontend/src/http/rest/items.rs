//! Answers in JSON, and key-values as their items.

use admission::with_reservation;
use api::limits::memory_budget::MemoryReservation;
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::{StatusCode, header};
use metastore_proto::mvccpb::KeyValue;
use serde_json::{Map, Value};
use tonic::Status;

use super::{Answer, JSON, Problem};

/// Memory of an item beside its key and its value.
const ITEM_BYTES: usize = 1 << 10;
/// Bytes of items that are written on the thread of their connection: a millisecond of work.
const INLINE_BYTES_MAX: usize = 256 << 10;

/// A key with its value. Text stays text; other bytes are in fields that say so.
pub(super) fn item(kv: &KeyValue) -> Value {
    let mut item = Map::new();
    add_bytes(&mut item, "key", &kv.key);
    add_bytes(&mut item, "value", &kv.value);
    item.insert("create_revision".to_owned(), kv.create_revision.into());
    item.insert("mod_revision".to_owned(), kv.mod_revision.into());
    item.insert("version".to_owned(), kv.version.into());
    if kv.lease != 0 {
        // Ids can be larger than the numbers of JavaScript.
        item.insert("lease".to_owned(), kv.lease.to_string().into());
    }
    item.into()
}

/// Adds a key to an object, in the same form as in an item.
pub(super) fn with_key(key: &Bytes, mut object: Value) -> Value {
    add_bytes(object.as_object_mut().expect("the caller passes an object"), "key", key);
    object
}

fn add_bytes(item: &mut Map<String, Value>, name: &str, bytes: &Bytes) {
    match std::str::from_utf8(bytes) {
        Ok(text) => item.insert(name.to_owned(), text.into()),
        Err(_) => {
            let encoded = BASE64_STANDARD.encode(bytes);
            item.insert(format!("{name}_base64"), encoded.into())
        }
    };
}

pub(super) fn json_body(status: StatusCode, body: &Value) -> Response {
    (status, [(header::CONTENT_TYPE, JSON)], format!("{body}\n")).into_response()
}

/// Charges key-values that become items.
pub(super) fn charge_items(
    reservation: &mut MemoryReservation,
    kvs: &[KeyValue],
) -> Result<(), Problem> {
    Ok(reservation.charge(items_bytes(kvs) as u64).map_err(Status::from)?)
}

fn items_bytes(kvs: &[KeyValue]) -> usize {
    kvs.iter().map(|kv| kv.key.len() + kv.value.len() + ITEM_BYTES).sum()
}

/// An answer with key-values that were charged to the reservation, which is kept until the client has read it. A long one is
/// written on another thread: other connections wait for this one.
pub(super) async fn items_body(
    reservation: MemoryReservation,
    kvs: Vec<KeyValue>,
    format: fn(&KeyValue) -> Value,
    mut body: Value,
) -> Answer {
    let is_long = items_bytes(&kvs) > INLINE_BYTES_MAX;
    let mut write = move || {
        body["items"] = kvs.iter().map(format).collect();
        format!("{body}\n")
    };
    let text = if is_long {
        let written = tokio::task::spawn_blocking(write).await;
        written.map_err(|error| Problem::internal(error.to_string()))?
    } else {
        write()
    };
    Ok(([(header::CONTENT_TYPE, JSON)], charged(text.into(), reservation)?).into_response())
}

/// A body that counts as memory of its connection until its last byte was sent.
pub(super) fn charged(body: Bytes, mut reservation: MemoryReservation) -> Result<Bytes, Problem> {
    reservation.charge(body.len() as u64).map_err(Status::from)?;
    Ok(with_reservation(body, reservation))
}

#[tokio::test]
async fn a_long_list_is_written_on_another_thread() {
    use serde_json::json;

    let memory = api::limits::memory_budget::MemoryBudget::default();
    let thread = |_: &KeyValue| json!(format!("{:?}", std::thread::current().id()));
    for (value_bytes, is_elsewhere) in [(1, false), (INLINE_BYTES_MAX, true)] {
        let kv = KeyValue { value: vec![b'a'; value_bytes].into(), ..KeyValue::default() };
        let written_here = format!("{}\n", json!({ "items": [thread(&kv)] }));
        let reservation = memory.take().expect("space");
        let answer = items_body(reservation, vec![kv], thread, json!({})).await.expect("an answer");
        let written = axum::body::to_bytes(answer.into_body(), usize::MAX).await.expect("a body");
        assert_eq!(written != written_here, is_elsewhere, "{value_bytes} bytes");
    }
}
