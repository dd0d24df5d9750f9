//! Asks before a change, and reports it afterwards. [`action`](super::action) knows the changes.
//!
//! The form carries the effect that the visitor has read, and its URL the revision of the keys. So
//! Back leads to the same question, and a form that is sent again gets the same result.

use axum::response::Response;
use maud::{Html, html};

use super::action::{Action, Plan, outdated};
use super::layout;
use crate::{Result, Visit};

pub(crate) async fn page(visit: &Visit) -> Result<Response> {
    let action = Action::of(visit)?;
    if action.deletes_keys() && !visit.has("revision") {
        let revision = visit.api.header().revision.to_string();
        return Ok(layout::redirect(&visit.link_here(&[("revision", &revision)])));
    }

    let title = action.title(visit);
    let Plan { subject, effect, command } = action.plan(visit).await?;
    let content = html! { section.card.dialog {
        h1 { (title) " " span.key { (subject) } }
        p { (effect) }
        (command.show(visit))
        form.actions method="post" action=(visit.link_here(&[])) {
            (layout::proof(visit))
            input type="hidden" name="subject" value=(subject);
            input type="hidden" name="effect" value=(effect);
            button.primary.danger[action.is_destructive()] { (title) }
            a href=(visit.link(action.section(), &[])) { (visit.t("Cancel", "取消")) }
        }
    } };
    Ok(layout::page(visit, title, content))
}

pub(crate) async fn submit(visit: &Visit) -> Result<Response> {
    let action = Action::of(visit)?;
    let result = match run_as_asked(visit, action).await {
        Ok(result) => result,
        Err(problem) => action.earlier_result(visit, &problem).await.ok_or(problem)?,
    };

    let title = action.title(visit);
    let content = html! { section.card.dialog {
        h1 { (title) " " span.key { (visit.text("subject")) } }
        p.notice.good role="status" { (visit.t("Done.", "已完成。")) }
        (result)
        p { a.button href=(visit.link(action.section(), &[])) { (visit.t("Back", "返回")) } }
    } };
    Ok(layout::page(visit, title, content))
}

async fn run_as_asked(visit: &Visit, action: Action) -> Result<Html> {
    // The cluster may have changed since the question.
    let Plan { effect, .. } = action.plan(visit).await?;
    if effect != visit.text("effect") {
        return Err(outdated(visit));
    }

    action.run(visit).await
}
