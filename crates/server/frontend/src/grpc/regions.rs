//! `metastore.v1.Regions`.

use api::Reply;
use metastore_proto::metastore::v1 as own_pb;

use super::response::header;
use super::{Call, ResponseFuture, message};

impl Call<'_> {
    pub(super) fn region_status(self) -> ResponseFuture {
        self.cluster_unary(async |cluster, api, caller, request| {
            let Reply { header: of, outcome } =
                cluster.region_status(&api, &caller, request).await?;
            message(own_pb::RegionStatusResponse { header: header(of), ..outcome.status })
        })
    }

    pub(super) fn member_setups(self) -> ResponseFuture {
        self.cluster_unary(async |cluster, api, caller, request: own_pb::MemberSetupsRequest| {
            let request = own_pb::RegionStatusRequest { credentials: request.credentials };
            let Reply { header: of, outcome } =
                cluster.region_status(&api, &caller, request).await?;
            message(own_pb::MemberSetupsResponse { header: header(of), members: outcome.setups })
        })
    }

    pub(super) fn recover(self) -> ResponseFuture {
        self.cluster_unary(async |cluster, api, caller, request| {
            let Reply { header: of, outcome } = cluster.recover(&api, &caller, request).await?;
            message(own_pb::RecoverResponse { header: header(of), ..outcome })
        })
    }
}
