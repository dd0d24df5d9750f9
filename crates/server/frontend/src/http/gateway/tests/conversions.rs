//! Requests in all their forms, and responses compared with those of `prost-reflect`.

use prost::Message as _;
use prost_reflect::{
    DynamicMessage, FieldDescriptor, Kind as Declared, MessageDescriptor, SerializeOptions, Value,
};

use crate::http::gateway::routes::POOL;
use crate::http::gateway::{from_json, to_json};

/// A transaction in a transaction is enough.
const DEPTH_MAX: usize = 4;

fn full(message: &MessageDescriptor, depth: usize) -> DynamicMessage {
    let mut filled = DynamicMessage::new(message.clone());
    for field in message.fields().filter(|field| !field.is_map()) {
        let is_nested = field.kind().as_message().is_some();
        if is_nested && depth == DEPTH_MAX {
            continue;
        }
        let value = || example(&field, depth);
        let value = if field.is_list() { Value::List(vec![value(), value()]) } else { value() };
        // Of the members of a `oneof`, the last one stays.
        filled.set_field(&field, value);
    }
    filled
}

fn example(field: &FieldDescriptor, depth: usize) -> Value {
    match field.kind() {
        Declared::Bool => Value::Bool(true),
        Declared::Int32 => Value::I32(-7),
        Declared::Int64 => Value::I64(i64::MIN),
        Declared::Uint32 => Value::U32(u32::MAX),
        Declared::Uint64 => Value::U64(u64::MAX),
        Declared::Enum(kind) => Value::EnumNumber(kind.values().last().expect("a value").number()),
        Declared::String => Value::String("a \"text\"\n".to_owned()),
        Declared::Bytes => Value::Bytes(vec![0, 255, 254, 62, 63].into()),
        Declared::Message(message) => Value::Message(full(&message, depth + 1)),
        other => panic!("the API has no {other:?}"),
    }
}

fn text(message: &DynamicMessage, has_proto_names: bool) -> String {
    let options = SerializeOptions::new().use_proto_field_name(has_proto_names);
    let mut json = serde_json::Serializer::new(Vec::new());
    message.serialize_with_options(&mut json, &options).expect("it has a form in JSON");
    String::from_utf8(json.into_inner()).expect("text")
}

#[test]
fn every_field_of_every_message_is_converted_as_by_the_library() {
    for message in POOL.all_messages().filter(|message| !message.is_map_entry()) {
        let (name, example) = (message.full_name(), full(&message, 0));
        for json in [text(&example, true), text(&example, false)] {
            let read = from_json::read(&message, json.as_bytes()).expect(name);
            assert_eq!(read, (example.clone(), json.len()), "{json}");
        }
        if !message.fields().any(|field| is_packed(&field)) {
            let mut written = String::new();
            to_json::write(&mut written, &message, &example.encode_to_vec()).expect(name);
            assert_eq!(written, text(&example, true), "{name}");
        }
    }
}

/// A list of numbers is one value in the encoding, which `to_json` does not read.
fn is_packed(field: &FieldDescriptor) -> bool {
    let has_length =
        matches!(field.kind(), Declared::String | Declared::Bytes | Declared::Message(_));
    field.is_list() && !has_length
}

#[test]
fn no_answer_has_a_list_of_numbers() {
    let packed =
        POOL.all_messages().filter(|message| message.fields().any(|field| is_packed(&field)));
    let names: Vec<String> = packed.map(|message| message.full_name().to_owned()).collect();
    assert_eq!(names, ["etcdserverpb.WatchCreateRequest"]);
}

#[test]
fn requests_may_have_many_forms_but_no_wrong_values() {
    let message = POOL.get_message_by_name("etcdserverpb.TxnRequest").expect("a message");
    let read = |json: String| {
        let (read, length) = from_json::read(&message, format!("{json} {{}}").as_bytes()).ok()?;
        assert_eq!(length, json.len(), "{json}");
        Some(text(&read, true))
    };
    let greater = r#"{"result":"GREATER","target":"CREATE","key":"/+8=","create_revision":"7"}"#;
    for (compare, expected) in [
        (r#"{"result":"GREATER","target":1,"createRevision":"7","key":"_-8"}"#, Some(greater)),
        (r#"{"result":1,"target":"CREATE","create_revision":7.0,"key":"/+8="}"#, Some(greater)),
        (r#"{"result":1.0,"target":1e0,"create_revision":7,"key":"/+8"}"#, Some(greater)),
        (
            r#"{"unknown":[{"a":1}],"create_revision":7e3,"key":null}"#,
            Some(r#"{"create_revision":"7000"}"#),
        ),
        (r#"{"version":null,"mod_revision":"2"}"#, Some(r#"{"mod_revision":"2"}"#)),
        (r#"null,{"lease":9007199254740993}"#, Some(r#"{"lease":"9007199254740993"}"#)),
        (r#"{"result":"ANY"}"#, Some("{}")),
        (r#"{"version":"1","mod_revision":"2"}"#, None),
        (r#"{"key":"a"}"#, None),
        (r#"{"key":"*"}"#, None),
        (r#"{"key":7}"#, None),
        (r#"{"create_revision":7.5}"#, None),
        (r#"{"create_revision":"x"}"#, None),
        (r#"{"create_revision":9223372036854775808}"#, None),
        (r#"{"result":true}"#, None),
        (r#"{"result":1.5}"#, None),
        ("[]", None),
        ("7", None),
    ] {
        let listed = |compare| format!(r#"{{"compare":[{compare}]}}"#);
        assert_eq!(read(listed(compare)), expected.map(listed), "{compare}");
        if compare != "[]" && !compare.starts_with("null") {
            assert_eq!(read(format!(r#"{{"compare":{compare}}}"#)), None, "{compare} is no list");
        }
    }
}

#[test]
fn only_requests_with_very_many_values_are_charged_for_them() {
    let txn = |count| r#"{"request_put":{"key":"YQ==","value":"YQ==","lease":7}},"#.repeat(count);
    assert_eq!(from_json::memory_bytes(txn(2 * 128).as_bytes()), 0);
    assert!(from_json::memory_bytes(txn(50_000).as_bytes()) > 50_000 * 2 * 700);
    assert!(from_json::memory_bytes(&[b'['; 50_000]) > 40_000 * 700);
}
