//! `metastore.v1.Upgrade`.

use api::{Reply, UpgradeStatus};
use metastore_proto::metastore::v1 as own_pb;
use tonic::Status;

use super::response::header;
use super::{Call, ResponseFuture, message};

const NOT_FINALIZED: &str = "metastore: the upgrade cannot be finalized";

impl Call<'_> {
    pub(super) fn upgrade_finalize(self) -> ResponseFuture {
        self.cluster_unary(async |cluster, api, caller, ()| {
            let refused = |why| Status::failed_precondition(format!("{NOT_FINALIZED}: {why}"));
            message(response(cluster.upgrade_finalize(&api, &caller).await?.map_err(refused)?))
        })
    }
}

pub(super) fn response(reply: Reply<UpgradeStatus>) -> own_pb::UpgradeResponse {
    let Reply { header: of, outcome: UpgradeStatus { members, levels } } = reply;
    let members = members.into_iter().map(|member| {
        let highest = levels.members.get(&member.member_id()).copied().flatten();
        let highest_level = highest.map_or(0, |level| level.0);
        own_pb::MemberLevel { id: member.id, name: member.name, highest_level }
    });
    let (available_level, obstacle) = match levels.finalize() {
        Ok(raise) => (raise.map_or(0, |raise| raise.level), String::new()),
        Err(obstacle) => (0, obstacle.to_string()),
    };
    own_pb::UpgradeResponse {
        header: header(of),
        active_level: levels.active.0,
        members: members.collect(),
        available_level,
        obstacle,
    }
}
