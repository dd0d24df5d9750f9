//! Asks a member of MetaStore or etcd for what [`plans::members`] needs to know.

use ctl_core::cluster::{Cluster, Context};
use ctl_core::failure::Failure;
use ctl_core::join::join_all;
use key_tools::reports;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::metastore::v1::{RegionMember, UpgradeStatusRequest};
use plans::members::{Fault, Member, Role};

use super::session::Session;
use crate::regions::{first_response, with_health};

/// The current members, with their roles and health.
pub(super) async fn current(session: &mut Session) -> Result<plans::members::Cluster, Failure> {
    let listed = session.members().await?;
    let cluster = session.member();
    let status = or_default(cluster.region_status(None).await)?;
    let status = with_health(session.context(), status).await?;
    let alarms = match needs_alarms(&status.members) {
        true => cluster.call(pb::AlarmRequest::default()).await?.alarms,
        false => Vec::new(),
    };
    let member = |listed: &pb::Member| {
        let reported = status.members.iter().find(|it| it.id == listed.id);
        let is_corrupt = alarms
            .iter()
            .any(|it| it.member_id == listed.id && it.alarm() == pb::AlarmType::Corrupt);
        let reported = reported.map_or_else(
            || Member {
                role: if listed.is_learner { Role::Learner } else { Role::Voter },
                fault: Some(Fault::Unknown),
                ..Member::default()
            },
            reports::member,
        );

        Member {
            id: listed.id,
            name: listed.name.clone(),
            peer_urls: listed.peer_ur_ls.iter().cloned().collect(),
            fault: if is_corrupt { Some(Fault::Fenced) } else { reported.fault },
            ..reported
        }
    };
    let mut members: Vec<Member> = listed.iter().map(member).collect();
    members.sort_by_key(|it| (it.name.clone(), it.peer_urls.clone()));
    Ok(plans::members::Cluster { members, leader: status.leader })
}

/// Adds what can be found out about the members of etcd and of 0.4.0, which do not report
/// their health: full disks, TLS files that do not load, and whether they serve.
pub(super) async fn probe_voters(
    session: &Session,
    mut cluster: plans::members::Cluster,
) -> Result<plans::members::Cluster, Failure> {
    let is_older = |it: &Member| it.reached.is_none() && it.fault != Some(Fault::Down);
    if !cluster.members.iter().any(is_older) {
        return Ok(cluster);
    }

    let alarms = session.member().call(pb::AlarmRequest::default()).await?.alarms;
    let status = session.member().call(pb::StatusRequest {}).await?;
    let setups = or_default(session.member().member_setups(None).await)?;
    for member in cluster.members.iter_mut().filter(|it| is_older(it)) {
        let full = is_full(member.id, &alarms, &status).then_some(Fault::CannotStore);
        member.fault = member.fault.or(full);

        let own = setups.iter().filter(|it| it.id == member.id);
        member.failed_tls_flags = own.flat_map(|it| it.failed_tls_flags.clone()).collect();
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
fn is_full(id: u64, alarms: &[pb::AlarmMember], status: &pb::StatusResponse) -> bool {
    let is_near_quota =
        status.db_size_quota > 0 && status.db_size_in_use >= status.db_size_quota / 4 * 3;
    !is_near_quota
        && alarms.iter().any(|it| it.member_id == id && it.alarm() == pb::AlarmType::Nospace)
}

/// What any member knows. It needs no quorum and may be old, so no change may rely on it.
pub(super) async fn last_known(context: &Context) -> Result<plans::members::Cluster, Failure> {
    let (context, credentials) = context.without_login()?;
    let ask = async |cluster: &Cluster| cluster.region_status(credentials.clone()).await;
    let (_, status) = first_response(&context, ask).await?;
    Ok(plans::members::Cluster {
        members: status.members.iter().map(reports::member).collect(),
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

/// Whether only its alarm shows a corrupt member, as without a leader, and with etcd, which
/// reports no members.
fn needs_alarms(reported: &[RegionMember]) -> bool {
    reported.is_empty() || reported.iter().any(|it| it.is_alive.is_none())
}

#[test]
fn alarms_are_read_unless_the_cluster_reports_who_is_alive() {
    let member = |is_alive| RegionMember { is_alive, ..Default::default() };
    assert!(needs_alarms(&[]) && needs_alarms(&[member(None)]));
    assert!(!needs_alarms(&[member(Some(true))]));
}

#[test]
fn an_alarm_means_a_full_member_unless_the_quota_explains_it() {
    let alarms = [pb::AlarmMember { member_id: 1, alarm: pb::AlarmType::Nospace.into() }];
    for (id, db_size_in_use, db_size_quota, expected) in
        [(1, 10, 100, true), (2, 10, 100, false), (1, 99, 100, false), (1, 99, -1, true)]
    {
        let status = pb::StatusResponse { db_size_in_use, db_size_quota, ..Default::default() };
        assert_eq!(is_full(id, &alarms, &status), expected, "{id}, {status:?}");
    }
}
