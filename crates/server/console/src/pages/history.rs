//! All stored changes of a key, including its deletions.

use std::collections::VecDeque;

use axum::response::Response;
use bytes::Bytes;
use key_tools::history::{self, revision};
use key_tools::store::{Selection, newest_revision};
use maud::{Html, html};
use metastore_proto::mvccpb::Event;
use metastore_proto::mvccpb::event::EventType;

use super::command::Command;
use super::{changes, diff, layout};
use crate::formats::escaped::escape;
use crate::{Result, Visit};

/// A page ends after so many changes, or bytes of them.
const CHANGES_MAX: usize = 10;
const CHANGES_BYTES_MAX: usize = 512 << 10;

pub(crate) async fn page(visit: &Visit) -> Result<Response> {
    let key = visit.bytes("key");
    let name = escape(&key);
    let content = html! {
        h1 { (visit.t("History of ", "历史：")) a.key href=(visit.link("key", &[("key", &name)])) { (name) } }
        (list(visit, &key).await?)
    };
    Ok(layout::page(visit, &name, content))
}

/// The newest changes up to the revision in the parameter `until`.
pub(super) async fn list(visit: &Visit, key: &Bytes) -> Result<Html> {
    let newest = newest_revision(visit, &Selection::Key(key.clone())).await?;
    let last = visit.number("until")?.map_or(newest, |until: i64| until.min(newest));
    // `before` is only compared with the oldest one that is shown.
    let (mut events, mut before) = (VecDeque::<Event>::new(), None);
    let keep = |event: Event| {
        events.push_back(event);
        let bytes =
            |events: &VecDeque<Event>| events.iter().map(|it| value(it).len()).sum::<usize>();
        while events.len() > CHANGES_MAX || (events.len() > 2 && bytes(&events) > CHANGES_BYTES_MAX)
        {
            before = events.pop_front();
        }
        Ok(())
    };
    let compacted = history::of_key(visit, key, last, keep).await?;
    let name = escape(key);
    Ok(html! {
        @if events.is_empty() {
            section.card { (layout::empty(visit.t("The history has no change of this key.", "历史中没有此键的变更。"))) }
        }
        ol.history { @for (index, event) in events.iter().enumerate().rev() { li {
            @let older = index.checked_sub(1).map_or(before.as_ref(), |index| events.get(index));
            @let is_put = event.r#type() == EventType::Put;
            div.title {
                h3 { (visit.t("Revision ", "修订号 ")) (revision(event)) " " small { (changes::time(visit, revision(event))) } }
                @if !is_put {
                    span.badge.bad { (visit.t("deleted", "已删除")) }
                } @else if last == newest && index + 1 == events.len() {
                    span.badge.good { (visit.t("current", "当前")) }
                } @else if visit.is_writable() {
                    // The revision at which a value was written may be compacted, while a later one still shows it.
                    @let at = revision(event).max(compacted.unwrap_or(0)).to_string();
                    a.button href=(visit.link("restore", &[("key", &name), ("at", &at)])) { (visit.t("Restore", "恢复")) }
                }
            }
            @if is_put { (diff::show(visit, older.map_or(b"", value), value(event))) }
        } } }
        @if let Some(older) = &before {
            p { a.button href=(visit.link("history", &[("key", &name), ("until", &revision(older).to_string())])) {
                (visit.t("Older versions", "更早的版本"))
            } }
        } @else if compacted.is_some() {
            p.muted { (visit.t("Older versions were compacted.", "更早的版本已被压缩。")) }
        }
        (Command::new("history").operand(key).show(visit))
    })
}

fn value(event: &Event) -> &[u8] {
    event.kv.as_ref().map_or(&[], |kv| &kv.value)
}
