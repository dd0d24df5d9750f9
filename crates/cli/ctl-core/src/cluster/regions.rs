//! The calls of `metastore.v1.Regions`.

use metastore_client::Rpc;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::metastore::v1 as own_pb;
use metastore_proto::metastore::v1::regions_client::RegionsClient;
use tonic::{Response, Status};

use super::Cluster;
use crate::calls::send;
use crate::failure::Failure;

impl Cluster {
    pub async fn region_status(
        &self,
        credentials: Option<own_pb::Credentials>,
    ) -> Result<own_pb::RegionStatusResponse, Failure> {
        let request = own_pb::RegionStatusRequest { credentials };
        self.call_with(Rpc::local("RegionStatus"), request, send!(RegionsClient.region_status))
            .await
            .map_err(explain)
    }

    pub async fn prefer_region(
        &self,
        region: &str,
    ) -> Result<own_pb::RegionPreferResponse, Failure> {
        let request = own_pb::RegionPreferRequest { region: region.to_owned() };
        self.call_with(Rpc::repeatable("RegionPrefer"), request, send!(RegionsClient.region_prefer))
            .await
            .map_err(explain)
    }

    pub async fn add_standby(
        &self,
        request: pb::MemberAddRequest,
    ) -> Result<pb::MemberAddResponse, Failure> {
        self.call_with(Rpc::once("StandbyAdd"), request, send!(RegionsClient.standby_add))
            .await
            .map_err(explain)
    }

    pub async fn add_place(
        &self,
        request: pb::MemberAddRequest,
    ) -> Result<pb::MemberAddResponse, Failure> {
        self.call_with(Rpc::once("PlaceAdd"), request, send!(RegionsClient.place_add)).await
    }

    pub async fn demote(&self, id: u64) -> Result<pb::MemberListResponse, Failure> {
        let request = own_pb::MemberDemoteRequest { id };
        self.call_with(Rpc::repeatable("MemberDemote"), request, send!(RegionsClient.member_demote))
            .await
            .map_err(explain)
    }

    /// Asks for a plan, until the member responds.
    pub async fn recover(
        &self,
        request: own_pb::RecoverRequest,
    ) -> Result<own_pb::RecoverResponse, Failure> {
        self.call_with(Rpc::local("Recover"), request, send!(RegionsClient.recover))
            .await
            .map_err(explain)
    }

    /// Sends the request once, and returns its own status. A confirmation that is sent again would be rejected with "no recovery",
    /// although the first one was carried out.
    pub async fn recover_once(
        &self,
        request: own_pb::RecoverRequest,
    ) -> Result<Result<own_pb::RecoverResponse, Status>, Failure> {
        let send = |channel, request| async move {
            let response = RegionsClient::new(channel).recover(request).await;
            Ok(Response::new(response.map(Response::into_inner)))
        };
        self.open(Rpc::local("Recover"), request, send).await
    }
}

fn explain(failure: Failure) -> Failure {
    match failure.message().contains("unknown service") {
        true => failure.advise("This member is etcd, or a MetaStore without regions."),
        false => failure,
    }
}
