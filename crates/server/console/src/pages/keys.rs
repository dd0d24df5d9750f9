//! The tree of keys, and the search, now or as of an earlier revision.

use api::EtcdError;
use axum::response::Response;
use bytes::Bytes;
use maud::{Html, html};

use super::command::Command;
use super::layout::{self, count};
use super::listing::{self, Entry, Listing, Scope};
use super::{table, users};
use crate::formats::escaped::{cut, escape};
use crate::{Problem, Result, Visit};

/// A path shows no more folders: each of their links repeats those before it.
const CRUMBS_MAX: usize = 16;

/// The separator and the revision, which all links between keys keep.
pub(crate) struct Tree<'a> {
    visit: &'a Visit,
    separator: Bytes,
    /// 0 for the newest.
    pub(crate) revision: i64,
}

impl Tree<'_> {
    pub(crate) fn of(visit: &Visit) -> Result<Tree<'_>> {
        let separator =
            if visit.has("sep") { visit.bytes("sep") } else { Bytes::from_static(b"/") };
        Ok(Tree { visit, separator, revision: visit.revision()? })
    }

    /// The URL of a page with a key or a prefix in the parameter `name`.
    pub(crate) fn link(&self, page: &str, name: &str, key: &[u8]) -> String {
        let at = if self.revision == 0 { String::new() } else { self.revision.to_string() };
        let link = self.visit.link(page, &[(name, &escape(key)), ("at", &at)]);
        match &*self.separator {
            b"/" => link,
            separator => {
                let separator: String =
                    url::form_urlencoded::byte_serialize(escape(separator).as_bytes()).collect();
                format!("{link}{}sep={separator}", if link.contains('?') { '&' } else { '?' })
            }
        }
    }

    /// Links to the folders above a key or a prefix, and a note if they are those of the past.
    pub(crate) fn path(&self, key: &[u8]) -> Html {
        let (visit, mut ends) = (self.visit, vec![0]);
        while let Some(end) = listing::find(&key[ends[ends.len() - 1]..], &self.separator)
            && ends.len() <= CRUMBS_MAX
        {
            ends.push(ends[ends.len() - 1] + end + self.separator.len());
        }
        html! {
            nav.path aria-label=(visit.t("Folders", "目录")) {
                a href=(self.link("keys", "prefix", b"")) { (visit.t("All keys", "所有键")) }
                @for pair in ends.windows(2) {
                    a.key href=(self.link("keys", "prefix", &key[..pair[1]])) { (escape(&key[pair[0]..pair[1]])) }
                }
            }
            @if self.revision != 0 {
                p.notice.past {
                    (visit.t("You are looking at revision ", "您正在查看修订号 ")) (self.revision) (visit.t(". ", "。"))
                    a href=(visit.link_here(&[("at", "")])) { (visit.t("Back to now", "回到当前")) }
                }
            }
        }
    }
}

pub(crate) async fn page(visit: &Visit) -> Result<Response> {
    let (tree, prefix) = (Tree::of(visit)?, visit.bytes("prefix"));
    let scope =
        Scope { prefix: prefix.clone(), start: visit.bytes("from"), revision: tree.revision };
    let (in_key, in_value) = (visit.bytes("name"), visit.bytes("value"));
    let is_search = !in_key.is_empty() || !in_value.is_empty();
    let listing = match is_search {
        true => scope.search(visit, &in_key, &in_value).await,
        false => scope.folder(visit, &tree.separator).await,
    };
    // The buttons apply to the prefix, and would ignore a search.
    let has_all = !is_search && listing.is_ok();
    let (status, found) = match listing {
        Ok(listing) => (http::StatusCode::OK, entries(&tree, &prefix, &listing, is_search)),
        // The menu leads here, so the visitor has not asked for anything forbidden.
        Err(Problem::Api(EtcdError::PermissionDenied)) if prefix.is_empty() && !is_search => {
            (http::StatusCode::OK, users::own_permissions(visit, "keys").await)
        }
        Err(problem @ Problem::Api(EtcdError::PermissionDenied)) => {
            let own = users::own_permissions(visit, "keys").await;
            (
                problem.status(),
                html! { p.notice.bad role="alert" { (problem.text(visit.is_chinese)) } (own) },
            )
        }
        Err(problem) => return Err(problem),
    };
    let (title, prefix_text) = (visit.t("Keys", "键"), escape(&prefix));
    let content = html! {
        div.title {
            h1 { (title) }
            div.actions {
                @if visit.is_writable() && tree.revision == 0 {
                    a.button.primary href=(visit.link("edit", &[("prefix", &prefix_text)])) { (visit.t("New key", "新建键")) }
                    @if has_all && !prefix.is_empty() {
                        a.button.danger href=(visit.link("confirm", &[("action", "delete-prefix"), ("key", &prefix_text)])) {
                            (visit.t("Delete all", "全部删除"))
                        }
                    }
                }
                @if has_all && tree.revision == 0 {
                    a.button href=(visit.link("changes", &[("prefix", &prefix_text), ("deletions", "on")])) { (visit.t("Deleted keys", "已删除的键")) }
                } @else if has_all && visit.is_writable() {
                    a.button.primary href=(tree.link("restore", "prefix", &prefix)) { (visit.t("Restore all", "全部恢复")) }
                }
                @if has_all { a.button href=(tree.link("export", "prefix", &prefix)) download { (visit.t("Export", "导出")) } }
            }
        }
        (search_form(&tree))
        (tree.path(&prefix))
        (found)
        (Command::new("get --prefix --keys-only").at(tree.revision).operand(&prefix).show(visit))
        @if has_all && tree.revision == 0 { (Command::new("export").operand(&prefix).show(visit)) }
    };
    Ok(layout::with_status(status, layout::page(visit, title, content)))
}

fn search_form(tree: &Tree<'_>) -> Html {
    let visit = tree.visit;
    let fields = html! {
        label.wide { (visit.t("Prefix", "前缀")) input.key name="prefix" value=(visit.text("prefix")); }
        label { (visit.t("Key contains", "键包含")) input.key type="search" name="name" value=(visit.text("name")); }
        label { (visit.t("Value contains", "值包含")) input.key name="value" value=(visit.text("value")); }
        label { (visit.t("As of", "时间点"))
            input name="at" value=(visit.text("at")) placeholder=(visit.t("revision, or 5m", "修订号，或 5m"));
        }
        label.short { (visit.t("Separator", "分隔符")) input.key name="sep" value=(escape(&tree.separator)); }
        button { (visit.t("Search", "搜索")) }
    };
    layout::filter_form(visit, "keys", fields)
}

fn entries(tree: &Tree<'_>, prefix: &[u8], listing: &Listing, is_search: bool) -> Html {
    let visit = tree.visit;
    let link = |class, page, parameter, key: &[u8]| {
        let name = key.strip_prefix(prefix).filter(|name| !name.is_empty()).unwrap_or(key);
        layout::key_link(class, key, name, || tree.link(page, parameter, key))
    };
    let rows = html! { @for entry in &listing.entries { tr { @match entry {
        Entry::Folder(folder, keys) => {
            td { (link("folder", "keys", "prefix", folder)) }
            td.muted colspan="3" data-value=[keys] { @if let Some(keys) = keys {
                (count(keys)) (visit.t(if *keys == 1 { " key" } else { " keys" }, " 个键"))
            } }
        }
        Entry::Key(kv, preview) => {
            td {
                (link("file", "key", "key", &kv.key))
                @if kv.lease != 0 { " " span.badge { (visit.t("lease", "租约")) } }
            }
            td.preview { (preview.text) }
            td.number data-value=(preview.value_bytes) { (conventions::size(preview.value_bytes)) }
            td.number { (kv.mod_revision) }
        }
    } } } };
    let headings =
        visit.t(["Name", "Value", "#Size", "#Revision"], ["名称", "值", "#大小", "#修订号"]);
    html! {
        section.card.flush {
            @if !listing.entries.is_empty() {
                (table::page(visit, &headings, rows, listing.next.is_some() || visit.has("from")))
            } @else if is_search && listing.next.is_some() {
                (layout::empty(visit.t("No match so far. The search has not reached the last key.", "目前没有匹配项。搜索尚未到达最后一个键。")))
            } @else if is_search {
                (layout::empty(visit.t("Nothing matches. The search tells upper case from lower case.", "没有匹配项。搜索区分大小写。")))
            } @else {
                (layout::empty(visit.t("There are no keys here. Create one, or shorten the prefix.", "这里没有键。请新建一个，或缩短前缀。")))
            }
        }
        p.actions {
            @if let Some(next) = &listing.next {
                a.button href=(visit.link_here(&[("from", &escape(cut(next)))])) {
                    @if is_search { (visit.t("Continue the search", "继续搜索")) } @else { (visit.t("Next page", "下一页")) }
                }
            }
            @if is_search { span.muted { (visit.t("Keys searched: ", "已搜索的键：")) (count(listing.searched)) } }
        }
    }
}
