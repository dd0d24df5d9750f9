//! Figures as the manual prints them. Runs differ by a third, so a figure has two significant digits.

pub(crate) const KIB: f64 = 1024.0;
pub(crate) const MIB: f64 = 1024.0 * KIB;

pub(crate) fn time(seconds: f64) -> String {
    match two_digits(seconds).abs() {
        1.0.. => with_unit(seconds, " s"),
        0.001.. => with_unit(seconds * 1e3, " ms"),
        _ => with_unit(seconds * 1e6, " µs"),
    }
}

pub(crate) fn size(bytes: f64) -> String {
    match bytes.abs() {
        MIB.. => with_unit(bytes / MIB, " MiB"),
        KIB.. => with_unit(bytes / KIB, " KiB"),
        _ => with_unit(bytes, " B"),
    }
}

pub(crate) fn rate(per_second: f64) -> String {
    with_unit(per_second, "/s")
}

pub(crate) fn ratio(factor: f64) -> String {
    // Two decimals would show a tiny ratio as 0.
    if factor > 0.0 && factor < 0.005 {
        return "under 0.01×".to_owned();
    }

    with_unit(factor, "×")
}

/// The ratio of a latency to that of the same server without a disturbance.
pub(crate) fn slowdown(factor: f64) -> String {
    with_unit(factor, "× its usual")
}

/// For a factor so near to 1 that [`ratio`] would hide the difference.
pub(crate) fn change(factor: f64) -> String {
    let percent = ((factor - 1.0) * 100.0).round();

    // Adding zero turns -0 into 0.
    format!("{:+.0}%", percent + 0.0)
}

/// A figure, followed by its ratio to etcd's if there is one.
pub(crate) fn compared(figure: &str, factor: Option<f64>) -> String {
    match factor.filter(|factor| factor.is_finite()) {
        Some(factor) => format!("{figure}, {} etcd's", ratio(factor)),
        None => figure.to_owned(),
    }
}

pub(crate) fn with_unit(value: f64, unit: &str) -> String {
    if !value.is_finite() {
        return "not measured".to_owned();
    }
    let value = two_digits(value);
    let decimals: usize = match value.abs() {
        10.0.. => 0,
        1.0.. => 1,
        0.005.. => 2,
        _ => 0,
    };
    with_commas(&format!("{value:.decimals$}{unit}"))
}

fn two_digits(value: f64) -> f64 {
    format!("{value:.1e}").parse().expect("a printed number can be parsed")
}

/// Puts commas between the thousands of each number in a text.
pub(crate) fn with_commas(text: &str) -> String {
    let (mut result, mut digits) = (text.to_owned(), 0);
    for (at, character) in text.char_indices().rev() {
        digits = if character.is_ascii_digit() { digits + 1 } else { 0 };
        if digits == 4 {
            result.insert(at + 1, ',');
            digits = 1;
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_figure_has_two_digits_in_the_unit_that_fits() {
        let times = [0.000_473, 0.000_999, 0.557, 0.999, 112.4, f64::NAN].map(time);
        assert_eq!(times, ["470 µs", "1.0 ms", "560 ms", "1.0 s", "110 s", "not measured"]);
        let sizes = [0.0, 1006.0, 0.32 * MIB, -2.0 * MIB].map(size);
        assert_eq!(sizes, ["0 B", "1,000 B", "330 KiB", "-2.0 MiB"]);
        assert_eq!(compared(&rate(23_678.0), Some(0.324)), "24,000/s, 0.32× etcd's");
        assert_eq!(compared("24 ms", Some(0.001)), "24 ms, under 0.01× etcd's");
        assert_eq!([1.02, 0.999, 0.97].map(change), ["+2%", "+0%", "-3%"]);
    }

    #[test]
    fn each_number_of_a_text_gets_commas() {
        assert_eq!(with_commas("p99 of 500 µs, 2000000 keys"), "p99 of 500 µs, 2,000,000 keys");
    }
}
