//! Changes of the members, compaction and snapshots. Each change leads to [`confirm`](super::confirm) first.

use axum::response::Response;
use maud::{Html, html};
use metastore_proto::metastore::v1::RegionMember;

use super::command::Command;
use super::layout;
use super::members::{Members, is_voter};
use crate::{Result, Visit};

pub(crate) async fn page(visit: &Visit) -> Result<Response> {
    let members = match visit.api.keyspace().is_default() {
        true => Some(Members::ask(visit).await?),
        false => None,
    };
    let compact = html! {
        input type="hidden" name="action" value="compact";
        label { (visit.t("Revision", "修订号")) input type="number" min="1" name="revision" value=(visit.api.header().revision) required; }
        button { (visit.t("Compact…", "压缩…")) }
    };
    let title = visit.t("Operations", "运维");
    let content = html! {
        h1 { (title) }
        @if let Some(members) = &members { (member_sections(visit, members)) }
        div.columns-2 {
            @if visit.is_writable() { section.card {
                h2 { (visit.t("Compaction", "压缩")) }
                p.muted { (visit.t("Deletes the history before a revision. The current values stay.", "删除某个修订号之前的历史。当前的值会保留。")) }
                (layout::filter_form(visit, "confirm", compact))
            } }
            section.card {
                h2 { (visit.t("Snapshot", "快照")) }
                p.muted { (visit.t("All data in one file, for metastore snapshot restore.", "将所有数据保存为一个文件，供 metastore snapshot restore 使用。")) }
                form method="post" action=(visit.link("snapshot", &[])) data-download {
                    (layout::proof(visit))
                    button { (visit.t("Download a snapshot", "下载快照")) }
                }
                (Command::new("snapshot save snapshot.db").show(visit))
            }
        }
    };
    Ok(layout::page(visit, title, content))
}

fn member_sections(visit: &Visit, members: &Members) -> Html {
    let actions = |member: &RegionMember| {
        let id = format!("{:x}", member.id);
        let link = |action| visit.link("confirm", &[("action", action), ("id", &id)]);
        html! {
            @if !is_voter(member) {
                a.button href=(link("promote")) { (visit.t("Promote…", "提升…")) }
            } @else if member.id != members.0.leader {
                a.button href=(link("move-leader")) { (visit.t("Make leader…", "设为领导者…")) }
            }
            a.button.danger href=(link("remove")) { (visit.t("Remove…", "移除…")) }
        }
    };
    let add = html! {
        input type="hidden" name="action" value="add";
        label { (visit.t("Name", "名称")) input name="name" required; }
        label.wide { (visit.t("Peer URL", "对等 URL")) input type="url" name="url" placeholder="http://10.0.0.4:2380" required; }
        label { (visit.t("Role", "角色")) select name="role" {
            option value="learner" { (visit.t("learner", "学习者")) }
            option value="standby" { (visit.t("standby", "备用")) }
        } }
        button { (visit.t("Add…", "添加…")) }
    };
    html! {
        section.card {
            h2 { (visit.t("Members", "成员")) }
            (members.table(visit, visit.is_writable().then(|| visit.t("!Actions", "!操作")), actions))
        }
        @if visit.is_writable() { section.card {
            h2 { (visit.t("Add a member", "添加成员")) }
            p.muted { (visit.t(
                "It joins without a vote, so the quorum is safe. Promote it when it has caught up.",
                "新成员加入时没有投票权，因此不影响法定人数。待其同步完成后再提升。",
            )) }
            (layout::filter_form(visit, "confirm", add))
        } }
    }
}
