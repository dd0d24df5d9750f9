//! Counts lines that repeat instead of writing each of them.
//!
//! ```text
//! 10:45:39 WARN cannot connect to m2                   written
//! 10:45:39 WARN cannot connect to m2                   counted, and so are 40 more
//! 10:45:40 WARN cannot connect to m2 repeated=41       a second after the first
//! 10:45:42 WARN cannot connect to m2 repeated=97       two seconds later, then four, up to a minute
//! ```
//!
//! Lines are the same if only their times differ. A line that does not repeat for its interval is forgotten, and the next one
//! like it is written at once.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};

use config::LogFormat;

/// Lines that repeat are counted, and the count is written after this time. It doubles up to [`LOG_REPEAT_INTERVAL_MAX`].
pub(crate) const LOG_REPEAT_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// See [`LOG_REPEAT_INTERVAL_MIN`].
const LOG_REPEAT_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// Lines that are compared with new ones, each for a second at least. Further lines are not compared.
const LOG_LINES_REMEMBERED: usize = 1000;

pub(super) struct Repeats {
    format: LogFormat,
    /// By the hash of the line without its time.
    recent: HashMap<u64, Recent>,
    /// When the first of them is due.
    next_due: Option<Instant>,
    hasher: RandomState,
}

struct Recent {
    /// When the count is written, or the line forgotten.
    due: Instant,
    interval: Duration,
    count: u64,
    /// The last line that was counted.
    last: Vec<u8>,
}

impl Repeats {
    pub(super) fn new(format: LogFormat) -> Repeats {
        Repeats { format, recent: HashMap::new(), next_due: None, hasher: RandomState::new() }
    }

    /// Whether the line must be written. Otherwise it was counted.
    pub(super) fn is_new(&mut self, line: &[u8], now: Instant) -> bool {
        let key = self.hasher.hash_one(without_time(line));
        if let Some(recent) = self.recent.get_mut(&key) {
            recent.count += 1;
            recent.last.clear();
            recent.last.extend_from_slice(line);
            return false;
        }
        if self.recent.len() < LOG_LINES_REMEMBERED {
            let interval = LOG_REPEAT_INTERVAL_MIN;
            let recent = Recent { due: now + interval, interval, count: 0, last: Vec::new() };
            self.next_due.get_or_insert(recent.due);
            self.recent.insert(key, recent);
        }
        true
    }

    /// The lines that have repeated, with their counts, if it is time to write them.
    pub(super) fn due(&mut self, now: Instant) -> Vec<Vec<u8>> {
        let mut lines = Vec::new();
        if self.next_due.is_none_or(|due| due > now) {
            return lines;
        }
        self.recent.retain(|_, recent| {
            if recent.due > now {
                return true;
            }
            if recent.count == 0 {
                return false;
            }
            lines.push(with_count(&recent.last, recent.count, self.format));
            recent.count = 0;
            recent.interval = (recent.interval * 2).min(LOG_REPEAT_INTERVAL_MAX);
            recent.due = now + recent.interval;
            true
        });
        self.next_due = self.recent.values().map(|recent| recent.due).min();
        // They begin with their times.
        lines.sort();
        lines
    }

    /// The same, before the log ends.
    pub(super) fn rest(&mut self) -> Vec<Vec<u8>> {
        let repeated = self.recent.drain().filter(|(_, recent)| recent.count > 0);
        repeated.map(|(_, recent)| with_count(&recent.last, recent.count, self.format)).collect()
    }
}

/// Both formats have the time before anything that could contain a Z, and the time ends with one.
fn without_time(line: &[u8]) -> &[u8] {
    let end = line.iter().position(|byte| *byte == b'Z');
    end.map_or(line, |end| &line[end..])
}

fn with_count(line: &[u8], count: u64, format: LogFormat) -> Vec<u8> {
    let (end, field) = match format {
        LogFormat::Json => (&b"}\n"[..], format!(",\"repeated\":{count}}}\n")),
        LogFormat::Console => (&b"\n"[..], format!(" repeated={count}\n")),
    };
    let line = line.strip_suffix(end).unwrap_or(line);
    [line, field.as_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::line;

    fn text(lines: Vec<Vec<u8>>) -> Vec<String> {
        lines.into_iter().map(|line| String::from_utf8(line).expect("text")).collect()
    }

    #[test]
    fn a_repeated_line_is_written_with_its_count_in_growing_intervals() {
        let line = |seconds: u32| format!("2026-12-18T10:45:{seconds}.094Z  WARN no m2\n");
        let mut repeats = Repeats::new(LogFormat::Console);
        let begun = Instant::now();
        let after = |seconds: u32| begun + Duration::from_secs(seconds.into());
        assert!(repeats.is_new(line(10).as_bytes(), begun));
        for seconds in [10, 11] {
            assert!(!repeats.is_new(line(seconds).as_bytes(), begun));
        }
        assert!(repeats.is_new(b"2026-12-18T10:45:11.094Z  WARN no m3\n", begun), "another one");
        let counted = "2026-12-18T10:45:11.094Z  WARN no m2 repeated=2\n".to_owned();
        assert_eq!(text(repeats.due(after(1))), [counted]);
        assert!(repeats.is_new(b"2026-12-18T10:45:12.094Z  WARN no m3\n", after(1)), "forgotten");
        assert!(!repeats.is_new(line(12).as_bytes(), after(1)));
        assert_eq!(text(repeats.due(after(2))), [""; 0], "the interval has doubled");
        assert!(text(repeats.due(after(3)))[0].ends_with("no m2 repeated=1\n"));
        assert_eq!(text(repeats.due(after(7))), [""; 0]);
        assert!(repeats.is_new(line(17).as_bytes(), after(7)));
    }

    #[test]
    fn both_formats_are_compared_without_their_times() {
        for format in [LogFormat::Json, LogFormat::Console] {
            for colours in [false, true] {
                let line = || line::now("warn", "a.rs:1", "Zebra").with("member", "Z");
                let (first, second) = (line(), line());
                let mut repeats = Repeats::new(format);
                let now = Instant::now();
                assert!(repeats.is_new(first.to_text(format, colours).as_bytes(), now));
                assert!(!repeats.is_new(second.to_text(format, colours).as_bytes(), now));
                let other = line().with("more", "Z").to_text(format, colours);
                assert!(repeats.is_new(other.as_bytes(), now));
                let rest = text(repeats.rest());
                assert_eq!(rest.len(), 1);
                if format == LogFormat::Json {
                    let line: serde_json::Value = serde_json::from_str(&rest[0]).expect("JSON");
                    assert_eq!((&line["msg"], &line["repeated"]), (&"Zebra".into(), &1.into()));
                }
            }
        }
    }
}
