//! The difference between two values, line by line.

use std::time::Duration;

use maud::{Markup, html};
use similar::{ChangeTag, TextDiff};

use crate::Visit;
use crate::formats::value::{Value, View};

/// After this time the difference is completed coarsely: the thread serves other connections, too.
const DIFF_TIME_MAX: Duration = Duration::from_millis(10);
const CONTEXT_LINES: usize = 3;
const SHOWN_LINES_MAX: usize = 1000;

pub(crate) fn show(visit: &Visit, old: &[u8], new: &[u8]) -> Markup {
    let (old_value, new_value) = (Value::new(old), Value::new(new));
    let mut texts = (old_value.best(), new_value.best());
    // A view can hide a difference, such as one in the white space of a document.
    for view in [View::Text, View::Hex] {
        if texts.0 == texts.1 {
            texts = (old_value.show(view), new_value.show(view));
        }
    }
    if !old.is_empty() && texts.0.ends_with('\n') != texts.1.ends_with('\n') {
        for text in [&mut texts.0, &mut texts.1].into_iter().filter(|text| text.ends_with('\n')) {
            text.insert(text.len() - 1, '⏎');
        }
    }
    let diff = TextDiff::configure().timeout(DIFF_TIME_MAX).diff_lines(&texts.0, &texts.1);
    let mut lines = Vec::new();
    for group in diff.grouped_ops(CONTEXT_LINES) {
        lines.extend((!lines.is_empty()).then_some(None));
        lines.extend(
            group.iter().flat_map(|it| diff.iter_changes(it)).take(SHOWN_LINES_MAX).map(Some),
        );
    }
    html! {
        @if old == new {
            p.muted { (visit.t("The value is unchanged.", "值没有变化。")) }
        } @else {
            pre.diff tabindex="0" { @for line in lines.iter().take(SHOWN_LINES_MAX) {
                @match line.as_ref().map(|line| (line.tag(), line.value().trim_end_matches('\n'))) {
                    Some((ChangeTag::Delete, text)) => del { (text) },
                    Some((ChangeTag::Insert, text)) => ins { (text) },
                    Some((ChangeTag::Equal, text)) => span { (text) },
                    None => span.muted { "⋯" },
                }
            } }
            @if lines.len() >= SHOWN_LINES_MAX || old.len().max(new.len()) > crate::formats::value::SHOWN_BYTES_MAX {
                p.muted { (visit.t("Only the beginning is compared.", "仅比较了开头部分。")) }
            }
        }
    }
}
