//! `metastore.v1.Regions`.

use api::Reply;
use metastore_proto::metastore::v1 as own_pb;

use super::response::{self, header};
use super::{Call, ResponseFuture, message};

impl Call<'_> {
    pub(super) fn regions(self, method: &str) -> Option<ResponseFuture> {
        Some(match method {
            "RegionStatus" => self.cluster_unary(async |cluster, api, caller, request| {
                let Reply { header: of, outcome } =
                    cluster.region_status(&api, &caller, request).await?;
                message(own_pb::RegionStatusResponse { header: header(of), ..outcome.status })
            }),
            "MemberSetups" => self.cluster_unary(
                async |cluster, api, caller, request: own_pb::MemberSetupsRequest| {
                    let request = own_pb::RegionStatusRequest { credentials: request.credentials };
                    let Reply { header: of, outcome } =
                        cluster.region_status(&api, &caller, request).await?;
                    message(own_pb::MemberSetupsResponse {
                        header: header(of),
                        members: outcome.setups,
                    })
                },
            ),
            "RegionPrefer" => {
                forward!(self, cluster.region_prefer(request) => response::only_header)
            }
            "StandbyAdd" => forward!(self, cluster.standby_add(request) => response::member_add),
            "PlaceAdd" => forward!(self, cluster.place_add(request) => response::member_add),
            "MemberDemote" => forward!(self, cluster.member_demote(request) => response::members),
            "Recover" => self.cluster_unary(async |cluster, api, caller, request| {
                let Reply { header: of, outcome } = cluster.recover(&api, &caller, request).await?;
                message(own_pb::RecoverResponse { header: header(of), ..outcome })
            }),
            _ => return None,
        })
    }
}
