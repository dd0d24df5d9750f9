//! Reads JSON as messages. Names may be those of the protocol files or in camel case, numbers may be texts, and bytes may be in
//! either alphabet of base64. Unknown names of fields and values are ignored, and `null` is the same as nothing.

use prost_reflect::{DeserializeOptions, DynamicMessage, Kind, MessageDescriptor};
use serde::Deserialize as _;
use serde::de::IgnoredAny;
use serde_json::{Deserializer, Value};

const OPTIONS: DeserializeOptions = DeserializeOptions::new().deny_unknown_fields(false);

/// Memory of a value while it is read: an object with one field takes a whole node of a map.
const VALUE_BYTES: u64 = 768;

/// Values of a request whose memory is not charged: more than a transaction has within the default limit on operations.
const UNCHARGED_VALUES: u64 = 4096;

/// The first message in `json`, and the length of its text.
///
/// # Errors
/// It is no JSON of this message.
pub(super) fn read(
    message: &MessageDescriptor,
    json: &[u8],
) -> serde_json::Result<(DynamicMessage, usize)> {
    let mut text = Deserializer::from_slice(json);
    let read = DynamicMessage::deserialize_with_options(message.clone(), &mut text, &OPTIONS);
    let read = read.or_else(|error| {
        // Few clients need this, so that the others do not pay for it.
        text = Deserializer::from_slice(json);
        let value = Value::deserialize(&mut text).ok();
        let value = value.map(|value| plain(value, Some(&Kind::Message(message.clone()))));
        let read =
            |value| DynamicMessage::deserialize_with_options(message.clone(), value, &OPTIONS).ok();
        value.and_then(read).ok_or(error)
    })?;
    Ok((read, text.into_iter::<IgnoredAny>().byte_offset()))
}

/// Removes what `prost-reflect` rejects: `null` in a list, the fraction in `1.0` for the number of
/// an enum, and line breaks in base64. An unknown field has no `kind`.
fn plain(value: Value, kind: Option<&Kind>) -> Value {
    match (value, kind) {
        (Value::Array(list), _) => {
            list.into_iter().filter(|it| !it.is_null()).map(|it| plain(it, kind)).collect()
        }
        (Value::Object(fields), Some(Kind::Message(message))) => {
            let plain_field = |(name, value): (String, Value)| {
                let field = message.get_field_by_json_name(&name);
                let field = field.or_else(|| message.get_field_by_name(&name));
                (name, plain(value, field.map(|field| field.kind()).as_ref()))
            };
            fields.into_iter().map(plain_field).collect()
        }
        (Value::Number(number), _) => {
            let whole = number.as_f64().and_then(|number| number.to_string().parse::<i32>().ok());
            whole.map_or(Value::Number(number), Value::from)
        }
        (Value::String(text), Some(Kind::Bytes)) => text.replace(['\r', '\n'], "").into(),
        (other, _) => other,
    }
}

/// An estimate of the memory that [`read`] needs for many small values, which take far more than their text.
pub(super) fn memory_bytes(json: &[u8]) -> u64 {
    let values = json.iter().filter(|byte| matches!(byte, b'{' | b'[' | b',')).count() as u64;
    values.saturating_sub(UNCHARGED_VALUES) * VALUE_BYTES
}
