//! The options that a client sets in the headers of a call.
//!
//! | header of the request | effect |
//! |---|---|
//! | `grpc-timeout: 5S` | a call that is not answered by then ends with `DeadlineExceeded` |
//! | `content-type: application/grpc+proto` | the answer's content type has the same subtype |
//!
//! After a timeout, a write that is under way continues, and the client does not learn its outcome. A message that has
//! begun is sent to its end first.

use std::time::Duration;

use api::header_names;
use http::{HeaderMap, HeaderValue, header};

/// Digits and a unit: as much as gRPC allows.
const TIMEOUT_CHARS_MAX: usize = 9;
/// More than any server runs; what a timer can hold is less than what a client can write.
const TIMEOUT_MAX: Duration = Duration::from_secs(30 * 365 * 24 * 3600);

/// How long the client waits; the error is what is wrong with the header.
pub(super) fn timeout(headers: &HeaderMap) -> Result<Option<Duration>, String> {
    header_names::find(headers, &header_names::GRPC_TIMEOUT).map(timeout_of).transpose()
}

/// The same, of the header's value.
fn timeout_of(value: &HeaderValue) -> Result<Duration, String> {
    let text = String::from_utf8_lossy(value.as_bytes());
    let wrong = |what: &str| Err(format!("transport: timeout {what}: {text:?}"));
    let digits_count = match text.len() {
        0 | 1 => return wrong("string is too short"),
        length if length > TIMEOUT_CHARS_MAX => return wrong("string is too long"),
        length => length - 1,
    };
    let unit = match text.as_bytes()[digits_count] {
        b'H' => Duration::from_secs(3600),
        b'M' => Duration::from_secs(60),
        b'S' => Duration::from_secs(1),
        b'm' => Duration::from_millis(1),
        b'u' => Duration::from_micros(1),
        b'n' => Duration::from_nanos(1),
        _ => return wrong("unit is not recognized"),
    };
    let digits = &text[..digits_count];
    match digits.parse::<u32>() {
        Ok(count) if !digits.starts_with('+') => Ok(unit.saturating_mul(count).min(TIMEOUT_MAX)),
        _ => Err(format!("strconv.ParseUint: parsing {digits:?}: invalid syntax")),
    }
}

/// The content type of the answer, if it is not the usual one.
pub(super) fn content_type(headers: &HeaderMap) -> Option<HeaderValue> {
    let asked = headers.get(header::CONTENT_TYPE)?.as_bytes();
    let subtype = asked.strip_prefix(b"application/grpc")?.get(1..)?;
    if subtype.is_empty() {
        return None;
    }
    let answered = [b"application/grpc+", &subtype.to_ascii_lowercase()[..]].concat();
    HeaderValue::from_bytes(&answered).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(name: &'static str, value: &str) -> HeaderMap {
        let mut headers = HeaderMap::new();
        headers.insert(name, HeaderValue::from_str(value).expect("a header"));
        headers
    }

    #[test]
    fn a_timeout_is_digits_and_a_unit() {
        for (text, expected) in [
            ("5S", Ok(Duration::from_secs(5))),
            ("0n", Ok(Duration::ZERO)),
            ("12345678u", Ok(Duration::from_micros(12_345_678))),
            ("99999999H", Ok(TIMEOUT_MAX)),
            ("5", Err("transport: timeout string is too short: \"5\"")),
            ("", Err("transport: timeout string is too short: \"\"")),
            ("123456789S", Err("transport: timeout string is too long: \"123456789S\"")),
            ("5x", Err("transport: timeout unit is not recognized: \"5x\"")),
            ("-1S", Err("strconv.ParseUint: parsing \"-1\": invalid syntax")),
            ("+1S", Err("strconv.ParseUint: parsing \"+1\": invalid syntax")),
        ] {
            let found = timeout(&headers("grpc-timeout", text));
            assert_eq!(found, expected.map(Some).map_err(str::to_owned), "{text}");
        }
        assert_eq!(timeout(&HeaderMap::new()), Ok(None));
    }

    #[test]
    fn the_subtype_is_the_clients() {
        for (asked, answered) in [
            ("application/grpc", None),
            ("application/grpc+proto", Some("application/grpc+proto")),
            ("application/grpc;Charset=utf-8", Some("application/grpc+charset=utf-8")),
        ] {
            let found = content_type(&headers("content-type", asked));
            assert_eq!(found.as_ref().map(|found| found.to_str().expect("text")), answered);
        }
    }
}
