//! Deletes a key or a prefix as the visitor has seen it, and nothing that was written since.
//!
//! A second form with the same revision deletes nothing, and gets the result of the first.

use key_tools::deletions::emptied_at;
use key_tools::store::Selection;
use maud::{Html, html};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use metastore_proto::etcdserverpb::request_op::Request;
use state::outcome::{TxnOutcome, TxnResponse};

use crate::{Problem, Result, Visit};

/// Deletes the keys unless one was written after the revision `seen`. Returns links to the past.
pub(super) async fn run(visit: &Visit, keys: &Selection, seen: i64) -> Result<Html> {
    let outcome = delete_if_unchanged(visit, keys, seen).await?;

    let has_deleted =
        |it: &TxnResponse| matches!(it, TxnResponse::DeleteRange(it) if it.deleted > 0);
    let deleted_at = match outcome.responses.iter().any(has_deleted) {
        true => Some(outcome.revision.0),
        false => emptied_at(visit, keys, seen).await?,
    };

    match deleted_at {
        Some(revision) => Ok(html! {
            @if !outcome.succeeded { p #newer .notice { (visit.t(
                "What you have seen was deleted earlier. What was written after that is still there.",
                "您看到的内容此前已被删除。之后写入的内容仍然存在。",
            )) } }
            (links(visit, keys, revision))
        }),
        None if outcome.succeeded => Ok(html! {}),
        None => Err(Problem::refused(match keys {
            Selection::Key(_) => visit.t(
                "Somebody has changed this key meanwhile, so it was not deleted. Look at it again.",
                "此键已被他人修改，因此未删除。请重新查看。",
            ),
            _ => visit.t(
                "Somebody has written a key with this prefix meanwhile, so nothing was deleted. Look at the keys again.",
                "此前缀下已有键被他人写入，因此未删除任何内容。请重新查看这些键。",
            ),
        })),
    }
}

async fn delete_if_unchanged(visit: &Visit, keys: &Selection, seen: i64) -> Result<TxnOutcome> {
    let pb::RangeRequest { key, range_end, .. } = keys.range();
    let compare = pb::Compare {
        key: key.clone(),
        range_end: range_end.clone(),
        result: CompareResult::Less.into(),
        target: CompareTarget::Mod.into(),
        target_union: Some(TargetUnion::ModRevision(seen.saturating_add(1))),
    };
    let delete = pb::DeleteRangeRequest { key, range_end, prev_kv: false };
    let success = vec![pb::RequestOp { request: Some(Request::RequestDeleteRange(delete)) }];

    let txn = pb::TxnRequest { compare: vec![compare], success, failure: Vec::new() };
    Ok(visit.api.txn(&visit.caller, txn).await?.outcome)
}

fn links(visit: &Visit, keys: &Selection, deleted_at: i64) -> Html {
    let (page, parameter) = match keys {
        Selection::Key(_) => ("key", "key"),
        _ => ("keys", "prefix"),
    };
    let selection = (parameter, visit.text("key"));

    let past = visit.link(page, &[selection, ("at", &(deleted_at - 1).to_string())]);
    let undo =
        visit.link("restore", &[("undo", &deleted_at.to_string()), selection, ("deletions", "on")]);
    html! { p.actions {
        a href=(past) { (visit.t("See what was deleted", "查看被删除的内容")) }
        a href=(undo) { (visit.t("Undo", "撤销")) }
    } }
}
