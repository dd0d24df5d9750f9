//! Gives a key or a prefix an earlier state, or takes back the revisions in the parameter `undo`: a preview, and then the writes.
//!
//! The form contains all revisions. So the writes are planned again from the same two states, part by part, in bounded memory.

use api::limits::memory_budget::MemoryReservation;
use axum::response::Response;
use bytes::Bytes;
use http::StatusCode;
use key_tools::deletions::LateDeletions;
use key_tools::excerpt::Excerpt;
use key_tools::readable::Readable;
use key_tools::restore::{self, Counts, Kind, Restore, Step};
use key_tools::store::{Selection, Store as _, newest_revision};
use key_tools::undo::{self, Revisions, Undo};
use key_tools::writes::{Order, Outcome, Rejection};
use maud::{Html, html};

use super::command::Command;
use super::layout::{self, count};
use super::{changes, diff, table};
use crate::formats::escaped::escape;
use crate::{Problem, Result, Visit};

/// The keys of each kind that a page lists.
const LISTED_KEYS_MAX: usize = 100;

struct Request {
    keys: Selection,
    /// That of the earlier state.
    revision: i64,
    allows_permanent: bool,
    includes_leased: bool,
    /// What an undo takes back.
    undone: Option<Revisions>,
    only_deletions: bool,
    /// The parts of `keys` that the plan covers.
    readable: Readable,
}

enum Plan<'a> {
    Restore(restore::Plan<'a, Visit>),
    Undo { plan: undo::Plan<'a, Visit>, _memory: MemoryReservation },
}

impl Plan<'_> {
    async fn next(&mut self) -> Result<Option<Vec<Step>>> {
        match self {
            Plan::Restore(plan) => plan.next().await,
            Plan::Undo { plan, .. } => plan.next().await,
        }
    }
}

impl Request {
    async fn of(visit: &Visit) -> Result<Request> {
        visit.check_writable()?;
        let undone = Revisions::parse(visit.text("undo"));
        let revision = match undone {
            Some(revisions) => revisions.before(),
            None if visit.has("undo") => {
                return Err(Problem::invalid(visit.t(
                    "Enter a revision such as 7, or an ascending range such as 7-9.",
                    "请输入修订号（如 7）或递增的范围（如 7-9）。",
                )));
            }
            None => visit.revision()?,
        };
        if revision <= 0 {
            return Err(Problem::invalid(
                visit.t("Enter a revision above 0.", "请输入大于 0 的修订号。"),
            ));
        }
        let keys = match visit.has("key") {
            true => Selection::Key(visit.bytes("key")),
            false => Selection::Prefix(visit.bytes("prefix")),
        };
        let readable = match undone {
            Some(_) => changes::readable(visit, keys.clone()).await?,
            None => keys.clone().into(),
        };
        let (allows_permanent, only_deletions) = (visit.has("permanent"), visit.has("deletions"));
        let includes_leased = visit.has("leased");
        Ok(Request {
            keys,
            revision,
            allows_permanent,
            includes_leased,
            undone,
            only_deletions,
            readable,
        })
    }

    async fn plan<'a>(&self, visit: &'a Visit, preview_revision: i64) -> Result<Plan<'a>> {
        let Request { allows_permanent, includes_leased, only_deletions, .. } = *self;
        let Some(revisions) = self.undone else {
            let restore = Restore {
                keys: self.keys.clone(),
                preview_revision,
                allows_permanent,
                includes_leased,
            };
            return Ok(Plan::Restore(
                restore.plan(visit, visit.list(&self.keys, self.revision, true)),
            ));
        };
        let (keys, mut memory) = (self.readable.clone(), visit.caller.memory().take()?);
        let undo = Undo {
            revisions,
            keys,
            only_deletions,
            preview_revision,
            allows_permanent,
            includes_leased,
        };
        let charge = |bytes: usize| memory.charge(bytes as u64).map_err(Problem::from);
        let plan = undo.plan(visit, charge).await?;
        Ok(Plan::Undo { plan, _memory: memory })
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

    fn title(&self, visit: &Visit) -> &'static str {
        match self.undone {
            Some(_) => visit.t("Undo", "撤销"),
            None => visit.t("Restore", "恢复"),
        }
    }

    fn heading(&self, visit: &Visit) -> Html {
        if let Some(revisions) = self.undone {
            return html! { h1 { (visit.t("Undo the change ", "撤销变更 ")) (revisions.to_string()) } };
        }
        let name = self.keys.name();
        html! { h1 { (visit.t("Restore", "恢复")) " " @match &self.keys {
            Selection::Key(_) => span.key { (escape(name)) },
            _ if name.is_empty() => (visit.t("all keys", "所有键")),
            _ => span.key { (escape(name)) "…" },
        } } }
    }

    /// The page of the key, of the prefix, or of its changes.
    fn link(&self, visit: &Visit) -> String {
        let (page, parameter) = match &self.keys {
            Selection::Key(_) => ("key", "key"),
            _ if self.undone.is_some() => ("changes", "prefix"),
            _ => ("keys", "prefix"),
        };
        visit.link(page, &[(parameter, &escape(self.keys.name()))])
    }

    fn command(&self) -> Command {
        let permanent = if self.allows_permanent { " --allow-permanent" } else { "" };
        let leased = if self.includes_leased { " --include-leased" } else { "" };
        let deletions = if self.only_deletions { " --deletions" } else { "" };
        let command = match (self.undone, &self.keys) {
            (Some(revisions), _) => {
                Command::new(format!("undo{deletions}{permanent}{leased} {revisions}"))
            }
            (None, Selection::Key(_)) => {
                Command::new(format!("restore{permanent}")).at(self.revision)
            }
            (None, _) => {
                Command::new(format!("restore --prefix{permanent}{leased}")).at(self.revision)
            }
        };
        command.operand(self.keys.name())
    }
}

pub(crate) async fn page(visit: &Visit) -> Result<Response> {
    let request = Request::of(visit).await?;
    let preview_revision = newest_revision(visit, request.readable.first()).await?;
    let mut plan = request.plan(visit, preview_revision).await?;
    let (mut counts, mut excerpt) = (Counts::default(), Excerpt::new(LISTED_KEYS_MAX));
    let mut difference = None;
    while let Some(steps) = plan.next().await? {
        for step in &steps {
            request.check(visit, step)?;
            counts.add(step);
            if matches!(request.keys, Selection::Key(_)) && step.kind != Kind::Keep {
                difference = Some(diff::show(
                    visit,
                    step.current.as_ref().map_or(b"", |kv| &kv.value),
                    &step.value,
                ));
            } else {
                excerpt.add(step, row(visit, step));
            }
        }
    }
    let listed: Vec<Html> = excerpt.lines().into_iter().cloned().collect();
    let (title, revision) = (request.title(visit), request.revision.to_string());
    let content = html! {
        (request.heading(visit))
        section #plan .card {
            h2 { (visit.t("What will change", "将要进行的更改")) }
            (summary(visit, &request, counts))
            (changes::narrowing_note(visit, &request.readable))
            @if let Some(difference) = difference { (difference) }
            @if !listed.is_empty() {
                (table::page(visit, &visit.t(["Change", "Key"], ["变更", "键"]), html! { @for row in &listed { (row) } }, excerpt.omitted() > 0))
            }
            @if excerpt.omitted() > 0 {
                p.muted { (visit.t("Keys that are not listed: ", "未列出的键：")) (count(excerpt.omitted())) }
            }
        }
        (request.command().show(visit))
        form.actions method="post" action=(visit.link_here(&[("at", &revision)])) {
            (layout::proof(visit))
            input type="hidden" name="preview" value=(preview_revision);
            @if counts.writes() > 0 { button.primary.danger[counts.deleted + counts.changed > 0] { (title) } }
            a href=(request.link(visit)) { (visit.t("Cancel", "取消")) }
        }
    };
    Ok(layout::page(visit, title, content))
}

fn summary(visit: &Visit, request: &Request, counts: Counts) -> Html {
    let [created, changed, deleted] = [counts.created, counts.changed, counts.deleted].map(count);
    let (revision, lost) = (request.revision, counts.changed + counts.deleted);
    let goal = match request.undone {
        Some(revisions) => visit.t(format!("Undo of {revisions}"), format!("撤销 {revisions}")),
        None => visit.t(format!("Back to revision {revision}"), format!("恢复到修订号 {revision}")),
    };
    html! {
        @if lost > 0 { p.notice.bad {
            (visit.t("Keys whose current value would be lost: ", "当前值将丢失的键：")) (count(lost))
        } }
        p #summary { (visit.t(
            format!("{goal}: {created} to create, {changed} to change, {deleted} to delete."),
            format!("{goal}：新建 {created} 个，修改 {changed} 个，删除 {deleted} 个。"),
        )) }
        @if counts.kept > 0 { p.notice {
            (visit.t("Keys that are left alone, because they were changed again: ", "因之后又被修改而不恢复的键："))
            (count(counts.kept))
        } }
        @if counts.skipped > 0 { p.notice {
            (visit.t("Keys that are left alone, because their lease has ended: ", "因租约已结束而不恢复的键："))
            (count(counts.skipped)) (visit.t(". ", "。"))
            a href=(visit.link_here(&[("permanent", "yes"), ("at", &revision.to_string())])) {
                (visit.t("Restore them as permanent keys", "将它们恢复为永久键"))
            }
        } }
        @if counts.leased > 0 { p.notice {
            (visit.t("Keys that are left to the client that has their lease, such as locks: ", "留给持有租约的客户端而不恢复的键（例如锁）："))
            (count(counts.leased)) (visit.t(". ", "。"))
            a href=(visit.link_here(&[("leased", "yes"), ("at", &revision.to_string())])) {
                (visit.t("Include these keys", "包含这些键"))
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

fn row(visit: &Visit, step: &Step) -> Html {
    let (class, text) = match step.kind {
        Kind::Create => ("badge good", visit.t("create", "新建")),
        Kind::Change => ("badge accent", visit.t("change", "修改")),
        Kind::Delete => ("badge bad", visit.t("delete", "删除")),
        Kind::Skip => ("badge", visit.t("lease ended", "租约已结束")),
        Kind::Keep => ("badge", visit.t("changed again", "已再次修改")),
        Kind::Leased => ("badge", visit.t("belongs to a lease", "属于租约")),
    };
    html! { tr { td { span class=(class) { (text) } } td { (key_link(visit, &step.key)) } } }
}

fn key_link(visit: &Visit, key: &Bytes) -> Html {
    layout::key_link("", key, key, || visit.link("history", &[("key", &escape(key))]))
}

pub(crate) async fn submit(visit: &Visit) -> Result<Response> {
    let request = Request::of(visit).await?;
    let preview_revision = visit.number::<i64>("preview")?.filter(|revision| *revision > 0);
    let unseen = || Problem::invalid(visit.t("Open the preview first.", "请先打开预览。"));
    let preview_revision = preview_revision.ok_or_else(unseen)?;
    let mut plan = request.plan(visit, preview_revision).await?;

    let mut memory = visit.caller.memory().take()?;
    let charge = |bytes: usize| memory.charge(bytes as u64).map_err(Problem::from);
    let deletions = LateDeletions::find(visit, &request.readable, preview_revision, charge).await?;

    let (mut outcome, mut rejected, mut listed) = (Outcome::default(), 0, Vec::new());
    let result: Result<()> = async {
        while let Some(steps) = plan.next().await? {
            steps.iter().try_for_each(|step| request.check(visit, step))?;
            let mut writes: Vec<_> = steps.iter().filter_map(Step::write).collect();
            deletions.reject(&mut writes, &mut outcome);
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
    let written = match request.undone {
        Some(_) => visit.t("Keys whose change was undone: ", "已撤销变更的键："),
        None => visit.t("Keys restored: ", "已恢复的键："),
    };
    let content = html! { section.card.dialog {
        (request.heading(visit))
        @if let Err(problem) = &result { p.notice.bad role="alert" { (problem.text(visit.is_chinese)) } }
        p.notice.good[status.is_success()] role="status" { (written) (count(outcome.written)) }
        @if rejected > 0 {
            p.notice.bad role="alert" { (visit.t("Keys that were left alone: ", "未恢复的键：")) (count(rejected)) }
            (table::page(visit, &visit.t(["Key", "Reason"], ["键", "原因"]), html! { @for row in &listed { (row) } }, rejected > listed.len()))
        }
        p.actions {
            a.button href=(request.link(visit)) { (visit.t("Back", "返回")) }
            @if !status.is_success() { a href=(visit.link_here(&[])) { (visit.t("See what still differs", "查看仍有差异的键")) } }
        }
    } };
    Ok(layout::with_status(status, layout::page(visit, request.title(visit), content)))
}

fn rejected_row(visit: &Visit, key: &Bytes, why: Rejection) -> Html {
    html! { tr { td { (key_link(visit, key)) } td { (match why {
        Rejection::Guard => visit.t("It was changed after the preview.", "预览之后它已被修改。"),
        Rejection::LeaseEnded => visit.t("Its lease has ended after the preview.", "预览之后它的租约已结束。"),
        Rejection::TooLarge => visit.t("It is larger than the members accept.", "它超过了成员接受的大小。"),
    }) } } }
}
