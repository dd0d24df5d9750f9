//! The lines in which two values differ, wherever they are in the values.

use std::time::{Duration, Instant};

use similar::algorithms::{Capture, Compact, Replace, myers};
use similar::{DiffOp, DiffTag, group_diff_ops};

use super::value::{Value, View};

/// After this time the difference is completed coarsely: the thread serves other connections, too.
const DIFF_TIME_MAX: Duration = Duration::from_millis(50);
const CONTEXT_LINES: usize = 3;
/// Of a longer run of changed lines, the beginning and the end are shown.
const RUN_LINES_MAX: usize = 400;
const SHOWN_LINES_MAX: usize = 2000;
const SHOWN_BYTES_MAX: usize = 512 << 10;

/// A longer line is compared in pieces, so that a change in it can be seen.
const LINE_BYTES_MAX: usize = 1000;
const PIECE_BYTES_MAX: usize = 200;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Line {
    Same(String),
    Deleted(String),
    Inserted(String),
    /// Lines that are left out.
    Gap,
}

#[derive(Default)]
pub(crate) struct Difference {
    pub(crate) lines: Vec<Line>,
    /// Changed lines that are left out.
    pub(crate) omitted_count: usize,
    bytes: usize,
}

impl Difference {
    pub(crate) fn new(old: &[u8], new: &[u8]) -> Difference {
        let (old_value, new_value) = (Value::new(old), Value::new(new));
        let show = |view| [old_value.show_all(view), new_value.show_all(view)];
        let values = [(old, &old_value), (new, &new_value)];
        let values = values.iter().filter(|(bytes, _)| !bytes.is_empty()).map(|(_, value)| value);
        // A long dump takes long to write, and an inserted byte changes all of its lines.
        let fits = |view: &&View| {
            values.clone().all(|value| value.views().contains(view) && !value.is_cut(**view))
        };
        let best = values.clone().next_back().and_then(|value| value.views().iter().find(fits));
        let mut texts = show(best.copied().unwrap_or(View::Text));
        // A view can hide a difference, such as one in the white space of a document.
        for view in [View::Text, View::Hex] {
            if texts[0] == texts[1] {
                texts = show(view);
            }
        }
        if !old.is_empty() && texts[0].ends_with('\n') != texts[1].ends_with('\n') {
            for text in texts.iter_mut().filter(|text| text.ends_with('\n')) {
                text.insert(text.len() - 1, '⏎');
            }
        }
        Difference::of_texts(&texts[0], &texts[1])
    }

    /// Without the contents of Secrets. It may have no lines although the values differ.
    pub(crate) fn masked(old: &[u8], new: &[u8]) -> Difference {
        let [old, new] = [Value::masked(old, b""), Value::masked(new, old)];
        Difference::of_texts(&old.show_all(View::Yaml), &new.show_all(View::Yaml))
    }

    fn of_texts(old: &str, new: &str) -> Difference {
        let (old, new) = (pieces(old), pieces(new));
        let mut difference = Difference::default();
        for group in group_diff_ops(changes(&old, &new), CONTEXT_LINES) {
            if !difference.lines.is_empty() && !difference.is_full() {
                difference.lines.push(Line::Gap);
            }
            for (tag, in_old, in_new) in group.iter().map(|change| change.as_tag_tuple()) {
                if tag == DiffTag::Equal {
                    difference.add(&old[in_old], Line::Same);
                } else {
                    difference.add_changed(&old[in_old], Line::Deleted);
                    difference.add_changed(&new[in_new], Line::Inserted);
                }
            }
        }
        difference
    }

    fn add_changed(&mut self, run: &[&str], line: fn(String) -> Line) {
        let mut added_count = 0;
        if run.len() <= RUN_LINES_MAX {
            added_count += self.add(run, line);
        } else if !self.is_full() {
            added_count += self.add(&run[..RUN_LINES_MAX / 2], line);
            self.lines.push(Line::Gap);
            added_count += self.add(&run[run.len() - RUN_LINES_MAX / 2..], line);
        }
        self.omitted_count += run.len() - added_count;
    }

    /// Returns for how many there was space.
    fn add(&mut self, texts: &[&str], line: fn(String) -> Line) -> usize {
        for (count, text) in texts.iter().enumerate() {
            if self.is_full() {
                return count;
            }
            self.bytes += text.len();
            self.lines.push(line((*text).to_owned()));
        }
        texts.len()
    }

    fn is_full(&self) -> bool {
        self.lines.len() >= SHOWN_LINES_MAX || self.bytes >= SHOWN_BYTES_MAX
    }
}

/// Calls Myers' algorithm directly: `similar::capture_diff` would compile five others as well.
fn changes(old: &[&str], new: &[&str]) -> Vec<DiffOp> {
    let deadline = Some(Instant::now() + DIFF_TIME_MAX);
    let mut hook = Compact::new(Replace::new(Capture::new()), old, new);

    let Ok(()) = myers::diff_deadline(&mut hook, old, 0..old.len(), new, 0..new.len(), deadline);
    hook.into_inner().into_inner().into_ops()
}

/// The lines of a text, of which long ones are split. A piece ends where its last characters say so, and not after a number of
/// them: then an insertion changes only the piece that it is in.
fn pieces(text: &str) -> Vec<&str> {
    let mut pieces = Vec::new();
    for line in text.split_terminator('\n') {
        let (mut start, mut hash) = (0, 0_u32);
        let characters = (line.len() > LINE_BYTES_MAX).then(|| line.char_indices());
        for (place, character) in characters.into_iter().flatten() {
            // The hash depends on the last 16 characters, and one in 64 has six leading zeros.
            let is_end = hash.leading_zeros() >= 6 && place - start >= 16;
            if is_end || place - start >= PIECE_BYTES_MAX {
                pieces.push(&line[start..place]);
                start = place;
            }
            hash = (hash << 2).wrapping_add(u32::from(character).wrapping_mul(0x9e37_79b9));
        }
        pieces.push(&line[start..]);
    }
    pieces
}

#[test]
fn a_change_is_shown_anywhere_in_a_large_value() {
    for separator in [&b"\n"[..], b",", b"\xff"] {
        let rules: Vec<Vec<u8>> = (0..30_000).map(|it| format!("rule {it}").into()).collect();
        let value = |first: &[u8], last: &[u8]| [first, &rules.join(separator), last].concat();
        for (old, new) in [(&b"<"[..], &b"<"[..]), (b"<old", b"<newer")] {
            let difference = Difference::new(&value(old, b"precious"), &value(new, b"changed"));
            let (mut deleted, mut inserted) = (String::new(), String::new());
            for line in &difference.lines {
                match line {
                    Line::Deleted(text) => deleted += text,
                    Line::Inserted(text) => inserted += text,
                    Line::Same(_) | Line::Gap => {}
                }
            }
            assert!(deleted.ends_with("precious") && inserted.ends_with("changed"), "{deleted}");
            assert_eq!(inserted.starts_with("<newer"), old != new, "{inserted}");
        }
    }
}

#[test]
fn a_long_difference_counts_what_it_leaves_out() {
    let difference = Difference::new(b"", "line\n".repeat(1000).as_bytes());
    assert_eq!((difference.lines.len(), difference.omitted_count), (RUN_LINES_MAX + 1, 600));
}

#[test]
fn json_that_an_edit_has_broken_is_compared_as_text() {
    let lines = Difference::new(b"[1,\n2]", b"[1\n2]").lines;
    let [deleted, inserted, same] = ["[1,", "[1", "2]"].map(str::to_owned);
    assert_eq!(lines, [Line::Deleted(deleted), Line::Inserted(inserted), Line::Same(same)]);
}
