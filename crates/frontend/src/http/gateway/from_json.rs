//! Reads JSON as encoded messages. Names may be those of the protocol files or in camel case, numbers may be texts, and bytes
//! may be in either alphabet of base64. Unknown names of fields and values are ignored, and `null` is the same as nothing.

use std::fmt;

use base64::Engine as _;
use base64::alphabet;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use prost::encoding::{WireType, encode_key, encode_varint};
use serde::de::{
    DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Unexpected, Visitor,
};

use super::schema::{Field, Kind, MessageType};

const BASE64: GeneralPurposeConfig = GeneralPurposeConfig::new()
    .with_decode_allow_trailing_bits(true)
    .with_decode_padding_mode(DecodePaddingMode::Indifferent);
static STANDARD: GeneralPurpose = GeneralPurpose::new(&alphabet::STANDARD, BASE64);
static URL_SAFE: GeneralPurpose = GeneralPurpose::new(&alphabet::URL_SAFE, BASE64);

/// Reads an object, and appends it to `encoded`.
pub(super) struct ReadMessage<'a> {
    pub(super) message: &'static MessageType,
    pub(super) encoded: &'a mut Vec<u8>,
}

/// Reads a list of values.
struct ReadList<'a>(ReadValue<'a>);

/// Reads the value of a field, and appends it with the number of the field.
struct ReadValue<'a> {
    field: &'static Field,
    encoded: &'a mut Vec<u8>,
}

impl<'de> DeserializeSeed<'de> for ReadMessage<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for ReadMessage<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<(), A::Error> {
        let ReadMessage { message, encoded } = self;
        let mut has_chosen = false;
        while let Some(field) = object.next_key_seed(ReadName(message))? {
            match field {
                Some(field) => {
                    let length = encoded.len();
                    let value = ReadValue { field, encoded: &mut *encoded };
                    match field.is_repeated {
                        true => object.next_value_seed(ReadList(value))?,
                        false => object.next_value_seed(value)?,
                    }
                    if field.is_choice
                        && encoded.len() > length
                        && std::mem::replace(&mut has_chosen, true)
                    {
                        return Err(A::Error::custom(format_args!(
                            "{} excludes an earlier field",
                            field.name
                        )));
                    }
                }
                None => object.next_value::<IgnoredAny>().map(drop)?,
            }
        }
        Ok(())
    }
}

/// Reads the name of a field; `None` if there is no such field.
struct ReadName(&'static MessageType);

impl<'de> DeserializeSeed<'de> for ReadName {
    type Value = Option<&'static Field>;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<Self::Value, D::Error> {
        json.deserialize_str(self)
    }
}

impl Visitor<'_> for ReadName {
    type Value = Option<&'static Field>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<Self::Value, E> {
        Ok(self.0.field_named(name))
    }
}

impl<'de> DeserializeSeed<'de> for ReadList<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for ReadList<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a list for {}", self.0.field.name)
    }

    /// `null`.
    fn visit_unit<E: Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        let ReadValue { field, encoded } = self.0;
        while list.next_element_seed(ReadValue { field, encoded: &mut *encoded })?.is_some() {}
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for ReadValue<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_any(self)
    }
}

impl ReadValue<'_> {
    fn write_integer<E: Error>(self, value: i128) -> Result<(), E> {
        let (min, max) = match self.field.kind {
            Kind::Int32 | Kind::Enum(_) => (i32::MIN.into(), i32::MAX.into()),
            Kind::Int64 => (i64::MIN.into(), i64::MAX.into()),
            Kind::Uint32 => (0, u32::MAX.into()),
            Kind::Uint64 => (0, u64::MAX.into()),
            _ => return Err(E::invalid_type(Unexpected::Other("a number"), &self)),
        };
        if !(min..=max).contains(&value) {
            return Err(E::custom(format_args!("{value} is out of range for {}", self.field.name)));
        }
        // Negative numbers have their sign in all 64 bits.
        let bits = match i64::try_from(value) {
            Ok(value) => value.cast_unsigned(),
            Err(_) => u64::try_from(value).expect("it is in the range of one of them"),
        };
        self.write_varint(bits);
        Ok(())
    }

    fn write_varint(self, value: u64) {
        encode_key(self.field.number, WireType::Varint, self.encoded);
        encode_varint(value, self.encoded);
    }

    fn write_bytes(self, value: &[u8]) {
        encode_key(self.field.number, WireType::LengthDelimited, self.encoded);
        encode_varint(value.len() as u64, self.encoded);
        self.encoded.extend_from_slice(value);
    }
}

impl<'de> Visitor<'de> for ReadValue<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a value of {}", self.field.name)
    }

    /// `null`.
    fn visit_unit<E: Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<(), E> {
        if !matches!(self.field.kind, Kind::Bool) {
            return Err(E::invalid_type(Unexpected::Bool(value), &self));
        }
        self.write_varint(value.into());
        Ok(())
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<(), E> {
        self.write_integer(value.into())
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<(), E> {
        self.write_integer(value.into())
    }

    /// Some programs write whole numbers as `1.0` or `1e3`.
    fn visit_f64<E: Error>(self, value: f64) -> Result<(), E> {
        match format!("{value}").parse() {
            Ok(whole) => self.write_integer(whole),
            Err(_) => Err(E::invalid_type(Unexpected::Float(value), &self)),
        }
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<(), E> {
        let invalid = |read: &Self| E::invalid_value(Unexpected::Str(value), read);
        match &self.field.kind {
            Kind::Text => self.write_bytes(value.as_bytes()),
            Kind::Bytes => {
                let base64 = if value.contains(['-', '_']) { &URL_SAFE } else { &STANDARD };
                let bytes = base64.decode(value).map_err(|error| {
                    E::custom(format_args!("{} is invalid base64: {error}", self.field.name))
                })?;
                self.write_bytes(&bytes);
            }
            Kind::Enum(kind) => {
                if let Some(value) = kind.get_value_by_name(value) {
                    self.write_integer(value.number().into())?;
                }
            }
            Kind::Bool | Kind::Message(_) => return Err(invalid(&self)),
            _ => {
                let number = value.parse().map_err(|_| invalid(&self))?;
                self.write_integer(number)?;
            }
        }
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, object: A) -> Result<(), A::Error> {
        let Kind::Message(position) = self.field.kind else {
            return Err(A::Error::invalid_type(Unexpected::Map, &self));
        };
        let (message, mut encoded) = (Kind::message(position), Vec::new());
        ReadMessage { message, encoded: &mut encoded }.visit_map(object)?;
        self.write_bytes(&encoded);
        Ok(())
    }
}
