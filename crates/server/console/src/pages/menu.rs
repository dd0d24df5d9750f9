//! The pages that a visitor can use at this moment. The menu grants nothing: each page has the
//! rights checked by its own calls.

use maud::{Html, html};

use crate::Visit;

/// A page of the navigation.
pub(super) struct Section {
    page: &'static str,
    /// The other pages that belong to it.
    others: &'static [&'static str],
    /// The key that leads to it, after `g`.
    shortcut: &'static str,
    english: &'static str,
    chinese: &'static str,
}

#[rustfmt::skip]
const SECTIONS: [Section; 9] = [
    Section { page: "", others: &[], shortcut: "o", english: "Overview", chinese: "概览" },
    Section { page: "keys", others: &["key", "edit", "history"], shortcut: "k", english: "Keys", chinese: "键" },
    Section { page: "changes", others: &["restore"], shortcut: "c", english: "Changes", chinese: "变更记录" },
    Section { page: "watch", others: &[], shortcut: "w", english: "Watch", chinese: "监听" },
    Section { page: "leases", others: &["lease"], shortcut: "l", english: "Leases", chinese: "租约" },
    Section { page: "clients", others: &[], shortcut: "i", english: "Clients", chinese: "客户端" },
    Section { page: "users", others: &[], shortcut: "u", english: "Users and roles", chinese: "用户与角色" },
    Section { page: "keyspaces", others: &[], shortcut: "s", english: "Keyspaces", chinese: "键空间" },
    Section { page: "operations", others: &[], shortcut: "m", english: "Operations", chinese: "运维" },
];

pub(super) fn sections(visit: &Visit) -> Vec<&'static Section> {
    let Visit { api, caller, .. } = visit;
    if !visit.has_entered() || api.is_learner() {
        return Vec::new();
    }

    let is_user = api.has_user_rights(caller);
    let is_root = api.has_root_rights(caller);
    let has_quorum = !visit.is_own_copy();
    let is_usable = |section: &&Section| match section.page {
        "watch" => is_user && has_quorum,
        // The list is denied as soon as any lease has a key that the user may not read.
        "leases" => api.may_read_all(caller) && has_quorum,
        "clients" | "users" | "operations" => is_root,
        "keyspaces" => visit.may_list_keyspaces(),
        _ => is_user,
    };
    SECTIONS.iter().filter(is_usable).collect()
}

pub(super) fn links(visit: &Visit, sections: &[&Section]) -> Html {
    let page = visit.page.as_str();
    html! { nav #menu data-live aria-label=(visit.t("Pages", "页面")) { @for section in sections {
        @let is_current = section.page == page || section.others.contains(&page);
        // The list of keyspaces is a page of `default`.
        @let url = if section.page == "keyspaces" { visit.url("keyspaces", []) } else { visit.link(section.page, &[]) };
        a href=(url) data-shortcut=(section.shortcut) aria-current=[is_current.then_some("page")] {
            (visit.t(section.english, section.chinese))
        }
    } } }
}

pub(super) fn shortcuts(visit: &Visit, sections: &[&Section]) -> Html {
    html! {
        dl #shortcuts .card popover {
            dt { kbd { "/" } } dd { (visit.t("Search", "搜索")) }
            dt { kbd { "j" } " " kbd { "k" } } dd { (visit.t("Next and previous row", "下一行、上一行")) }
            @for section in sections {
                dt { kbd { "g" } " " kbd { (section.shortcut) } } dd { (visit.t(section.english, section.chinese)) }
            }
            dt { kbd { "?" } } dd { (visit.t("This list", "此列表")) }
        }
    }
}
