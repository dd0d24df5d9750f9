//! Compares the conversions with those of `prost-reflect`, for messages with a value in every field.

use prost::Message as _;
use prost_reflect::{
    DeserializeOptions, DynamicMessage, FieldDescriptor, MessageDescriptor, SerializeOptions, Value,
};
use serde::de::DeserializeSeed as _;

use super::*;
use crate::http::gateway::from_json::ReadMessage;
use crate::http::gateway::to_json;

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

fn read(message: &'static MessageType, json: &str) -> Result<Vec<u8>, serde_json::Error> {
    let mut encoded = Vec::new();
    let request = ReadMessage { message, encoded: &mut encoded };
    request.deserialize(&mut serde_json::Deserializer::from_str(json)).map(|()| encoded)
}

#[test]
fn every_field_of_every_message_is_converted_as_by_the_library() {
    for descriptor in POOL.all_messages().filter(|message| !message.is_map_entry()) {
        let name = descriptor.full_name();
        let message = MessageType::named(name).expect("it is in the table");
        let example = full(&descriptor, 0);
        for has_proto_names in [true, false] {
            let options = SerializeOptions::new().use_proto_field_name(has_proto_names);
            let mut json = serde_json::Serializer::new(Vec::new());
            example.serialize_with_options(&mut json, &options).expect("it has a form in JSON");
            let json = String::from_utf8(json.into_inner()).expect("text");
            let encoded = read(message, &json).unwrap_or_else(|error| panic!("{name}: {error}"));
            let decoded = DynamicMessage::decode(descriptor.clone(), &encoded[..]);
            assert_eq!(decoded.expect("a message"), example, "{json}");
            if has_proto_names && !message.fields.iter().any(is_packed) {
                let mut written = String::new();
                to_json::write(&mut written, message, &example.encode_to_vec()).expect("valid");
                let parse = |json: &str| -> serde_json::Value {
                    serde_json::from_str(json).unwrap_or_else(|error| panic!("{error}: {json}"))
                };
                assert_eq!(parse(&written), parse(&json), "{name}");
            }
        }
    }
}

/// A list of numbers is one value in the encoding, which `to_json` does not read.
fn is_packed(field: &Field) -> bool {
    let has_length = matches!(field.kind, Kind::Text | Kind::Bytes | Kind::Message(_));
    field.is_repeated && !has_length
}

#[test]
fn no_answer_has_a_list_of_numbers() {
    let packed = MESSAGES.iter().filter(|message| message.fields.iter().any(is_packed));
    let names: Vec<&str> = packed.map(|message| message.name.as_str()).collect();
    assert_eq!(names, ["etcdserverpb.WatchCreateRequest"]);
}

#[test]
fn requests_are_as_forgiving_and_as_strict_as_those_of_the_library() {
    let descriptor = POOL.get_message_by_name("etcdserverpb.TxnRequest").expect("a message");
    let message = MessageType::named(descriptor.full_name()).expect("a message");
    for compare in [
        r#"{"result":"GREATER","target":1,"createRevision":"7","key":"_-8"}"#,
        r#"{"result":1,"target":"CREATE","create_revision":7.0,"key":"/+8="}"#,
        r#"{"unknown":[{"a":1}],"create_revision":7e3,"key":null}"#,
        r#"{"version":"1","mod_revision":"2"}"#,
        r#"{"version":null,"mod_revision":"2"}"#,
        r#"{"key":"a"}"#,
        r#"{"key":"*"}"#,
        r#"{"key":7}"#,
        r#"{"create_revision":7.5}"#,
        r#"{"create_revision":"x"}"#,
        r#"{"create_revision":9223372036854775808}"#,
        r#"{"result":"ANY"}"#,
        r#"{"result":true}"#,
        "[]",
        "7",
    ] {
        for json in [format!(r#"{{"compare":[{compare}]}}"#), format!(r#"{{"compare":{compare}}}"#)]
        {
            let options = DeserializeOptions::new().deny_unknown_fields(false);
            let mut text = serde_json::Deserializer::from_str(&json);
            let expected =
                DynamicMessage::deserialize_with_options(descriptor.clone(), &mut text, &options);
            // An empty list is the same message as none, but is not equal to it.
            let normal = |message: DynamicMessage| message.encode_to_vec();
            let decode = |bytes: Vec<u8>| DynamicMessage::decode(descriptor.clone(), &bytes[..]);
            let actual = read(message, &json).map(|bytes| decode(bytes).expect("a message"));
            assert_eq!(actual.ok().map(normal), expected.ok().map(normal), "{json}");
        }
    }
}
