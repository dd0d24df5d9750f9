//! Users, roles, and who can read or write a key.

use axum::response::Response;
use conventions::prefix_end;
use key_tools::store::Selection;
use key_tools::who_can::{Roles, allowing};
use maud::{Html, html};
use metastore_proto::authpb::Permission;
use metastore_proto::authpb::permission::Type;
use metastore_proto::etcdserverpb as pb;

use super::command::Command;
use super::{layout, table};
use crate::formats::escaped::escape;
use crate::{Result, Visit};

/// The roles of each user.
type Users = Vec<(String, Vec<String>)>;

async fn roles_of(visit: &Visit, user: &str) -> Result<Vec<String>> {
    let request = pb::AuthUserGetRequest { name: user.to_owned() };
    Ok(visit.api.user_get(&visit.caller, request).await?.outcome.roles)
}

async fn permissions_of(visit: &Visit, role: &str) -> Result<Vec<Permission>> {
    let request = pb::AuthRoleGetRequest { role: role.to_owned() };
    let permissions =
        visit.api.role_get(&visit.caller, request).await?.outcome.permissions.into_iter();
    Ok(permissions
        .map(|it| Permission { perm_type: it.kind, key: it.key, range_end: it.range_end })
        .collect())
}

pub(crate) async fn page(visit: &Visit) -> Result<Response> {
    let (mut users, mut roles) = (Users::new(), Roles::new());
    for name in visit.api.user_list(&visit.caller).await?.outcome {
        let own = roles_of(visit, &name).await?;
        users.push((name, own));
    }
    for name in visit.api.role_list(&visit.caller).await?.outcome {
        let permissions = permissions_of(visit, &name).await?;
        roles.insert(name, permissions);
    }
    let user_rows = html! { @for (name, own) in &users { tr {
        td { (name) } td { @for role in own { span.badge.name { (role) } " " } }
    } } };
    let role_rows = html! { @for (name, permissions) in &roles { tr {
        td { (name) } td { (permission_list(visit, permissions, "keys")) }
    } } };
    let title = visit.t("Users and roles", "用户与角色");
    let content = html! {
        h1 { (title) }
        @if !visit.api.is_auth_enabled() {
            p.notice { (layout::with_code(visit.t(
                "Authentication is off: every client may read and write all keys. `metastorectl auth enable` turns it on.",
                "认证未启用：任何客户端都可以读写所有键。可用 `metastorectl auth enable` 启用。",
            ))) }
        }
        (who_can(visit, &users, &roles))
        div.columns-2 {
            section.card { h2 { (visit.t("Users", "用户")) }
                @if users.is_empty() {
                    (layout::empty(visit.t("None yet. `metastorectl user add root` creates the first.", "暂无。可用 `metastorectl user add root` 创建。")))
                } @else { (table::whole(&visit.t(["User", "Roles"], ["用户", "角色"]), user_rows)) }
            }
            section.card { h2 { (visit.t("Roles", "角色")) }
                @if roles.is_empty() {
                    (layout::empty(visit.t("None yet. `metastorectl role add NAME` creates one.", "暂无。可用 `metastorectl role add NAME` 创建。")))
                } @else { (table::whole(&visit.t(["Role", "Permissions"], ["角色", "权限"]), role_rows)) }
            }
        }
    };
    Ok(layout::page(visit, title, content))
}

fn who_can(visit: &Visit, users: &Users, roles: &Roles) -> Html {
    let key = visit.bytes("key");
    let keys = Selection::Key(key.clone());
    let through = |own, access| allowing(roles, own, access, &keys);
    let able = users
        .iter()
        .map(|(name, own)| (name, [Type::Read, Type::Write].map(|it| through(own, it))));
    let able: Vec<_> = able.filter(|(_, roles)| roles.iter().any(|it| !it.is_empty())).collect();
    let rows = html! { @for (name, accesses) in &able { tr {
        td { (name) }
        @for roles in accesses { td { @if roles.is_empty() { "—" } @else { (roles.join(", ")) } } }
    } } };
    let fields = html! {
        label.wide { (visit.t("Key", "键")) input.key type="search" name="key" value=(visit.text("key")) required; }
        button { (visit.t("Check", "检查")) }
    };
    let headings =
        visit.t(["User", "Reads through", "Writes through"], ["用户", "读权限来自", "写权限来自"]);
    html! { section #who-can .card {
        h2 { (visit.t("Who can read this key?", "谁可以读取这个键？")) }
        (layout::filter_form(visit, "users", fields))
        @if !key.is_empty() {
            @if !visit.api.is_auth_enabled() {
                (layout::empty(visit.t("Everybody who may use this keyspace, while authentication is off.", "认证未启用时，所有能使用此键空间的人都可以。")))
            }
            @if !able.is_empty() { (table::whole(&headings, rows)) }
            (Command::new("who-can read").operand(&key).show(visit))
        }
    } }
}

/// A prefix links to `prefix_page`.
fn permission_list(visit: &Visit, permissions: &[Permission], prefix_page: &str) -> Html {
    html! { ul.plain { @for Permission { perm_type, key, range_end } in permissions { li {
        span.badge { (match Type::try_from(*perm_type) {
            Ok(Type::Read) => visit.t("read", "读"),
            Ok(Type::Write) => visit.t("write", "写"),
            _ => visit.t("read, write", "读、写"),
        }) }
        " "
        @let name = escape(key);
        @if range_end.is_empty() {
            a.key href=(visit.link("key", &[("key", &name)])) { (name) }
        } @else if **range_end == [0] && key.iter().all(|byte| *byte == 0) {
            a href=(visit.link("keys", &[])) { (visit.t("all keys", "所有键")) }
        } @else if *range_end == prefix_end(key) {
            a.key href=(visit.link(prefix_page, &[("prefix", &name)])) { (name) "…" }
        } @else {
            span.key { "[" (name) ", " @if **range_end == [0] { "∞" } @else { (escape(range_end)) } ")" }
        }
    } } } }
}

/// Links to the keys that the visitor may use.
pub(crate) async fn own_permissions(visit: &Visit, prefix_page: &str) -> Html {
    let permissions = permissions_of_visitor(visit).await;
    html! { section.card {
        h2 { (visit.t("Your permissions", "您的权限")) }
        p.muted { (visit.t(
            "Your roles do not cover all keys. Choose a prefix that you may read, or ask an administrator.",
            "您的角色未涵盖所有键。请选择您有权读取的前缀，或联系管理员。",
        )) }
        (permission_list(visit, &permissions, prefix_page))
    } }
}

/// Empty if they cannot be read.
pub(super) async fn permissions_of_visitor(visit: &Visit) -> Vec<Permission> {
    let mut permissions = Vec::new();
    for role in roles_of(visit, visit.user.as_deref().unwrap_or_default()).await.unwrap_or_default()
    {
        permissions.extend(permissions_of(visit, &role).await.unwrap_or_default());
    }
    permissions
}
