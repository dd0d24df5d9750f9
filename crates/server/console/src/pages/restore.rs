//! Gives a key or a prefix an earlier state: a preview, and then the writes.
//!
//! The form contains both revisions. So the writes are planned again from the same two states, part by part, in bounded memory.

use axum::response::Response;
use bytes::Bytes;
use http::StatusCode;
use key_tools::restore::{Counts, Kind, Plan, Restore, Step};
use key_tools::store::{Selection, Store as _, newest_revision};
use key_tools::writes::{Order, Outcome, Rejection};
use maud::{Markup, html};

use super::command::Command;
use super::diff;
use super::layout::{self, count};
use crate::formats::escaped::escape;
use crate::{Problem, Result, Visit};

/// The keys that a page lists.
const LISTED_KEYS_MAX: usize = 100;

struct Request {
    keys: Selection,
    /// That of the earlier state.
    revision: i64,
    allows_permanent: bool,
}

impl Request {
    fn of(visit: &Visit) -> Result<Request> {
        visit.check_writable()?;
        let revision = visit.revision()?;
        if revision <= 0 {
            return Err(Problem::invalid(
                visit.t("Enter a revision above 0.", "请输入大于 0 的修订号。"),
            ));
        }
        let keys = match visit.has("key") {
            true => Selection::Key(visit.bytes("key")),
            false => Selection::Prefix(visit.bytes("prefix")),
        };
        Ok(Request { keys, revision, allows_permanent: visit.has("permanent") })
    }

    fn plan<'a>(&self, visit: &'a Visit, preview_revision: i64) -> Plan<'a, Visit> {
        let (keys, allows_permanent) = (self.keys.clone(), self.allows_permanent);
        Restore { keys, preview_revision, allows_permanent }
            .plan(visit, visit.list(&self.keys, self.revision, true))
    }

    /// As with `metastorectl`, the restore of a single key does not delete it.
    fn check(&self, visit: &Visit, step: &Step) -> Result<()> {
        match (&self.keys, step.kind) {
            (Selection::Key(_), Kind::Delete) => {
                Err(Problem::not_found(visit.t("The key did not exist then.", "当时此键不存在。")))
            }
            _ => Ok(()),
        }
    }

    fn heading(&self, visit: &Visit) -> Markup {
        html! { h1 { (visit.t("Restore", "恢复")) " " @match &self.keys {
            Selection::Key(key) => span.key { (escape(key)) },
            Selection::Prefix(prefix) if prefix.is_empty() => (visit.t("all keys", "所有键")),
            Selection::Prefix(prefix) => span.key { (escape(prefix)) "…" },
        } } }
    }

    /// The page of the key or the prefix.
    fn link(&self, visit: &Visit) -> String {
        match &self.keys {
            Selection::Key(key) => visit.link("key", &[("key", &escape(key))]),
            Selection::Prefix(prefix) => visit.link("keys", &[("prefix", &escape(prefix))]),
        }
    }

    fn command(&self) -> Command {
        let (words, operand) = match &self.keys {
            Selection::Key(key) => ("restore", key),
            Selection::Prefix(prefix) => ("restore --prefix", prefix),
        };
        let permanent = if self.allows_permanent { " --allow-permanent" } else { "" };
        Command::new(format!("{words}{permanent}")).at(self.revision).operand(operand)
    }
}

pub(crate) async fn page(visit: &Visit) -> Result<Response> {
    let request = Request::of(visit)?;
    let preview_revision = newest_revision(visit, &request.keys).await?;
    let (mut plan, mut counts, mut listed) =
        (request.plan(visit, preview_revision), Counts::default(), Vec::new());
    let mut difference = None;
    while let Some(steps) = plan.next().await? {
        for step in &steps {
            request.check(visit, step)?;
            counts.add(step);
            if let Selection::Key(_) = request.keys {
                difference = Some(diff::show(
                    visit,
                    step.current.as_ref().map_or(b"", |kv| &kv.value),
                    &step.value,
                ));
            } else if listed.len() < LISTED_KEYS_MAX {
                listed.push(row(visit, step));
            }
        }
    }
    let (title, revision) = (visit.t("Restore", "恢复"), request.revision.to_string());
    let content = html! {
        (request.heading(visit))
        section.card {
            h2 { (visit.t("What will change", "将要进行的更改")) }
            (summary(visit, request.revision, counts))
            @if let Some(difference) = difference { (difference) }
            @if !listed.is_empty() {
                (layout::table(&visit.t(["Change", "Key"], ["变更", "键"]), html! { @for row in &listed { (row) } }))
            }
            @if counts.writes() + counts.skipped > LISTED_KEYS_MAX {
                p.muted { (visit.t("These are the first keys.", "这里只列出开头的键。")) }
            }
        }
        (request.command().show(visit))
        form.actions method="post" action=(visit.link_here(&[("at", &revision)])) {
            (layout::proof(visit))
            input type="hidden" name="preview" value=(preview_revision);
            @if counts.writes() > 0 { button.primary.danger[counts.deleted > 0] { (title) } }
            a href=(request.link(visit)) { (visit.t("Cancel", "取消")) }
        }
    };
    Ok(layout::page(visit, title, content))
}

fn summary(visit: &Visit, revision: i64, counts: Counts) -> Markup {
    let [created, changed, deleted] = [counts.created, counts.changed, counts.deleted].map(count);
    html! {
        p #summary { (visit.t(
            format!("Back to revision {revision}: {created} to create, {changed} to change, {deleted} to delete."),
            format!("恢复到修订号 {revision}：新建 {created} 个，修改 {changed} 个，删除 {deleted} 个。"),
        )) }
        @if counts.skipped > 0 { p.notice {
            (visit.t("Keys that are left alone, because their lease has ended: ", "因租约已结束而不恢复的键："))
            (count(counts.skipped)) (visit.t(". ", "。"))
            a href=(visit.link_here(&[("permanent", "yes"), ("at", &revision.to_string())])) {
                (visit.t("Restore them as permanent keys", "将它们恢复为永久键"))
            }
        } }
        @if counts.made_permanent > 0 { p.notice {
            (visit.t("Keys that have no lease afterwards, and so are permanent: ", "恢复后没有租约、成为永久键的键："))
            (count(counts.made_permanent))
        } }
        @if counts.deleted_with_lease > 0 { p.notice {
            (visit.t("Keys to delete whose lease a running client holds: ", "将被删除、但租约仍由运行中的客户端持有的键："))
            (count(counts.deleted_with_lease))
        } }
    }
}

fn row(visit: &Visit, step: &Step) -> Markup {
    let (class, text) = match step.kind {
        Kind::Create => ("badge good", visit.t("create", "新建")),
        Kind::Change => ("badge accent", visit.t("change", "修改")),
        Kind::Delete => ("badge bad", visit.t("delete", "删除")),
        Kind::Skip => ("badge", visit.t("lease ended", "租约已结束")),
    };
    html! { tr { td { span class=(class) { (text) } } td { (key_link(visit, &step.key)) } } }
}

fn key_link(visit: &Visit, key: &Bytes) -> Markup {
    layout::key_link("", key, key, || visit.link("history", &[("key", &escape(key))]))
}

pub(crate) async fn submit(visit: &Visit) -> Result<Response> {
    let request = Request::of(visit)?;
    let preview_revision = visit.number::<i64>("preview")?.filter(|revision| *revision > 0);
    let unseen = || Problem::invalid(visit.t("Open the preview first.", "请先打开预览。"));
    let mut plan = request.plan(visit, preview_revision.ok_or_else(unseen)?);
    let (mut outcome, mut rejected, mut listed) = (Outcome::default(), 0, Vec::new());
    let result: Result<()> = async {
        while let Some(steps) = plan.next().await? {
            steps.iter().try_for_each(|step| request.check(visit, step))?;
            let writes: Vec<_> = steps.iter().filter_map(Step::write).collect();
            outcome.write(visit, &writes, Order::Any, |_| ()).await?;
            rejected += outcome.rejected.len();
            let rows =
                outcome.rejected.drain(..).map(|(write, why)| rejected_row(visit, &write.key, why));
            listed.extend(rows.take(LISTED_KEYS_MAX - listed.len()));
        }
        Ok(())
    }
    .await;
    let status = match &result {
        Err(problem) => problem.status(),
        Ok(()) if rejected > 0 => StatusCode::CONFLICT,
        Ok(()) => StatusCode::OK,
    };
    let content = html! { section.card.dialog {
        (request.heading(visit))
        @if let Err(problem) = &result { p.notice.bad role="alert" { (problem.text(visit.is_chinese)) } }
        p.notice.good[status.is_success()] role="status" { (visit.t("Keys restored: ", "已恢复的键：")) (count(outcome.written)) }
        @if rejected > 0 {
            p.notice.bad role="alert" { (visit.t("Keys that were left alone: ", "未恢复的键：")) (count(rejected)) }
            (layout::table(&visit.t(["Key", "Reason"], ["键", "原因"]), html! { @for row in &listed { (row) } }))
        }
        p.actions {
            a.button href=(request.link(visit)) { (visit.t("Back", "返回")) }
            @if !status.is_success() { a href=(visit.link_here(&[])) { (visit.t("See what still differs", "查看仍有差异的键")) } }
        }
    } };
    Ok(layout::with_status(status, layout::page(visit, visit.t("Restore", "恢复"), content)))
}

fn rejected_row(visit: &Visit, key: &Bytes, why: Rejection) -> Markup {
    html! { tr { td { (key_link(visit, key)) } td { (match why {
        Rejection::Guard => visit.t("It was changed after the preview.", "预览之后它已被修改。"),
        Rejection::LeaseEnded => visit.t("Its lease has ended after the preview.", "预览之后它的租约已结束。"),
        Rejection::TooLarge => visit.t("It is larger than the members accept.", "它超过了成员接受的大小。"),
    }) } } }
}
