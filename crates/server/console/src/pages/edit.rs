//! Creates and edits a key.
//!
//! ```text
//! form ─▶ review: the difference ─▶ save, if the key still has the revision of the review
//!   ▲────────────────────────────────┘ otherwise, and after any error: the form again, with the text of the visitor
//! ```
//!
//! The URL of the form names the version that the visitor has opened. After Back, a browser fetches
//! the form again and fills in the earlier text, which must not pass for an edit of a newer version.

use axum::response::Response;
use bytes::Bytes;
use http::StatusCode;
use key_tools::deletions::emptied_at;
use key_tools::store::Selection;
use maud::{Html, html};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use metastore_proto::etcdserverpb::request_op::Request;
use metastore_proto::mvccpb::KeyValue;

use super::command::Command;
use super::{diff, layout, listing};
use crate::formats::escaped::{escape, unescape};
use crate::formats::secret::is_secret;
use crate::formats::value::{Damage, Notation};
use crate::{Problem, Result, Visit};

/// A longer value is not part of the command that is shown.
const COMMAND_VALUE_BYTES_MAX: usize = 400;

/// The content of the form.
struct Draft {
    key: String,
    text: String,
    /// That in which `text` is written.
    notation: Notation,
    /// The revision of the version that it replaces; 0 for a new key.
    base: i64,
    /// Whether the last version that the visitor has seen had a lease.
    had_lease: bool,
}

/// What the page shows above the form.
#[derive(Default)]
struct Review {
    problem: Option<Problem>,
    /// Without it, the draft cannot be saved yet.
    difference: Option<Html>,
}

pub(crate) async fn page(visit: &Visit) -> Result<Response> {
    visit.check_writable()?;
    let key = visit.bytes("key");
    if key.is_empty() {
        let key = visit.text("prefix").to_owned();
        let draft =
            Draft { key, text: String::new(), notation: Notation::Lf, base: 0, had_lease: false };
        return Ok(form(visit, &draft, &Review::default()));
    }
    let current = listing::get(visit, &key, 0).await?.unwrap_or_default();
    let Some(base) = visit.number("base")? else {
        let base = current.mod_revision.to_string();
        let leased = if current.lease == 0 { "" } else { "yes" };
        return Ok(layout::redirect(&visit.link_here(&[("base", &base), ("leased", leased)])));
    };

    let value = current.value;
    if is_secret(&value) && !visit.shows_secrets() {
        return Ok(ask_for_secret(visit));
    }
    let notation = Notation::of(&value);
    let draft = Draft {
        key: escape(&key),
        text: notation.write(&value),
        notation,
        base,
        had_lease: visit.has("leased"),
    };

    let outdated = visit.t(
        "Somebody has changed this key since you opened it. The review shows what saving would replace.",
        "您打开此键后，它已被他人修改。预览会显示保存后将被替换的内容。",
    );
    let problem = (base != current.mod_revision).then(|| Problem::new(StatusCode::OK, outdated));
    Ok(form(visit, &draft, &Review { problem, difference: None }))
}

/// The form would show the contents.
fn ask_for_secret(visit: &Visit) -> Response {
    let title = visit.t("Edit a key", "编辑键");
    let content = html! { section.card.dialog {
        h1 { (title) " " span.key { (visit.text("key")) } }
        p { (visit.t("This value is a Secret, and the editor shows its contents.", "此值是一个 Secret，编辑器会显示其内容。")) }
        p.actions {
            (layout::secret_switch(visit))
            a href=(visit.link("key", &[("key", visit.text("key"))])) { (visit.t("Cancel", "取消")) }
        }
    } };
    layout::page(visit, title, content)
}

pub(crate) async fn submit(visit: &Visit) -> Response {
    let notation = |field| Notation::ALL.into_iter().find(|it| it.name() == visit.text(field));
    let chosen = notation("notation").unwrap_or(Notation::Lf);
    let mut draft = Draft {
        key: visit.text("key").to_owned(),
        text: visit.text("text").to_owned(),
        notation: notation("written").unwrap_or(chosen),
        base: visit.text("base").parse().unwrap_or(0),
        had_lease: visit.text("leased") == "yes",
    };
    match review_or_save(visit, &mut draft, chosen).await {
        Ok(None) => layout::redirect(&visit.link("key", &[("key", &draft.key)])),
        Ok(Some(review)) => form(visit, &draft, &review),
        Err(problem) => form(visit, &draft, &Review { problem: Some(problem), difference: None }),
    }
}

impl Draft {
    /// The key had a lease and is gone, so saving creates it without one.
    fn becomes_permanent(&self) -> bool {
        self.base == 0 && self.had_lease
    }

    fn value(&self, visit: &Visit) -> Result<Bytes> {
        let not_hex = visit.t(
            "Hex needs two digits for each byte, such as 0a ff.",
            "十六进制的每个字节需要两位，例如 0a ff。",
        );
        Ok(self.notation.read(&self.text).ok_or_else(|| Problem::invalid(not_hex))?.into())
    }

    /// Writes the same value in another notation. Only a choice between the two kinds of text changes it: the ends of its lines.
    fn convert(&mut self, visit: &Visit, chosen: Notation) -> Result<()> {
        if self.notation != Notation::Hex && chosen != Notation::Hex {
            self.notation = chosen;
            return Ok(());
        }
        let no_text = visit.t(
            "This value stays in hex: as text, some of its bytes would be lost.",
            "此值将保持十六进制：转为文本会丢失部分字节。",
        );
        let value = self.value(visit)?;
        self.notation = chosen.fitting(&value).ok_or_else(|| Problem::invalid(no_text))?;
        self.text = self.notation.write(&value);
        Ok(())
    }
}

/// `None` if the draft was saved.
async fn review_or_save(
    visit: &Visit,
    draft: &mut Draft,
    chosen: Notation,
) -> Result<Option<Review>> {
    let is_converted = chosen != draft.notation;
    if is_converted {
        draft.convert(visit, chosen)?;
    }
    if visit.text("step") == "convert" {
        return Ok(Some(Review::default()));
    }
    visit.check_writable()?;
    let (key, value) = (Bytes::from(unescape(&draft.key)), draft.value(visit)?);
    let is_saving = visit.text("step") == "save" && !is_converted;
    if is_saving {
        if draft.base == 0 {
            check_not_deleted(visit, &key).await?;
        }

        // The key keeps its lease.
        let put = pb::PutRequest {
            key: key.clone(),
            value: value.clone(),
            ignore_lease: draft.base != 0,
            ..Default::default()
        };
        if put_if_unchanged(visit, put, draft.base).await? {
            return Ok(None);
        }
    }
    let current = listing::get(visit, &key, 0).await?.unwrap_or_default();

    // The first of two equal forms has saved it.
    let is_saved = current.mod_revision > draft.base
        && current.value == value
        && (draft.base != 0 || current.lease == 0);
    if is_saving && is_saved {
        return Ok(None);
    }

    if current.mod_revision != 0 && draft.base == 0 && !visit.has("key") {
        let why = visit.t(
            "This key exists already. Choose another name, or edit it on its page.",
            "此键已存在。请换一个名称，或在它的页面上编辑。",
        );
        return Err(Problem::refused(why));
    }
    let problem =
        (current.mod_revision != draft.base).then(|| conflict(visit, draft.base, &current));
    draft.base = current.mod_revision;
    if current.mod_revision != 0 {
        draft.had_lease = current.lease != 0;
    }
    let command =
        Command::new(if current.lease == 0 { "put" } else { "put --ignore-lease" }).operand(&key);
    let command = match value.len() > COMMAND_VALUE_BYTES_MAX || value.contains(&0) {
        true => command.redirected(" < FILE"),
        false => command.operand(&value),
    };
    let difference = html! {
        @if draft.becomes_permanent() { p #permanent .notice { (visit.t(
            "This key had a lease, and has ended or was deleted. If you save it, it never expires.",
            "此键原有租约，现已过期或被删除。如果保存，它将永不过期。",
        )) } }
        (damage_warning(visit, &current.value, &value))
        (diff::show(visit, &current.value, &value))
        (command.show(visit))
    };
    Ok(Some(Review { problem, difference: Some(difference) }))
}

/// A new key that was deleted after the form was shown may be the result of that very form.
async fn check_not_deleted(visit: &Visit, key: &Bytes) -> Result<()> {
    let Some(seen) = visit.number("seen")? else { return Ok(()) };
    let why = visit.t(
        "This key was created and deleted meanwhile. Nothing was saved. Review your text to create it again.",
        "此键在此期间被创建后又被删除。未保存任何内容。如需重新创建，请再次预览。",
    );

    let deleted_at = emptied_at(visit, &Selection::Key(key.clone()), seen).await?;
    deleted_at.map_or(Ok(()), |_| Err(Problem::refused(why)))
}

fn damage_warning(visit: &Visit, old: &[u8], new: &[u8]) -> Html {
    html! { @if let Some(damage) = Damage::find(old, new) { p #damage .notice role="alert" {
        @match damage {
            Damage::Json(error) => (visit.t(
                format!("The new value is not valid JSON: {error}. "),
                format!("新值不是有效的 JSON：{error}。"),
            )),
            Damage::Kubernetes => (visit.t(
                "The new value is not a valid object of Kubernetes. ",
                "新值不是有效的 Kubernetes 对象。",
            )),
        }
        (visit.t("Programs may fail to read it if you save it.", "如果保存，程序可能无法读取它。"))
    } } }
}

fn conflict(visit: &Visit, base: i64, current: &KeyValue) -> Problem {
    let what = match (base, current.mod_revision) {
        (0, _) => visit.t("This key exists already.", "此键已存在。"),
        (_, 0) => visit.t("Somebody has deleted this key meanwhile.", "此键已被他人删除。"),
        _ => visit.t("Somebody has changed this key meanwhile.", "此键已被他人修改。"),
    };
    let next = visit.t(
        " Nothing was saved, and your text is below. The difference shows what saving it would replace.",
        "未保存任何内容，您的文本仍在下方。差异显示了保存后将被替换的内容。",
    );
    Problem::refused(format!("{what}{next}"))
}

/// Returns whether the key was last changed at `revision`, and so was written.
async fn put_if_unchanged(visit: &Visit, put: pb::PutRequest, revision: i64) -> Result<bool> {
    let compare = pb::Compare {
        key: put.key.clone(),
        result: CompareResult::Equal.into(),
        target: CompareTarget::Mod.into(),
        target_union: Some(TargetUnion::ModRevision(revision)),
        ..Default::default()
    };
    let success = vec![pb::RequestOp { request: Some(Request::RequestPut(put)) }];

    let txn = pb::TxnRequest { compare: vec![compare], success, failure: Vec::new() };
    Ok(visit.api.txn(&visit.caller, txn).await?.outcome.succeeded)
}

fn form(visit: &Visit, draft: &Draft, review: &Review) -> Response {
    let is_new = draft.base == 0;
    let title =
        if is_new { visit.t("New key", "新建键") } else { visit.t("Edit a key", "编辑键") };
    let back = if is_new {
        visit.link("keys", &[("prefix", visit.text("prefix"))])
    } else {
        visit.link("key", &[("key", &draft.key)])
    };
    let content = html! {
        h1 { (title) }
        @if let Some(problem) = &review.problem {
            p.notice.bad role="alert" {
                (problem.text(visit.is_chinese))
                @if problem.needs_login() {
                    " " a href=(visit.link("login", &[])) target="_blank" { (visit.t("Log in in a new tab", "在新标签页中登录")) }
                }
            }
        }
        @if let Some(difference) = &review.difference {
            section.card { h2 { (visit.t("What will change", "将要进行的更改")) } (difference) }
        }
        form #editor .card data-unsaved[!visit.text("step").is_empty()] method="post" action=(visit.link_here(&[])) {
            (layout::proof(visit))
            input type="hidden" name="written" value=(draft.notation.name());
            input type="hidden" name="base" value=(draft.base);
            input type="hidden" name="seen" value=(visit.api.header().revision);
            input type="hidden" name="leased" value=(if draft.had_lease { "yes" } else { "no" });
            div.fields {
                label.wide { (visit.t("Key", "键")) input.key name="key" value=(draft.key) required readonly[visit.has("key")] autofocus[!visit.has("key")]; }
                label { (visit.t("Notation", "表示法")) select name="notation" { @for notation in Notation::ALL {
                    option selected[notation == draft.notation] { (notation.name()) }
                } } }
            }
            label for="text" { (visit.t("Value", "值")) }
            // A browser drops the first line feed.
            textarea #text name="text" rows="16" spellcheck="false" autofocus[!is_new && review.difference.is_none()] { "\n" (draft.text) }
            p.actions {
                button.primary[review.difference.is_none()] name="step" value="review" { (visit.t("Review", "预览更改")) }
                @if review.difference.is_some() { button.primary name="step" value="save" {
                    @if draft.becomes_permanent() { (visit.t("Save as a permanent key", "保存为永久键")) } @else { (visit.t("Save", "保存")) }
                } }
                // `console.js` presses it. Without scripts, a review converts the text too.
                button name="step" value="convert" formnovalidate hidden {}
                a href=(back) { (visit.t("Cancel", "取消")) }
            }
        }
    };
    let status = review.problem.as_ref().map_or(StatusCode::OK, Problem::status);
    layout::with_status(status, layout::page(visit, title, content))
}
