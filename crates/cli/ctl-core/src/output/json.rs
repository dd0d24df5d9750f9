//! JSON as etcdctl writes it: names of the protocol, bytes in base64, no fields with their default value.

use std::sync::LazyLock;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use metastore_proto::etcdserverpb as pb;
// Only the messages of etcd have names and descriptors.
pub use prost::Name as Named;
use prost_reflect::{DescriptorPool, DynamicMessage, FieldDescriptor, ReflectMessage as _, Value};

static MESSAGES: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(metastore_proto::DESCRIPTORS)
        .expect("the build has made the descriptors")
});

/// Fields that `--hex` prints in hexadecimal digits.
const IDS: &[&str] = &["cluster_id", "member_id", "ID"];

pub fn message<M: Named>(message: &M, hex: bool) -> String {
    encoded_message(&M::full_name(), &message.encode_to_vec(), hex)
}

fn encoded_message(name: &str, message: &[u8], hex: bool) -> String {
    let descriptor = MESSAGES.get_message_by_name(name).expect("a message of the protocol");
    let message = DynamicMessage::decode(descriptor, message);
    object(&message.expect("it was encoded just now"), hex)
}

/// A list as Go writes it: an empty one is `null`.
pub fn array(items: impl Iterator<Item = String>) -> String {
    let items: Vec<String> = items.collect();
    if items.is_empty() { "null".to_owned() } else { format!("[{}]", items.join(",")) }
}

/// The fields of a header before others of the same object, as in the answers about leases.
pub fn flat_header(header: Option<pb::ResponseHeader>) -> String {
    let text = message(&header.unwrap_or_default(), false);
    let fields = text.trim_start_matches('{').trim_end_matches('}');
    if fields.is_empty() { String::new() } else { format!("{fields},") }
}

/// The answers of a watch have names of their own.
pub fn watch(answer: &pb::WatchResponse) -> String {
    let events = array(answer.events.iter().map(|event| message(event, false)));
    format!(
        r#"{{"Header":{},"Events":{events},"CompactRevision":{},"Canceled":{},"Created":{},"CancelReason":{}}}"#,
        message(&answer.header.unwrap_or_default(), false),
        answer.compact_revision,
        answer.canceled,
        answer.created,
        string(&answer.cancel_reason),
    )
}

/// A string with the escapes of Go, which is safe within HTML.
pub fn string(value: &str) -> String {
    let mut text = serde_json::Value::from(value).to_string();
    for special in ['<', '>', '&', '\u{2028}', '\u{2029}'] {
        text = text.replace(special, &format!("\\u{:04x}", u32::from(special)));
    }
    text
}

pub fn bytes(value: &[u8]) -> String {
    format!("\"{}\"", STANDARD.encode(value))
}

fn object(message: &DynamicMessage, hex: bool) -> String {
    let mut entries = Vec::new();
    for field in message.descriptor().fields() {
        if message.has_field(&field) || hex && IDS.contains(&field.name()) {
            let value = value(&message.get_field(&field), &field, hex);
            let entry = format!("\"{}\":{value}", field.name());
            // The answer of an operation in a transaction is within another object.
            let is_choice = field.containing_oneof().is_some();
            entries.push(if is_choice { format!("\"Response\":{{{entry}}}") } else { entry });
        }
    }
    format!("{{{}}}", entries.join(","))
}

fn value(content: &Value, field: &FieldDescriptor, hex: bool) -> String {
    match content {
        Value::U64(id) if hex && IDS.contains(&field.name()) => format!("\"{id:x}\""),
        Value::Bool(value) => value.to_string(),
        Value::I32(value) | Value::EnumNumber(value) => value.to_string(),
        Value::I64(value) => value.to_string(),
        Value::U32(value) => value.to_string(),
        Value::U64(value) => value.to_string(),
        Value::F32(value) => value.to_string(),
        Value::F64(value) => value.to_string(),
        Value::String(value) => string(value),
        Value::Bytes(value) => bytes(value),
        Value::Message(message) => object(message, hex),
        // An empty list is left out with its field.
        Value::List(items) => array(items.iter().map(|item| value(item, field, hex))),
        Value::Map(_) => unreachable!("no message of the protocol has a map"),
    }
}

#[test]
fn default_values_are_left_out() {
    let header = pb::ResponseHeader { cluster_id: 10, revision: 3, ..Default::default() };
    let answer = pb::MemberListResponse { header: Some(header), members: Vec::new() };
    let json = |hex| message(&answer, hex);
    assert_eq!(json(false), r#"{"header":{"cluster_id":10,"revision":3}}"#);
    assert_eq!(json(true), r#"{"header":{"cluster_id":"a","member_id":"0","revision":3}}"#);
    assert_eq!(string("<ä\n\u{1}>"), r#""\u003cä\n\u0001\u003e""#);
}

#[test]
fn answers_within_a_transaction_are_nested() {
    use pb::response_op::Response;
    let put = Response::ResponsePut(pb::PutResponse::default());
    let responses = vec![pb::ResponseOp { response: Some(put) }];
    let answer = pb::TxnResponse { header: None, succeeded: true, responses };
    let expected = r#"{"succeeded":true,"responses":[{"Response":{"response_put":{}}}]}"#;
    assert_eq!(message(&answer, false), expected);
}
