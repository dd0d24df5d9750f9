//! The recent changes of a prefix, with the ways to undo each.

use std::time::SystemTime;

use api::EtcdError;
use axum::response::Response;
use key_tools::changes::{Change, Search};
use key_tools::readable::Readable;
use key_tools::store::Selection;
use maud::{Html, html};
use state::Revision;

use super::command::Command;
use super::layout::{self, count};
use super::{table, users};
use crate::formats::escaped::escape;
use crate::{Problem, Result, Visit};

const PAGE_CHANGES: usize = 50;

pub(crate) async fn page(visit: &Visit) -> Result<Response> {
    let (prefix, only_deletions) = (visit.bytes("prefix"), visit.has("deletions"));
    let title = visit.t("Changes", "变更记录");
    let keys = match readable(visit, Selection::Prefix(prefix.clone())).await {
        Err(Problem::Api(EtcdError::PermissionDenied)) if prefix.is_empty() => {
            let own = users::own_permissions(visit, "keys").await;
            return Ok(layout::page(visit, title, html! { h1 { (title) } (own) }));
        }
        keys => keys?,
    };

    let search =
        Search { keys, changes_max: PAGE_CHANGES, only_deletions, until: visit.number("until")? };
    let recent = search.run(visit).await?;
    let fields = html! {
        label.wide { (visit.t("Prefix", "前缀")) input.key name="prefix" value=(visit.text("prefix")); }
        label.check { input type="checkbox" name="deletions" checked[only_deletions]; (visit.t("Only deletions", "仅删除")) }
        button { (visit.t("Show", "查看")) }
    };
    let headings = visit.t(
        ["#Revision", "Time", "Change", "Key", "!Action"],
        ["#修订号", "时间", "变更", "键", "!操作"],
    );
    let headings = &headings[..headings.len() - usize::from(!visit.is_writable())];
    let rows = html! { @for change in recent.changes.iter().rev() { (row(visit, change)) } };
    let content = html! {
        h1 { (title) }
        (layout::filter_form(visit, "changes", fields))
        (narrowing_note(visit, &search.keys))
        section.card.flush {
            @if recent.changes.is_empty() {
                (layout::empty(visit.t("The history has no such change.", "历史中没有此类变更。")))
            } @else { (table::page(visit, headings, rows, recent.has_older || search.until.is_some())) }
        }
        @if let Some(oldest) = recent.changes.first().filter(|_| recent.has_older) {
            p { a.button href=(visit.link_here(&[("until", &(oldest.first_revision - 1).to_string())])) {
                (visit.t("Older changes", "更早的变更"))
            } }
        }
        @if recent.compacted.is_some() {
            p.muted { (visit.t(
                "Older changes were compacted. metastorectl restore --from takes keys from a backup.",
                "更早的变更已被压缩。可用 metastorectl restore --from 从备份中恢复键。",
            )) }
        }
        (Command::new(if only_deletions { "changes --deletions" } else { "changes" }).operand(&prefix).show(visit))
    };
    Ok(layout::page(visit, title, content))
}

/// The parts of `keys` that the visitor may read.
pub(super) async fn readable(visit: &Visit, keys: Selection) -> Result<Readable> {
    Readable::find(visit, keys, users::permissions_of_visitor(visit)).await
}

pub(super) fn narrowing_note(visit: &Visit, keys: &Readable) -> Html {
    html! { @if keys.is_narrowed() {
        p.muted { (visit.t("This covers only the keys that you may read.", "此处仅包含您有权读取的键。")) }
    } }
}

fn row(visit: &Visit, change: &Change) -> Html {
    let Change { first_revision, last_revision, puts, deletions, prefix } = change;
    let (name, before) = (escape(prefix), (first_revision - 1).to_string());
    let is_single = change.keys() == 1;
    let link = || match is_single {
        true => visit.link("history", &[("key", &name)]),
        false => visit.link("keys", &[("prefix", &name), ("at", &before)]),
    };
    // The same filters select the same events: the revisions of a row may contain changes that the page hides.
    let revisions = change.revisions().to_string();
    let only_deletions = if visit.has("deletions") { "on" } else { "" };
    let undo = [
        ("undo", revisions.as_str()),
        ("prefix", visit.text("prefix")),
        ("deletions", only_deletions),
    ];
    html! { tr {
        td.number { (first_revision) @if last_revision > first_revision { "–" (last_revision) } }
        td data-value=(first_revision) { (time(visit, *first_revision)) }
        td {
            @if *puts > 0 { span.badge.good { "PUT" @if !is_single { " " (count(puts)) } } " " }
            @if *deletions > 0 { span.badge.bad { "DELETE" @if !is_single { " " (count(deletions)) } } }
        }
        td { (layout::key_link("", prefix, prefix, link)) @if !is_single { "…" } }
        @if visit.is_writable() { td {
            a.button href=(visit.link("restore", &undo)) {
                (visit.t("Undo", "撤销"))
            }
        } }
    } }
}

/// When a revision was written, if this member knows it.
pub(super) fn time(visit: &Visit, revision: i64) -> Html {
    let time = visit.api.revision_times().of(visit.api.keyspace(), Revision(revision));
    let time = time.and_then(|time| SystemTime::now().checked_sub(time.elapsed()));
    html! { @if let Some(time) = time { time { (key_tools::time::text(time)) } } }
}
