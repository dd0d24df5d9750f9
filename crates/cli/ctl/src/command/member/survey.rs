//! Asks a member of any release for what [`plans::members`] needs to know.

use ctl_core::cluster::{Cluster, Context};
use ctl_core::failure::Failure;
use ctl_core::join::join_all;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::metastore::v1::{RegionMember, UpgradeStatusRequest, region_member};
use plans::members::{Fault, Member, Role, Wanted};

use super::session::Session;
use crate::obstacle::LAG_MS_MAX;
use crate::regions::first_response;

/// The current members, with their roles and health.
pub(super) async fn current(session: &mut Session) -> Result<plans::members::Cluster, Failure> {
    let listed = session.members().await?;
    let cluster = session.member();
    let status = or_default(cluster.region_status(None).await)?;
    let alarms = match needs_alarms(&status.members) {
        true => cluster.call(pb::AlarmRequest::default()).await?.alarms,
        false => Vec::new(),
    };
    let member = |listed: &pb::Member| {
        let reported = status.members.iter().find(|it| it.id == listed.id);
        let is_corrupt = alarms
            .iter()
            .any(|it| it.member_id == listed.id && it.alarm() == pb::AlarmType::Corrupt);
        Member {
            id: listed.id,
            name: listed.name.clone(),
            peer_urls: listed.peer_ur_ls.iter().cloned().collect(),
            role: reported
                .map_or(if listed.is_learner { Role::Learner } else { Role::Voter }, role),
            fault: match reported {
                _ if is_corrupt => Some(Fault::Fenced),
                Some(reported) => fault(reported),
                None => Some(Fault::Unknown),
            },
        }
    };
    let mut members: Vec<Member> = listed.iter().map(member).collect();
    members.sort_by_key(|it| (it.name.clone(), it.peer_urls.clone()));
    Ok(plans::members::Cluster { members, leader: status.leader })
}

/// Adds what matters before a quorum depends on each voter: full disks, and the health that etcd and the first releases do not report.
pub(super) async fn probe_voters(
    session: &Session,
    mut cluster: plans::members::Cluster,
) -> Result<plans::members::Cluster, Failure> {
    let alarms = session.member().call(pb::AlarmRequest::default()).await?.alarms;
    let status = session.member().call(pb::StatusRequest {}).await?;
    for member in cluster.members.iter_mut().filter(|it| it.fault.is_none()) {
        member.fault = has_full_disk(member.id, &alarms, &status).then_some(Fault::FullDisk);
    }
    let unknown = cluster
        .members
        .iter_mut()
        .filter(|it| it.role == Role::Voter && it.fault == Some(Fault::Unknown));
    join_all(unknown.map(|member| async move {
        member.fault = (!session.serves(member.id).await).then_some(Fault::Down);
    }))
    .await;
    Ok(cluster)
}

/// The quota raises the same alarm, and that must not block the restarts that raise the quota.
fn has_full_disk(id: u64, alarms: &[pb::AlarmMember], status: &pb::StatusResponse) -> bool {
    let is_near_quota =
        status.db_size_quota > 0 && status.db_size_in_use >= status.db_size_quota / 4 * 3;
    !is_near_quota
        && alarms.iter().any(|it| it.member_id == id && it.alarm() == pb::AlarmType::Nospace)
}

/// What any member knows. It needs no quorum and may be old, so no change may rely on it.
pub(super) async fn last_known(
    context: &Context,
    wanted: &[Wanted],
) -> Result<plans::members::Cluster, Failure> {
    let (context, credentials) = context.without_login()?;
    let ask = async |cluster: &Cluster| cluster.region_status(credentials.clone()).await;
    let (_, status) = first_response(&context, ask).await?;
    let member = |it: &RegionMember| Member {
        id: it.id,
        name: it.name.clone(),
        peer_urls: match wanted.iter().find(|entry| entry.name == it.name) {
            // An older release reports only the names.
            Some(entry) if it.peer_urls.is_empty() => entry.peer_urls.clone(),
            _ => it.peer_urls.iter().cloned().collect(),
        },
        role: role(it),
        fault: fault(it),
    };
    Ok(plans::members::Cluster {
        members: status.members.iter().map(member).collect(),
        leader: status.leader,
    })
}

pub(super) async fn active_level(cluster: &Cluster) -> Result<u64, Failure> {
    Ok(or_default(cluster.call(UpgradeStatusRequest {}).await)?.active_level)
}

/// An empty response if the member is etcd, or of a release without the service.
pub(super) fn or_default<T: Default>(response: Result<T, Failure>) -> Result<T, Failure> {
    match response {
        Err(failure) if failure.is_unknown_call() => Ok(T::default()),
        response => response,
    }
}

/// Whether only its alarm shows a corrupt member, as with older releases and with etcd, which reports no members.
fn needs_alarms(reported: &[RegionMember]) -> bool {
    reported.is_empty() || reported.iter().any(|it| it.is_alive.is_none())
}

fn role(member: &RegionMember) -> Role {
    match member.role() {
        region_member::Role::Voter => Role::Voter,
        region_member::Role::Standby => Role::Standby,
        region_member::Role::Learner => Role::Learner,
    }
}

fn fault(member: &RegionMember) -> Option<Fault> {
    match &member.progress {
        None => Some(Fault::Down),
        Some(it) if !it.repair_wait.is_empty() => Some(Fault::Fenced),
        Some(it) if it.catch_up.is_some() => Some(Fault::Behind),
        Some(_) if member.is_alive == Some(false) => Some(Fault::Down),
        Some(it) => it.lag_ms.is_none_or(|ms| ms > LAG_MS_MAX).then_some(Fault::Behind),
    }
}

#[test]
fn a_member_that_responds_may_still_have_a_fault() {
    use metastore_proto::metastore::v1::MemberProgress;

    let current = || MemberProgress { lag_ms: Some(0), ..Default::default() };
    for (progress, is_alive, expected) in [
        (current(), Some(true), None),
        (current(), None, None),
        (current(), Some(false), Some(Fault::Down)),
        (MemberProgress { repair_wait: "waits".into(), ..current() }, None, Some(Fault::Fenced)),
        (MemberProgress { lag_ms: Some(LAG_MS_MAX + 1), ..current() }, None, Some(Fault::Behind)),
    ] {
        let member = RegionMember { progress: Some(progress), is_alive, ..Default::default() };
        assert_eq!(fault(&member), expected, "{member:?}");
    }
}

#[test]
fn alarms_are_read_unless_the_cluster_reports_who_is_alive() {
    let member = |is_alive| RegionMember { is_alive, ..Default::default() };
    assert!(needs_alarms(&[]) && needs_alarms(&[member(None)]));
    assert!(!needs_alarms(&[member(Some(true))]));
}

#[test]
fn an_alarm_means_a_full_disk_unless_the_quota_explains_it() {
    let alarms = [pb::AlarmMember { member_id: 1, alarm: pb::AlarmType::Nospace.into() }];
    for (id, db_size_in_use, db_size_quota, expected) in
        [(1, 10, 100, true), (2, 10, 100, false), (1, 99, 100, false), (1, 99, -1, true)]
    {
        let status = pb::StatusResponse { db_size_in_use, db_size_quota, ..Default::default() };
        assert_eq!(has_full_disk(id, &alarms, &status), expected, "{id}, {status:?}");
    }
}
