//! Times as operators type and read them.

use std::time::SystemTime;

use chrono::{DateTime, Utc};

/// Reads an age such as `5m`, or a time such as `2030-01-31 12:00:00`. That is in UTC, unless it ends with an offset such as
/// `+02:00`.
pub fn parse(text: &str, now: SystemTime) -> Option<SystemTime> {
    let text = text.trim();
    if let Ok(age) = conventions::duration::parse(text) {
        return now.checked_sub(age);
    }

    let with_offset = text.parse::<DateTime<Utc>>().map(SystemTime::from);
    let time = with_offset.or_else(|_| humantime::parse_rfc3339_weak(text)).ok();
    time.filter(|time| *time >= SystemTime::UNIX_EPOCH)
}

/// In UTC, and rounded down to a second. [`parse`] reads it.
pub fn text(time: SystemTime) -> String {
    humantime::format_rfc3339_seconds(time.max(SystemTime::UNIX_EPOCH)).to_string()
}

#[test]
fn ages_and_times_with_and_without_an_offset_are_read() {
    let now = humantime::parse_rfc3339("2030-01-31T12:05:00Z").expect("a time");
    for typed in [
        "5m",
        "2030-01-31 12:00:00",
        "2030-01-31T12:00:00Z",
        "2030-01-31T14:30:00+02:30",
        "2030-01-31 07:00:00 -05:00",
    ] {
        assert_eq!(parse(typed, now).map(text).as_deref(), Some("2030-01-31T12:00:00Z"), "{typed}");
    }
    for typed in [
        "",
        "soon",
        "2030-01-31",
        "2030-01-31T12:00:00+xx:00",
        "+00:00",
        "30-01-31T12:00:00Z",
        "键键键",
    ] {
        assert_eq!(parse(typed, now), None, "{typed}");
    }
}
