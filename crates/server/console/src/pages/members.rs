//! The members as they respond at this moment: their table, and their quorum.

use conventions::size;
use key_tools::reports;
use maud::{Html, html};
use metastore_proto::metastore::v1::catch_up::Phase;
use metastore_proto::metastore::v1::region_member::Role;
use metastore_proto::metastore::v1::{
    CatchUp, MemberProgress, MemberSetup, RegionMember, RegionStatusRequest, RegionStatusResponse,
};
use plans::{stops, survival};

use super::layout::count;
use super::table;
use crate::{Problem, Result, Visit};

pub(crate) struct Members(pub(crate) RegionStatusResponse, pub(crate) Vec<MemberSetup>);

impl Members {
    pub(crate) async fn ask(visit: &Visit) -> Result<Members> {
        let mut found = visit
            .cluster
            .region_status(&visit.api, &visit.caller, RegionStatusRequest::default())
            .await?
            .outcome;
        found.status.members.sort_by(|a, b| (&a.region, &a.name).cmp(&(&b.region, &b.name)));
        Ok(Members(found.status, found.setups))
    }

    /// The member in the parameter `id`.
    pub(crate) fn chosen(&self, visit: &Visit) -> Result<&RegionMember> {
        let id = visit.id()?;
        let member = self.0.members.iter().find(|member| member.id == id);
        member.ok_or_else(|| {
            Problem::not_found(visit.t("There is no such member.", "没有这个成员。"))
        })
    }

    /// How many more of these voters may fail; `None` if they cannot commit a write.
    pub(crate) fn spare(&self, is_voter: impl Fn(&RegionMember) -> bool) -> Option<usize> {
        let voters: Vec<u64> =
            self.0.members.iter().filter(|it| is_voter(it)).map(|it| it.id).collect();
        let cluster = reports::cluster(&self.0).with_voters(|it| voters.contains(&it.id));
        stops::without(&cluster, &[]).spare_count()
    }

    /// The regions without which writes would end. `None` if a voter has no region.
    pub(crate) fn vital_regions(&self) -> Option<Vec<String>> {
        let cluster = reports::cluster(&self.0);
        Some(survival::regions(&cluster)?.vital.into_iter().map(str::to_owned).collect())
    }

    pub(crate) fn has_unchecked_voter(&self) -> bool {
        !stops::without(&reports::cluster(&self.0), &[]).unchecked.is_empty()
    }

    /// Whether a majority of the voters responds, so that the leader and the lags are known.
    fn has_quorum(&self) -> bool {
        let voters = || self.0.members.iter().filter(|member| is_voter(member));
        2 * voters().filter(|member| is_alive(member)).count() > voters().count()
    }

    /// The texts that operators have chosen, and that sentences about the members contain.
    pub(crate) fn names(&self) -> Vec<&str> {
        let names = self
            .0
            .members
            .iter()
            .flat_map(|it| [&it.name, &it.region].into_iter().chain(&it.peer_urls));
        names.chain([&self.0.preferred_region]).map(String::as_str).collect()
    }

    /// `actions` fills a last column, if it has a heading.
    pub(crate) fn table(
        &self,
        visit: &Visit,
        heading: Option<&str>,
        actions: impl Fn(&RegionMember) -> Html,
    ) -> Html {
        let has_regions = self.0.members.iter().any(|member| !member.region.is_empty());
        let own = visit.api.header().member_id;
        let has_quorum = self.has_quorum() && !visit.is_own_copy();
        let rows = html! { @for member in &self.0.members { tr {
            @if has_regions { td { (member.region) } }
            td {
                strong { (name(member)) }
                @if member.id == own { " " small { (visit.t("this one", "当前")) } }
            }
            td { @match member.role() {
                _ if has_quorum && member.id == self.0.leader => span.badge.accent { (visit.t("leader", "领导者")) },
                Role::Voter => span.badge { (visit.t("voter", "投票者")) },
                Role::Standby => span.badge { (visit.t("standby", "备用")) },
                Role::Learner => span.badge { (visit.t("learner", "学习者")) },
            } }
            @let state = State::of(member, has_quorum);
            td data-value=(state.lag()) { (state.show(visit)) }
            td.key.muted.address { (member.client_urls.join("\n")) }
            @if heading.is_some() { td { div.actions { (actions(member)) } } }
        } } };
        let headings = visit.t(
            ["Region", "Member", "Role", "Lag", "Address"],
            ["区域", "成员", "角色", "同步状态", "地址"],
        );
        let headings: Vec<&str> =
            headings.into_iter().skip(usize::from(!has_regions)).chain(heading).collect();
        table::whole(&headings, rows)
    }
}

#[derive(Debug, PartialEq)]
enum State<'a> {
    Silent,
    CatchingUp(&'a CatchUp),
    AwaitingRepair,
    /// Its lag is unknown, because the silent members may have newer data.
    WithoutQuorum {
        revision: i64,
    },
    /// It responds to this member, but not to the leader.
    Disconnected,
    Following(&'a MemberProgress),
}

impl<'a> State<'a> {
    fn of(member: &'a RegionMember, has_quorum: bool) -> State<'a> {
        let Some(progress) = &member.progress else { return State::Silent };
        let awaits_repair = !progress.repair_wait.is_empty();
        match &progress.catch_up {
            Some(it) if !awaits_repair || it.phase() != Phase::Log => State::CatchingUp(it),
            _ if awaits_repair => State::AwaitingRepair,
            _ if !has_quorum => State::WithoutQuorum { revision: progress.revision },
            _ if !is_alive(member) => State::Disconnected,
            _ => State::Following(progress),
        }
    }

    /// What the column sorts by. An unknown lag counts as the largest.
    fn lag(&self) -> String {
        match self {
            State::Following(progress) => progress.lag_revisions.to_string(),
            State::CatchingUp(catch_up) => catch_up.entries_behind.to_string(),
            _ => u64::MAX.to_string(),
        }
    }

    fn show(self, visit: &Visit) -> Html {
        match self {
            State::Silent => html! { span.dot.bad { (visit.t("does not respond", "无响应")) } },
            State::CatchingUp(it) => catch_up(visit, it),
            State::AwaitingRepair => {
                html! { span.dot.bad { (visit.t("waits for a repair", "等待修复")) } }
            }
            State::WithoutQuorum { revision } => html! {
                span.dot.warn { (visit.t("no quorum, at revision ", "没有法定人数，修订号 ")) (count(revision)) }
            },
            State::Disconnected => {
                html! { span.dot.warn { (visit.t("no contact with the leader", "与领导者失去联系")) } }
            }
            State::Following(progress) => html! { span.dot.good { @if progress.lag_revisions == 0 {
                (visit.t("up to date", "已同步"))
            } @else {
                (count(progress.lag_revisions)) (visit.t(" behind", " 个修订落后"))
                @if let Some(ms) = progress.lag_ms { ", " (count(ms)) " ms" }
            } } },
        }
    }
}

fn catch_up(visit: &Visit, catch_up: &CatchUp) -> Html {
    let phase = match catch_up.phase() {
        Phase::Receiving => visit.t("receives a snapshot", "正在接收快照"),
        Phase::Installing => visit.t("installs a snapshot", "正在安装快照"),
        Phase::Log => visit.t("applies the log", "正在应用日志"),
    };
    html! {
        span.dot.warn { (phase) }
        br;
        small {
            @if catch_up.phase() != Phase::Log {
                (size(catch_up.done_bytes))
                @if catch_up.total_bytes > 0 { " / " (size(catch_up.total_bytes)) }
                ", "
            }
            (count(catch_up.entries_behind)) (visit.t(" entries behind", " 条日志落后"))
        }
    }
}

pub(crate) fn is_voter(member: &RegionMember) -> bool {
    member.role() == Role::Voter
}

/// Whether it responds, and can vote.
pub(crate) fn is_alive(member: &RegionMember) -> bool {
    let progress = member.progress.as_ref();
    progress.is_some_and(|it| member.is_alive.unwrap_or(it.repair_wait.is_empty()))
}

/// A member has no name before its first startup.
pub(crate) fn name(member: &RegionMember) -> String {
    if member.name.is_empty() { format!("{:x}", member.id) } else { member.name.clone() }
}

#[test]
fn a_member_has_a_lag_only_with_a_quorum_and_contact_with_the_leader() {
    let progress = MemberProgress { revision: 7, ..Default::default() };
    let member = |is_alive| RegionMember {
        progress: Some(progress.clone()),
        is_alive,
        ..Default::default()
    };
    assert_eq!(State::of(&member(Some(true)), true), State::Following(&progress));
    assert_eq!(State::of(&member(Some(false)), true), State::Disconnected);
    for is_alive in [None, Some(true)] {
        assert_eq!(State::of(&member(is_alive), false), State::WithoutQuorum { revision: 7 });
    }
    assert_eq!(State::of(&RegionMember::default(), false), State::Silent);
}
