//! A key and its value as a line of JSON, for other programs.
//!
//! ```text
//! {"key":"users/alice","value":"1"}
//! {"key":"users/bob","value_base64":"/w=="}       a value that is no text
//! {"type":"PUT","revision":7,"key":"a","value":"1"}     a change
//! ```

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

use super::quote::shown_json;

/// A key and its value. Each is either text or in base64.
#[derive(Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
pub struct JsonLine {
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
}

impl JsonLine {
    /// Without a value for a deleted key.
    pub fn new(key: &[u8], value: Option<&[u8]>) -> JsonLine {
        let encoded = |bytes: &[u8]| match std::str::from_utf8(bytes) {
            Ok(text) => (Some(text.to_owned()), None),
            Err(_) => (None, Some(STANDARD.encode(bytes))),
        };
        let (key, key_base64) = encoded(key);
        let (value, value_base64) = value.map(encoded).unwrap_or_default();
        JsonLine { key, key_base64, value, value_base64 }
    }

    /// The key and the value.
    pub fn decode(self) -> Result<(Vec<u8>, Vec<u8>), String> {
        let decoded =
            |name: &str, text: Option<String>, base64: Option<String>| match (text, base64) {
                (Some(text), None) => Ok(text.into_bytes()),
                (None, Some(base64)) => {
                    STANDARD.decode(base64).map_err(|error| format!("{name}_base64: {error}"))
                }
                _ => Err(format!("either `{name}` or `{name}_base64` is needed")),
            };
        Ok((
            decoded("key", self.key, self.key_base64)?,
            decoded("value", self.value, self.value_base64)?,
        ))
    }
}

/// A change of a key, or a revision at which nothing has changed.
#[derive(Debug, Serialize)]
pub(crate) struct JsonEvent {
    pub(crate) r#type: &'static str,
    pub(crate) revision: i64,
    #[serde(flatten)]
    pub(crate) line: Option<JsonLine>,
}

impl fmt::Display for JsonLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&shown_json(
            serde_json::to_string(self).expect("strings can always be written"),
        ))
    }
}

impl fmt::Display for JsonEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&shown_json(
            serde_json::to_string(self).expect("strings can always be written"),
        ))
    }
}

#[test]
fn a_line_contains_any_key_and_value() {
    for (key, value, json) in [
        (&b"a"[..], &b"1"[..], r#"{"key":"a","value":"1"}"#),
        (b"\xff", b"", r#"{"key_base64":"/w==","value":""}"#),
    ] {
        let line = JsonLine::new(key, Some(value));
        assert_eq!(line.to_string(), json);
        let read: JsonLine = serde_json::from_str(json).expect("a line");
        assert_eq!(read.decode(), Ok((key.to_vec(), value.to_vec())));
    }
    for json in [r#"{"key":"a"}"#, r#"{"key":"a","key_base64":"YQ==","value":""}"#] {
        assert!(
            serde_json::from_str::<JsonLine>(json).expect("a line").decode().is_err(),
            "{json}"
        );
    }
}
