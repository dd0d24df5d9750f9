//! The page for a [`Problem`], with the ways out of it.

use api::EtcdError;
use axum::response::Response;
use maud::html;

use super::{layout, login, manual};
use crate::{Problem, Visit};

pub(crate) fn page(visit: &Visit, problem: &Problem) -> Response {
    if problem.needs_login() {
        return login::form(
            visit,
            visit.caller.token.as_ref().map(|_| problem.text(visit.is_chinese)).as_deref(),
        );
    }
    let title = visit.t("That did not work", "操作未成功");
    let text = problem.text(visit.is_chinese);
    // Other problems may quote the visitor.
    let is_wait = visit.api.repair_wait().is_some_and(|wait| wait == text);
    let content = html! {
        h1 { (title) }
        p.notice.bad role="alert" { @if is_wait { (manual::linked(visit, &text, &[])) } @else { (text) } }
        p.actions {
            // A closed tenant serves the roots of `default`, who log in there.
            @if matches!(problem, Problem::Api(EtcdError::TenantClosed)) {
                @let next = visit.link_here(&[]).split_off(visit.arrival.root.len());
                a.button href=(visit.url("login", [("next", next.as_str())])) { (visit.t("Log in", "登录")) }
            }
            @if problem.status().is_server_error() {
                a.button href=(visit.link_here(&[])) { (visit.t("Try again", "重试")) }
            }
            @if visit.has("at") {
                a.button href=(visit.link_here(&[("at", "")])) { (visit.t("Back to now", "回到当前")) }
            }
            button type="button" data-back { (visit.t("Back", "返回")) }
            a.button href=(visit.url("", [])) { (visit.t("To the overview", "返回概览")) }
        }
    };
    layout::with_status(problem.status(), layout::page(visit, title, content))
}
