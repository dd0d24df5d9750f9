//! Tables, which `tables.js` sorts by their headers.
//!
//! A heading with `#` in front is that of numbers. One with `!` is that of buttons, and does not
//! sort. A cell sorts by its attribute `data-value` if it has one, and otherwise by its text.

use maud::{Html, html};

use crate::Visit;

pub(super) fn whole(headings: &[&str], rows: Html) -> Html {
    table(headings, rows, None)
}

/// A page of a list. If the list `has_other_rows`, the table says that it does not sort them.
pub(super) fn page(visit: &Visit, headings: &[&str], rows: Html, has_other_rows: bool) -> Html {
    let note = visit.t(
        "Only the rows on this page are sorted. The list has more.",
        "仅对本页的行排序。列表中还有其他行。",
    );
    table(headings, rows, has_other_rows.then_some(note))
}

fn table(headings: &[&str], rows: Html, sort_note: Option<&str>) -> Html {
    html! { div.scroll tabindex="0" { table {
        thead {
            tr { @for heading in headings {
                @if let Some(name) = heading.strip_prefix('!') {
                    th.buttons scope="col" { (name) }
                } @else {
                    th.number[heading.starts_with('#')] scope="col" {
                        button.plain type="button" { (heading.trim_start_matches('#')) }
                    }
                }
            } }
            @if let Some(note) = sort_note { tr.sort-note { td colspan=(headings.len()) { (note) } } }
        }
        tbody { (rows) }
    } } }
}
