//! Keys and values in the lines of JSON that `metastorectl export` prints.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

/// A member of an object: `"key":"a"`, or `"key_base64":"/w=="` if the bytes are no text.
pub(crate) fn field(name: &str, bytes: &[u8]) -> String {
    match str::from_utf8(bytes) {
        Ok(text) => format!(r#""{name}":{}"#, Value::from(text)),
        Err(_) => format!(r#""{name}_base64":"{}""#, STANDARD.encode(bytes)),
    }
}
