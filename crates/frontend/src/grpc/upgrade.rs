//! `metastore.v1.Upgrade`.

use api::{Reply, UpgradeStatus};
use metastore_proto::metastore::v1 as own_pb;
use tonic::Status;

use super::response::header;
use super::{Call, RequestBody, ResponseFuture, message};

impl<B: RequestBody> Call<B> {
    pub(super) fn upgrade(self, method: &str) -> Option<ResponseFuture> {
        Some(match method {
            "UpgradeStatus" => self.unary(async |api, caller, _: own_pb::UpgradeStatusRequest| {
                message(response(api.upgrade_status(&caller).await?))
            }),
            "UpgradeFinalize" => {
                self.unary(async |api, caller, _: own_pb::UpgradeFinalizeRequest| {
                    let finalized = api.upgrade_finalize(&caller).await?;
                    message(response(finalized.map_err(|obstacle| {
                        Status::failed_precondition(format!(
                            "metastore: the upgrade cannot be finalized: {obstacle}"
                        ))
                    })?))
                })
            }
            _ => return None,
        })
    }
}

fn response(reply: Reply<UpgradeStatus>) -> own_pb::UpgradeResponse {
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
