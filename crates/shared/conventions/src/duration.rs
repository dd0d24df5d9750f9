//! Durations in Go's format: `1h2m3.5s`, `300ms`, `0`.
//!
//! Flags, scripts and unit files that were written for etcd contain them. The accepted format is
//! Go's: a sign, then numbers with units in any order; only `0` needs no unit. We add the unit `d`
//! for 24 hours. The result is in signed nanoseconds, as in a YAML file.
//!
//! ```text
//!   1h2m     →  3_720_000_000_000
//!   -1.5s    →     -1_500_000_000
//!   5        →  an error: no unit
//! ```

use std::fmt;
use std::time::Duration;

/// A duration in nanoseconds. It may be negative: the flag decides what that means.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct GoDuration(pub i64);

/// `ms` comes before `m`, which is its prefix.
const UNITS: [(&str, u64); 9] = [
    ("ns", 1),
    ("us", 1_000),
    ("\u{b5}s", 1_000),
    ("\u{3bc}s", 1_000),
    ("ms", 1_000_000),
    ("s", 1_000_000_000),
    ("m", 60 * 1_000_000_000),
    ("h", 3600 * 1_000_000_000),
    ("d", 24 * 3600 * 1_000_000_000),
];

/// The end of every error about a duration.
pub const EXPECTED: &str = "expected a duration such as 500ms, 90s, 12h or 30d";

/// Parses a duration without a sign. The error begins with Go's text.
pub fn parse(text: &str) -> Result<Duration, String> {
    let nanos = parse_nanos(text).filter(|nanos| *nanos <= Duration::MAX.as_nanos());
    let invalid = || format!("time: invalid duration {text:?}: {EXPECTED}");
    nanos.map(Duration::from_nanos_u128).ok_or_else(invalid)
}

/// Parses a duration for a setting that counts seconds or milliseconds. It is rounded up, because 0
/// often has a meaning of its own.
pub fn parse_count(text: &str, unit: Duration) -> Option<i64> {
    i64::try_from(parse_nanos(text)?.div_ceil(unit.as_nanos())).ok()
}

/// Prints a duration as Go does.
pub fn text(duration: Duration) -> String {
    GoDuration(i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)).to_string()
}

impl GoDuration {
    /// `None` if the text is not a duration or does not fit.
    pub fn parse(text: &str) -> Option<GoDuration> {
        let magnitude = parse_nanos(text.strip_prefix(['-', '+']).unwrap_or(text))?;
        let magnitude = i128::try_from(magnitude).ok()?;
        let nanos = if text.starts_with('-') { -magnitude } else { magnitude };
        i64::try_from(nanos).ok().map(GoDuration)
    }

    /// A negative duration becomes zero.
    pub fn as_std(self) -> Duration {
        Duration::from_nanos(u64::try_from(self.0).unwrap_or(0))
    }
}

fn parse_nanos(text: &str) -> Option<u128> {
    if text == "0" {
        return Some(0);
    }
    let (mut total, mut rest) = parse_part(text)?;
    while !rest.is_empty() {
        let (nanos, after) = parse_part(rest)?;
        (total, rest) = (total.checked_add(nanos)?, after);
    }
    Some(total)
}

/// Parses the first number and its unit: the nanoseconds, and the rest of the text.
fn parse_part(text: &str) -> Option<(u128, &str)> {
    let whole_end = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let (whole, mut rest) = text.split_at(whole_end);
    let mut fraction = "";
    if let Some(after_dot) = rest.strip_prefix('.') {
        let end = after_dot.find(|c: char| !c.is_ascii_digit()).unwrap_or(after_dot.len());
        (fraction, rest) = after_dot.split_at(end);
    }
    if whole.is_empty() && fraction.is_empty() {
        return None;
    }
    let unit_end = rest.find(|c: char| c == '.' || c.is_ascii_digit()).unwrap_or(rest.len());
    let (unit, rest) = rest.split_at(unit_end);
    let (_, scale) = UNITS.iter().find(|(name, _)| *name == unit)?;
    let whole: u128 = if whole.is_empty() { 0 } else { whole.parse().ok()? };
    let nanos = whole.checked_mul(u128::from(*scale))?;
    Some((nanos.checked_add(fraction_nanos(fraction, *scale))?, rest))
}

/// Digits after the 18th are below a nanosecond even in hours, and are ignored as in Go.
fn fraction_nanos(digits: &str, scale: u64) -> u128 {
    let mut value: u128 = 0;
    let mut base: u128 = 1;
    for digit in digits.bytes().take(18) {
        value = value * 10 + u128::from(digit - b'0');
        base *= 10;
    }
    value * u128::from(scale) / base
}

impl fmt::Display for GoDuration {
    /// As in Go: `90s` prints as `1m30s`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0 < 0 {
            f.write_str("-")?;
        }
        let nanos = self.0.unsigned_abs();
        match nanos {
            0 => return f.write_str("0s"),
            1..1_000 => return write!(f, "{nanos}ns"),
            1_000..1_000_000 => return write_scaled(f, nanos, 1_000, "\u{b5}s"),
            1_000_000..1_000_000_000 => return write_scaled(f, nanos, 1_000_000, "ms"),
            _ => {}
        }
        let seconds = nanos / 1_000_000_000;
        if seconds >= 3600 {
            write!(f, "{}h", seconds / 3600)?;
        }
        if seconds >= 60 {
            write!(f, "{}m", seconds / 60 % 60)?;
        }
        write_scaled(f, nanos % (60 * 1_000_000_000), 1_000_000_000, "s")
    }
}

/// `nanos / scale` without trailing zeros after the decimal point.
fn write_scaled(f: &mut fmt::Formatter<'_>, nanos: u64, scale: u64, unit: &str) -> fmt::Result {
    write!(f, "{}", nanos / scale)?;
    let rest = nanos % scale;
    if rest != 0 {
        let width = scale.ilog10() as usize;
        write!(f, ".{}", format!("{rest:0width$}").trim_end_matches('0'))?;
    }
    f.write_str(unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_units() {
        for (text, milliseconds) in [("5s", 5000), ("1m30s", 90_000), ("1.5s", 1500), ("0", 0)] {
            assert_eq!(parse(text), Ok(Duration::from_millis(milliseconds)), "{text}");
        }
        assert_eq!(parse("9999999h"), Ok(Duration::from_secs(9_999_999 * 3600)));
        for text in ["", "5", "s", "5x", "-5s", "1..5s", "99999999999999999999h"] {
            assert_eq!(parse(text), Err(format!("time: invalid duration {text:?}: {EXPECTED}")));
        }
    }

    #[test]
    fn a_long_duration_is_printed_with_minutes() {
        assert_eq!(text(Duration::from_micros(1500)), "1.5ms");
        assert_eq!(text(Duration::from_millis(61_500)), "1m1.5s");
        assert_eq!(text(Duration::from_secs(3661)), "1h1m1s");
    }

    #[test]
    fn durations_are_parsed_and_printed_as_in_go() {
        for (text, nanos, printed) in [
            ("0", 0, "0s"),
            ("-0", 0, "0s"),
            ("0s", 0, "0s"),
            ("5s", 5_000_000_000, "5s"),
            ("30d", 2_592_000_000_000_000, "720h0m0s"),
            ("0.5d1h", 46_800_000_000_000, "13h0m0s"),
            ("2h", 7_200_000_000_000, "2h0m0s"),
            ("1h2m3s4ms", 3_723_004_000_000, "1h2m3.004s"),
            ("4ms3s", 3_004_000_000, "3.004s"),
            ("1.5s", 1_500_000_000, "1.5s"),
            (".5m", 30_000_000_000, "30s"),
            ("5.s", 5_000_000_000, "5s"),
            ("-1h", -3_600_000_000_000, "-1h0m0s"),
            ("+90s", 90_000_000_000, "1m30s"),
            ("10us", 10_000, "10\u{b5}s"),
            ("10\u{b5}s", 10_000, "10\u{b5}s"),
            ("7ns", 7, "7ns"),
            ("300ms", 300_000_000, "300ms"),
            ("9223372036854775807ns", i64::MAX, "2562047h47m16.854775807s"),
        ] {
            let read = GoDuration::parse(text).unwrap_or_else(|| panic!("{text} is a duration"));
            assert_eq!(read.0, nanos, "{text}");
            assert_eq!(read.to_string(), printed, "{text}");
        }
    }

    #[test]
    fn text_that_go_refuses_is_refused() {
        for text in [
            "",
            "-",
            "5",
            "5x",
            "s",
            ".s",
            "1h 2m",
            "1h2",
            "9223372036854775808ns",
            "3m-1s",
            "1e3s",
        ] {
            assert_eq!(GoDuration::parse(text), None, "{text:?}");
        }
    }
}
