//! Asks before a change, and reports it afterwards. [`action`](super::action) knows the changes.

use axum::response::Response;
use maud::html;

use super::action::{Action, Plan};
use super::layout;
use crate::{Result, Visit};

pub(crate) async fn page(visit: &Visit) -> Result<Response> {
    let action = Action::of(visit)?;
    let Plan { title, subject, effect, command } = action.plan(visit).await?;
    let content = html! { section.card.dialog {
        h1 { (title) " " span.key { (subject) } }
        p { (effect) }
        (command.show(visit))
        form.actions method="post" action=(visit.link_here(&[])) {
            (layout::proof(visit))
            button.primary.danger[action.is_destructive()] { (title) }
            a href=(visit.link(action.section(), &[])) { (visit.t("Cancel", "取消")) }
        }
    } };
    Ok(layout::page(visit, title, content))
}

pub(crate) async fn submit(visit: &Visit) -> Result<Response> {
    let action = Action::of(visit)?;
    // The cluster may have changed since the question.
    let Plan { title, subject, .. } = action.plan(visit).await?;
    let result = action.run(visit).await?;
    let content = html! { section.card.dialog {
        h1 { (title) " " span.key { (subject) } }
        p.notice.good role="status" { (visit.t("Done.", "已完成。")) }
        (result)
        p { a.button href=(visit.link(action.section(), &[])) { (visit.t("Back", "返回")) } }
    } };
    Ok(layout::page(visit, title, content))
}
