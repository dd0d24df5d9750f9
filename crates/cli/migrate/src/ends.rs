//! Refuses two clusters between which a migration would do harm, before anything is changed.

use ctl_core::calls::Call as _;
use ctl_core::failure::Failure;
use metastore_client::{Client, Error, Reason, Rpc};
use metastore_proto::calls::Method;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::AlarmType;
use metastore_proto::metastore::v1::{KeyspaceListRequest, UpgradeStatusRequest};

use super::alarm::{FOLLOWING, has_alarm};
use super::newest_revision;

/// Returns the revision of the target.
pub(super) async fn check_ends(source: &Client, target: &Client) -> Result<i64, Failure> {
    let refuse = |message: &str, advice| Err(Failure::error(message).advise(advice));
    // Each change would be written a second time, perhaps after a newer one.
    if Identity::of(source).await? == Identity::of(target).await? {
        return refuse("--from and --to are the same cluster", "Check both addresses.");
    }
    if has_alarm(source, FOLLOWING).await? {
        return refuse("the source follows another cluster", "Are --from and --to exchanged?");
    }
    if has_other_keyspaces(target).await? {
        return refuse(
            "the target is the keyspace `default` of a cluster with other keyspaces",
            "Select another keyspace with --to-keyspace.",
        );
    }
    // A snapshot contains the alarms. After a cut-over, neither cluster would take writes.
    for alarm in [AlarmType::Corrupt, AlarmType::Nospace] {
        if has_alarm(target, alarm.into()).await? {
            let name = alarm.as_str_name();
            return refuse(
                &format!("the new cluster has the alarm {name}, and takes no writes"),
                "Remove its cause, and restore the new cluster from a snapshot without the alarm.",
            );
        }
    }
    // The target is asked first, because the revision of the source keeps growing.
    let (copied, newest) = (newest_revision(target).await?, newest_revision(source).await?);
    if copied > newest {
        return refuse(
            &format!("the new cluster has revision {copied}, and the source only {newest}"),
            "Clients write to the new cluster already, or it is the copy of another one.",
        );
    }
    Ok(copied)
}

/// Refuses the keyspace `default` of a cluster with other keyspaces. Its alarms are those of the whole cluster.
pub(super) async fn check_no_other_keyspaces(source: &Client) -> Result<(), Failure> {
    if !has_other_keyspaces(source).await? {
        return Ok(());
    }
    Err(Failure::error(
        "the source is the keyspace `default` of a cluster with other keyspaces: a cut-over would stop them all",
    )
    .advise("Select another keyspace with --keyspace, or move and delete the others first."))
}

/// Whether the client is in the keyspace `default`, and that is not the only one.
async fn has_other_keyspaces(client: &Client) -> Result<bool, Error> {
    let listed = KeyspaceListRequest {}.send_to(client).await;
    match listed {
        Ok(listed) => Ok(listed.keyspaces.len() > 1),
        Err(error) if error.is_temporary() => Err(error),
        // etcd lacks the call, and the other keyspaces may not use it.
        Err(_) => Ok(false),
    }
}

/// Whether the client, which has the role root, is in another keyspace than `default`.
pub(super) async fn is_tenant(client: &Client) -> bool {
    let listed = KeyspaceListRequest {}.send_to(client).await;
    listed.is_err_and(|it| it.reason() == Some(Reason::PermissionDenied))
}

/// Refuses to fill a keyspace from itself, or from `default` of its own cluster. `admin` is connected to that `default`, and
/// `target_id` is the cluster id of the keyspace, if it exists.
pub(super) async fn check_other_cluster(
    source: &Client,
    admin: &Client,
    target_id: Option<u64>,
) -> Result<(), Failure> {
    let (source, default) = (Identity::of(source).await?, Identity::of(admin).await?);
    if source == default {
        let message = "the source is the keyspace `default` of the new cluster: a cut-over would stop all its keyspaces";
        return Err(Failure::error(message).advise("Use `snapshot save` and `keyspace restore`."));
    }
    // The client URLs differ between the keyspaces of a cluster.
    let peers = |identity: Identity| identity.members.into_iter().map(|member| member.peer_ur_ls);
    if Some(source.cluster_id) == target_id && peers(source).eq(peers(default)) {
        let failure = Failure::error("the source and the target are the same keyspace");
        return Err(failure.advise("Check --keyspace and --to-keyspace."));
    }
    Ok(())
}

/// The id that the responses of a cluster or a keyspace carry. It changes when that is restored or created again.
pub(super) async fn cluster_id(client: &Client) -> Result<u64, Error> {
    Ok(Identity::of(client).await?.cluster_id)
}

/// Refuses a source that has moved or is a copy itself. With `copies_alarms`, also one whose snapshot [`check_ends`] would refuse.
pub(super) async fn check_snapshot_source(
    source: &Client,
    copies_alarms: bool,
) -> Result<(), Failure> {
    let no_space = copies_alarms.then_some(AlarmType::Nospace.into());
    for alarm in [AlarmType::Corrupt.into(), FOLLOWING].into_iter().chain(no_space) {
        if has_alarm(source, alarm).await? {
            let failure = Failure::error("the source has an alarm, and takes no writes");
            return Err(failure.advise("See its `alarm list`, and remove the cause first."));
        }
    }
    Ok(())
}

/// Whether all members know the alarm [`MOVED`](super::alarm::MOVED), and take the hash of a new user's password while they follow.
/// The releases of format level 2 do.
pub(super) async fn is_current_metastore(client: &Client) -> Result<bool, Error> {
    let request = UpgradeStatusRequest {};
    match request.send_to(client).await {
        Ok(status) => Ok(status.active_level.max(status.available_level) >= 2),
        Err(error) if error.is_temporary() => Err(error),
        Err(_) => Ok(false),
    }
}

/// The id alone is not enough: etcd computes the same one for all clusters with the same flags.
#[derive(PartialEq)]
struct Identity {
    cluster_id: u64,
    members: Vec<pb::Member>,
}

impl Identity {
    async fn of(client: &Client) -> Result<Identity, Error> {
        let (rpc, request) = (Rpc::of(Method::MemberList), pb::MemberListRequest::default());
        let answer = request.send_as(rpc, client).await?;
        let cluster_id = answer.header.map_or(0, |header| header.cluster_id);
        Ok(Identity { cluster_id, members: answer.members })
    }
}
