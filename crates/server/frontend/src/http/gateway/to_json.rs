//! Writes encoded messages as JSON. What an encoding leaves out, JSON leaves out as well: default values.
//!
//! It does not use the messages of `prost-reflect`, as requests do. They take several hundred bytes for each key of a list, and
//! nothing limits the number of keys in a response.

use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Buf as _;
use prost::DecodeError;
use prost::encoding::{DecodeContext, decode_key, decode_varint, skip_field};
use prost_reflect::{Kind, MessageDescriptor};

/// The bytes are no message of the expected type.
#[derive(Debug, thiserror::Error)]
pub(super) enum EncodingError {
    #[error(transparent)]
    Field(#[from] DecodeError),
    #[error("a field is longer than its message")]
    Length,
}

/// Appends a message to `json`.
///
/// # Errors
/// The bytes are no such message.
pub(super) fn write(
    json: &mut String,
    message: &MessageDescriptor,
    mut encoded: &[u8],
) -> Result<(), EncodingError> {
    json.push('{');
    // The entries of a list follow each other in the encoding.
    let mut open_list = None;
    while !encoded.is_empty() {
        let (number, wire_type) = decode_key(&mut encoded)?;
        let Some(field) = message.get_field(number) else {
            skip_field(wire_type, number, &mut encoded, DecodeContext::default())?;
            continue;
        };
        if open_list == Some(number) {
            json.push(',');
        } else {
            if open_list.take().is_some() {
                json.push(']');
            }
            if !json.ends_with('{') {
                json.push(',');
            }
            json.push('"');
            json.push_str(field.name());
            json.push_str("\":");
            if field.is_list() {
                json.push('[');
                open_list = Some(number);
            }
        }
        write_value(json, &field.kind(), &mut encoded)?;
    }
    if open_list.is_some() {
        json.push(']');
    }
    json.push('}');
    Ok(())
}

fn write_value(json: &mut String, kind: &Kind, encoded: &mut &[u8]) -> Result<(), EncodingError> {
    let number = decode_varint(encoded)?;
    let signed = number.cast_signed();
    let written = match kind {
        Kind::Bool => write!(json, "{}", number != 0),
        Kind::Int32 => write!(json, "{signed}"),
        Kind::Uint32 => write!(json, "{number}"),
        Kind::Int64 => write!(json, "\"{signed}\""),
        Kind::Uint64 => write!(json, "\"{number}\""),
        Kind::Enum(kind) => {
            let value = i32::try_from(signed).ok().and_then(|number| kind.get_value(number));
            match value {
                Some(value) => write!(json, "\"{}\"", value.name()),
                None => write!(json, "{signed}"),
            }
        }
        // The API has no other kinds than texts, bytes and messages.
        _ => {
            // Of the others, the number is the value. Of these, it is the length.
            let length = usize::try_from(number).unwrap_or(usize::MAX);
            let value = encoded.get(..length).ok_or(EncodingError::Length)?;
            encoded.advance(length);
            return write_bytes(json, kind, value);
        }
    };
    written.expect("a string takes everything");
    Ok(())
}

fn write_bytes(json: &mut String, kind: &Kind, value: &[u8]) -> Result<(), EncodingError> {
    match kind {
        Kind::Message(message) => return write(json, message, value),
        Kind::String => {
            json.push_str(&serde_json::Value::from(String::from_utf8_lossy(value)).to_string());
        }
        _ => {
            json.push('"');
            STANDARD.encode_string(value, json);
            json.push('"');
        }
    }
    Ok(())
}
