//! The changes that need a confirmation: what each would do, why it is refused, and its call.

use api::EtcdError;
use key_tools::store::{Selection, Store as _};
use maud::{Html, html};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::metastore::v1::region_member::Role;

use super::command::Command;
use super::layout::count;
use super::members::{self, Members, is_voter};
use super::{deletion, leases, listing};
use crate::{Problem, Result, Visit};

/// The parameters of the visit say what it applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Delete,
    DeletePrefix,
    Revoke,
    Compact,
    Add,
    Member(MemberAction),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemberAction {
    Promote,
    Remove,
    MoveLeader,
}

pub(crate) struct Plan {
    pub(crate) subject: String,
    pub(crate) effect: String,
    pub(crate) command: Command,
}

impl Plan {
    fn new(subject: impl Into<String>, effect: impl Into<String>, command: Command) -> Plan {
        Plan { subject: subject.into(), effect: effect.into(), command }
    }
}

impl Action {
    pub(crate) fn of(visit: &Visit) -> Result<Action> {
        visit.check_writable()?;
        Ok(match visit.text("action") {
            "delete" => Action::Delete,
            "delete-prefix" if !visit.text("key").is_empty() => Action::DeletePrefix,
            "revoke" => Action::Revoke,
            "compact" => Action::Compact,
            "add" => Action::Add,
            "promote" => Action::Member(MemberAction::Promote),
            "remove" => Action::Member(MemberAction::Remove),
            "move-leader" => Action::Member(MemberAction::MoveLeader),
            _ => {
                return Err(Problem::not_found(
                    visit.t("There is no such action.", "没有这个操作。"),
                ));
            }
        })
    }

    pub(crate) fn title(self, visit: &Visit) -> &'static str {
        match self {
            Action::Delete => visit.t("Delete", "删除"),
            Action::DeletePrefix => visit.t("Delete all", "全部删除"),
            Action::Revoke => visit.t("Revoke", "撤销"),
            Action::Compact => visit.t("Compact", "压缩"),
            Action::Add => visit.t("Add", "添加"),
            Action::Member(MemberAction::Promote) => visit.t("Promote", "提升"),
            Action::Member(MemberAction::Remove) => visit.t("Remove", "移除"),
            Action::Member(MemberAction::MoveLeader) => visit.t("Make leader", "设为领导者"),
        }
    }

    /// Whether the parameter `revision` is the one at which the visitor has seen its keys.
    pub(crate) fn deletes_keys(self) -> bool {
        matches!(self, Action::Delete | Action::DeletePrefix | Action::Revoke)
    }

    pub(crate) fn is_destructive(self) -> bool {
        !matches!(
            self,
            Action::Add | Action::Member(MemberAction::Promote | MemberAction::MoveLeader)
        )
    }

    /// The page that it belongs to.
    pub(crate) fn section(self) -> &'static str {
        match self {
            Action::Delete | Action::DeletePrefix => "keys",
            Action::Revoke => "leases",
            Action::Compact | Action::Add | Action::Member(_) => "operations",
        }
    }

    pub(crate) async fn plan(self, visit: &Visit) -> Result<Plan> {
        let (key, name) = (visit.bytes("key"), visit.text("key"));
        let until_compaction = visit.t(
            "The history keeps what is deleted until the next compaction.",
            "下次压缩之前，历史中仍保留被删除的内容。",
        );
        Ok(match self {
            Action::Delete => Plan::new(name, until_compaction, Command::new("del").operand(&key)),
            Action::DeletePrefix => {
                let keys = count(seen_count(visit).await?);
                let effect = visit.t(
                    format!("Keys with this prefix: {keys}. {until_compaction}"),
                    format!("此前缀下有 {keys} 个键。{until_compaction}"),
                );
                Plan::new(name, effect, Command::new("del --prefix").operand(&key))
            }
            Action::Revoke => {
                let (keys, id) = (count(leases::find(visit).await?.keys.len()), visit.text("id"));
                let effect = visit.t(
                    format!("Keys that are deleted with it: {keys}. Its owner loses its locks. This cannot be undone."),
                    format!("将同时删除 {keys} 个键，其持有者会失去所持的锁。此操作无法撤销。"),
                );
                Plan::new(id, effect, Command::new("lease revoke").operand(id))
            }
            Action::Compact => {
                if revision(visit)? > visit.api.header().revision {
                    return Err(EtcdError::FutureRevision.into());
                }
                let revision = revision(visit)?.to_string();
                let effect = visit.t(
                    "The history before this revision is deleted, and watchers that need it must list again. This cannot be undone.",
                    "此修订号之前的历史将被删除，依赖它的监听器必须重新读取。此操作无法撤销。",
                );
                Plan::new(&revision, effect, Command::new("compaction").operand(&revision))
            }
            Action::Add => {
                let role =
                    if is_standby(visit) { "member add --standby" } else { "member add --learner" };
                let command = Command::new(role)
                    .flag("peer-urls", visit.text("url"))
                    .operand(visit.text("name"));
                let effect = visit.t(
                    "The next page shows the flags to start it with.",
                    "下一页会显示启动它所需的参数。",
                );
                Plan::new(visit.text("name"), effect, command)
            }
            Action::Member(action) => action.plan(visit, &Members::ask(visit).await?)?,
        })
    }

    /// Returns what the visitor needs to know afterwards.
    pub(crate) async fn run(self, visit: &Visit) -> Result<Html> {
        let (api, caller, key) = (&visit.api, &visit.caller, visit.bytes("key"));
        match self {
            Action::Delete => {
                return deletion::run(visit, &Selection::Key(key), revision(visit)?).await;
            }
            Action::DeletePrefix => {
                return deletion::run(visit, &Selection::Prefix(key), revision(visit)?).await;
            }
            Action::Add => return add(visit).await,
            Action::Revoke => {
                check_keys_of_lease(visit).await?;
                api.lease_revoke(caller, pb::LeaseRevokeRequest { id: visit.id()?.cast_signed() })
                    .await?;
            }
            Action::Compact => {
                api.compact(
                    caller,
                    pb::CompactionRequest { revision: revision(visit)?, physical: false },
                )
                .await?;
            }
            Action::Member(MemberAction::Promote) => {
                visit
                    .cluster
                    .member_promote(api, caller, pb::MemberPromoteRequest { id: visit.id()? })
                    .await?;
            }
            Action::Member(MemberAction::Remove) => {
                visit
                    .cluster
                    .member_remove(api, caller, pb::MemberRemoveRequest { id: visit.id()? })
                    .await?;
            }
            Action::Member(MemberAction::MoveLeader) => {
                visit
                    .cluster
                    .move_leader_from_any_member(
                        api,
                        caller,
                        pb::MoveLeaderRequest { target_id: visit.id()? },
                    )
                    .await?;
            }
        }
        Ok(html! {})
    }

    /// The result of [`Action::run`], if `problem` only means that the change has been made.
    pub(crate) async fn earlier_result(self, visit: &Visit, problem: &Problem) -> Option<Html> {
        let is_made = match self {
            // A deletion finds its earlier result itself, unless the history is compacted.
            Action::Delete => false,
            Action::DeletePrefix => {
                listing::count(visit, &visit.bytes("key"), false).await.ok()? == 0
            }
            Action::Revoke => !visit.has_lease(visit.id().ok()?.cast_signed()).await.ok()?,
            Action::Compact => matches!(problem, Problem::Api(EtcdError::Compacted)),
            Action::Add => return added_earlier(visit, &Members::ask(visit).await.ok()?),
            Action::Member(action) => {
                let id = visit.id().ok()?;
                let members = Members::ask(visit).await.ok()?;
                let member = members.0.members.iter().find(|member| member.id == id);

                match action {
                    MemberAction::Promote => member.is_some_and(is_voter),
                    MemberAction::Remove => member.is_none(),
                    MemberAction::MoveLeader => members.0.leader == id,
                }
            }
        };

        is_made.then(|| html! {})
    }
}

impl MemberAction {
    fn plan(self, visit: &Visit, members: &Members) -> Result<Plan> {
        let member = members.chosen(visit)?;
        let (name, id) = (members::name(member), format!("{:x}", member.id));
        let spare = members.spare(|other| match self {
            MemberAction::Promote => is_voter(other) || other.id == member.id,
            MemberAction::Remove => is_voter(other) && other.id != member.id,
            MemberAction::MoveLeader => is_voter(other),
        });
        let Some(spare) = spare else {
            return Err(Problem::refused(visit.t(
                "Refused: the cluster would have no quorum. Start or remove the members that do not respond, or add one, first.",
                "已拒绝：集群将失去法定人数。请先启动或移除无响应的成员，或添加新成员。",
            )));
        };
        if self != MemberAction::Remove && member.progress.is_none() {
            return Err(Problem::refused(visit.t(
                "Refused: this member does not respond. Start it first.",
                "已拒绝：此成员无响应。请先启动它。",
            )));
        }
        let after = visit.t(
            format!("Voters that may fail afterwards: {spare}."),
            format!("之后可承受 {spare} 个投票者故障。"),
        );
        Ok(match self {
            MemberAction::Promote => {
                Plan::new(name, after, Command::new("member promote").operand(id))
            }
            MemberAction::Remove => {
                let effect = visit.t(
                    "The member stops, and cannot return with its data. This cannot be undone. ",
                    "该成员将停止，且无法带着原有数据重新加入。此操作无法撤销。",
                );
                Plan::new(
                    name,
                    format!("{effect}{after}"),
                    Command::new("member remove").operand(id),
                )
            }
            MemberAction::MoveLeader => {
                let leader =
                    members.0.members.iter().find(|it| {
                        it.id == members.0.leader && it.id != visit.api.header().member_id
                    });
                // The command works only at the leader.
                let endpoint = leader.and_then(|leader| leader.client_urls.first()).cloned();
                Plan::new(
                    name,
                    visit.t("Writes pause for a moment.", "写入会短暂暂停。"),
                    Command::new("move-leader").operand(id).sent_to(endpoint),
                )
            }
        })
    }
}

fn revision(visit: &Visit) -> Result<i64> {
    let revision = visit.number("revision")?.filter(|revision| *revision > 0);
    revision.ok_or_else(|| {
        Problem::invalid(visit.t("Enter a revision above 0.", "请输入大于 0 的修订号。"))
    })
}

fn is_standby(visit: &Visit) -> bool {
    visit.text("role") == "standby"
}

/// The keys with the prefix at the revision of the question, or now if that is compacted.
async fn seen_count(visit: &Visit) -> Result<i64> {
    let prefix = visit.bytes("key");
    let revision = revision(visit)?;

    let seen = pb::RangeRequest { revision, count_only: true, ..listing::with_prefix(&prefix) };
    match visit.range(seen).await {
        Err(Problem::Api(EtcdError::Compacted)) => listing::count(visit, &prefix, false).await,
        response => Ok(response?.count),
    }
}

/// Fails if the lease has a key that was written after the question, which may have attached it.
async fn check_keys_of_lease(visit: &Visit) -> Result<()> {
    let seen = revision(visit)?;

    for key in leases::find(visit).await?.keys {
        let read =
            pb::RangeRequest { key, keys_only: true, serializable: true, ..Default::default() };
        if visit.range(read).await?.kvs.iter().any(|kv| kv.mod_revision > seen) {
            return Err(outdated(visit));
        }
    }

    Ok(())
}

pub(super) fn outdated(visit: &Visit) -> Problem {
    Problem::refused(visit.t(
        "This would not do what the question said, because something has changed since. Nothing was done. Look at it again.",
        "确认之后情况已有变化，此操作的效果将与所述不同。未执行任何操作。请重新查看。",
    ))
}

async fn add(visit: &Visit) -> Result<Html> {
    let url = visit.text("url");
    let request = pb::MemberAddRequest { peer_ur_ls: vec![url.to_owned()], is_learner: true };
    let added = match is_standby(visit) {
        true => visit.cluster.standby_add(&visit.api, &visit.caller, request).await?.outcome,
        false => visit.cluster.member_add(&visit.api, &visit.caller, request).await?.outcome,
    };

    let others = added.members.iter().filter(|member| member.id != added.member.id);
    Ok(start_flags(visit, others.flat_map(|it| peers(&it.name, &it.peer_urls)).collect()))
}

/// The result of [`add`], if the member is there as the form asks.
fn added_earlier(visit: &Visit, members: &Members) -> Option<Html> {
    let role = if is_standby(visit) { Role::Standby } else { Role::Learner };
    let all = || members.0.members.iter();
    let added = all().find(|member| {
        let has_name = member.name.is_empty() || member.name == visit.text("name");
        has_name && member.role() == role && member.peer_urls == [visit.text("url")]
    })?;

    let others = all().filter(|member| member.id != added.id);
    Some(start_flags(visit, others.flat_map(|it| peers(&it.name, &it.peer_urls)).collect()))
}

/// The entries of a member in `--initial-cluster`.
fn peers(name: &str, urls: &[String]) -> impl Iterator<Item = String> {
    urls.iter().map(move |url| format!("{name}={url}"))
}

/// `peers` has the entries of the other members.
fn start_flags(visit: &Visit, mut peers: Vec<String>) -> Html {
    let name = visit.text("name");
    let url = visit.text("url");
    peers.push(format!("{name}={url}"));
    peers.sort();

    let command = Command::new("metastore")
        .flag("name", name)
        .flag("initial-cluster", &peers.join(","))
        .flag("initial-advertise-peer-urls", url)
        .flag("initial-cluster-state", "existing");
    html! {
        p { (visit.t("Start it with these flags, and with its own addresses and data directory:", "请使用以下参数，以及它自己的地址和数据目录启动它：")) }
        (command.show_alone(visit))
    }
}
