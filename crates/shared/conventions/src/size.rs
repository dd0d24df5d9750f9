//! Sizes for people: `20 kB`, `2.1 GB`.

const UNITS: [&str; 7] = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];

/// The prefixes of the units of a size, from the first power of 1000 or 1024.
const UNIT_PREFIXES: &str = "kmgt";

/// The end of every error about a size.
pub const EXPECTED_SIZE: &str = "expected a size such as 1000000, 500MB or 2GiB";

/// A size with at most two digits before a fraction.
pub fn size(bytes: u64) -> String {
    if bytes < 10 {
        return format!("{bytes} B");
    }
    let mut unit_bytes: u64 = 1;
    let mut unit = 0;
    while unit + 1 < UNITS.len() && bytes / unit_bytes >= 1000 {
        unit_bytes *= 1000;
        unit += 1;
    }
    // Rounded to a tenth.
    let tenths = (u128::from(bytes) * 10 + u128::from(unit_bytes) / 2) / u128::from(unit_bytes);
    let (whole, tenth) = (tenths / 10, tenths % 10);
    if whole < 10 {
        return format!("{whole}.{tenth} {}", UNITS[unit]);
    }
    let rounded = if tenth > 5 || tenth == 5 && whole % 2 == 1 { whole + 1 } else { whole };
    format!("{rounded} {}", UNITS[unit])
}

/// Reads bytes, what [`size`] prints, and binary units.
pub fn parse_size(text: &str) -> Result<u64, &'static str> {
    let number = text.trim_end_matches(char::is_alphabetic);
    let unit_bytes = unit_bytes(&text[number.len()..].to_lowercase()).ok_or(EXPECTED_SIZE)?;
    let number = number.trim_end();
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits: u64 = format!("{whole}{fraction}").parse().map_err(|_| EXPECTED_SIZE)?;
    let divisor = u32::try_from(fraction.len()).ok().and_then(|count| 10_u128.checked_pow(count));
    // Rounded up, because 0 would remove a limit.
    let bytes =
        (u128::from(digits) * u128::from(unit_bytes)).div_ceil(divisor.ok_or(EXPECTED_SIZE)?);
    u64::try_from(bytes).map_err(|_| "the size is too large")
}

fn unit_bytes(unit: &str) -> Option<u64> {
    let mut letters = unit.strip_suffix('b').unwrap_or(unit).chars();
    let Some(prefix) = letters.next() else { return Some(1) };
    let (power, _) = (1..).zip(UNIT_PREFIXES.chars()).find(|(_, known)| *known == prefix)?;
    match letters.as_str() {
        "" => Some(1000_u64.pow(power)),
        "i" => Some(1024_u64.pow(power)),
        _ => None,
    }
}

#[test]
fn a_size_may_have_a_unit() {
    for (text, bytes) in [
        ("0", 0),
        ("4096", 4096),
        ("9 B", 9),
        ("20 kB", 20_000),
        ("2.1 GB", 2_100_000_000),
        ("500mb", 500_000_000),
        ("2GiB", 2 << 30),
        ("1.5Mi", 3 << 19),
        ("0.1", 1),
    ] {
        assert_eq!(parse_size(text), Ok(bytes), "{text}");
    }
    for text in ["", "GB", "-1", "1.2.3", "1 XB", "1iB", "1ä", "1e3", ".", "99999999999TB"] {
        assert!(parse_size(text).is_err(), "{text}");
    }
}

#[test]
fn sizes_are_rounded() {
    for (bytes, text) in [
        (0, "0 B"),
        (9, "9 B"),
        (10, "10 B"),
        (999, "999 B"),
        (1000, "1.0 kB"),
        (20_480, "20 kB"),
        (2_147_483_648, "2.1 GB"),
        (99_600, "100 kB"),
        (u64::MAX, "18 EB"),
    ] {
        assert_eq!(size(bytes), text);
    }
}
