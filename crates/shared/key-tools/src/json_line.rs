//! A key and its value as a line of JSON: the format of exports.
//!
//! ```text
//! {"key":"users/alice","value":"1"}
//! {"key":"users/bob","value_base64":"/w=="}                a value that is no text
//! {"key":"locks/a","value":"","lease":"694d77aa9e38260f"}
//! ```

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use metastore_proto::mvccpb::KeyValue;
use serde::{Deserialize, Serialize};

/// The key and the value are each either text or in base64.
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
    /// Hexadecimal.
    #[serde(skip_serializing_if = "Option::is_none")]
    lease: Option<String>,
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
        JsonLine { key, key_base64, value, value_base64, lease: None }
    }

    pub fn with_lease(self, lease: i64) -> JsonLine {
        JsonLine { lease: (lease != 0).then(|| format!("{lease:x}")), ..self }
    }

    pub fn of(kv: &KeyValue) -> JsonLine {
        JsonLine::new(&kv.key, Some(&kv.value)).with_lease(kv.lease)
    }

    /// The key, the value and the lease of a line, or what is wrong with it.
    pub fn parse(text: &str) -> Result<KeyValue, String> {
        let line: JsonLine = serde_json::from_str(text).map_err(|error| {
            // The caller knows the number of the line.
            error.to_string().replace(" at line 1 column ", " at column ")
        })?;
        let decoded =
            |name: &str, text: Option<String>, base64: Option<String>| match (text, base64) {
                (Some(text), None) => Ok(text.into_bytes()),
                (None, Some(base64)) => {
                    STANDARD.decode(base64).map_err(|error| format!("{name}_base64: {error}"))
                }
                _ => Err(format!("either `{name}` or `{name}_base64` is needed")),
            };
        let key = decoded("key", line.key, line.key_base64)?;
        if key.is_empty() {
            return Err("the key is empty".to_owned());
        }
        let lease = line.lease.map_or(Ok(0), |id| u64::from_str_radix(&id, 16));
        Ok(KeyValue {
            key: key.into(),
            value: decoded("value", line.value, line.value_base64)?.into(),
            lease: lease.map_err(|_| "`lease` is not a hexadecimal id")?.cast_signed(),
            ..Default::default()
        })
    }
}

impl fmt::Display for JsonLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&serde_json::to_string(self).expect("strings can always be written"))
    }
}

#[test]
fn a_line_contains_any_key_value_and_lease() {
    for (key, value, lease, json) in [
        (&b"a"[..], &b"1"[..], 0, r#"{"key":"a","value":"1"}"#),
        (b"\xff", b"", 0, r#"{"key_base64":"/w==","value":""}"#),
        (b"a", b"1", -2, r#"{"key":"a","value":"1","lease":"fffffffffffffffe"}"#),
    ] {
        let kv = KeyValue { key: key.into(), value: value.into(), lease, ..Default::default() };
        assert_eq!(JsonLine::of(&kv).to_string(), json);
        assert_eq!(JsonLine::parse(json), Ok(kv));
    }
    for json in [
        r#"{"key":"a"}"#,
        r#"{"key":"","value":""}"#,
        r#"{"key":"a","key_base64":"YQ==","value":""}"#,
        r#"{"key":"a","value":"","lease":"x"}"#,
    ] {
        assert!(JsonLine::parse(json).is_err(), "{json}");
    }
}
