//! Sizes for people: `20 kB`, `2.1 GB`.

const UNITS: [&str; 7] = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];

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
