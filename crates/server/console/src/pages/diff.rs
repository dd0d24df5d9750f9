//! The difference between two values, line by line.

use maud::{Html, html};

use super::layout::{self, count};
use crate::Visit;
use crate::formats::difference::{Difference, Line};
use crate::formats::secret::is_secret;

/// It masks the contents of a Secret, unless the visitor has asked for them.
pub(crate) fn show(visit: &Visit, old: &[u8], new: &[u8]) -> Html {
    if old == new {
        return html! { p.muted { (visit.t("The value is unchanged.", "值没有变化。")) } };
    }
    let is_masked = !visit.shows_secrets() && (is_secret(old) || is_secret(new));
    let Difference { lines, omitted_count, .. } =
        if is_masked { Difference::masked(old, new) } else { Difference::new(old, new) };
    html! {
        @if !lines.is_empty() {
            pre.diff tabindex="0" { @for line in &lines { @match line {
                Line::Deleted(text) => del { (text) },
                Line::Inserted(text) => ins { (text) },
                Line::Same(text) => span { (text) },
                Line::Gap => span.muted { "⋯" },
            } } }
        }
        @if omitted_count > 0 {
            p.muted { (visit.t("Changed lines that are not shown: ", "未显示的已更改行数：")) (count(omitted_count)) }
        }
        @if is_masked {
            p.muted { (visit.t("The contents of the Secret are masked. ", "Secret 的内容已隐藏。")) (layout::secret_switch(visit)) }
        }
    }
}
