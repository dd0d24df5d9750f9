//! The calls of `metastore.v1.Regions`.

use metastore_client::Rpc;
use metastore_proto::calls::Method;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::metastore::v1 as own_pb;
use metastore_proto::metastore::v1::regions_client::RegionsClient;
use prost::Message as _;
use tonic::{Response, Status};

use super::Cluster;
use crate::failure::Failure;

impl Cluster {
    pub async fn region_status(
        &self,
        credentials: Option<own_pb::Credentials>,
    ) -> Result<own_pb::RegionStatusResponse, Failure> {
        self.call(own_pb::RegionStatusRequest { credentials }).await.map_err(explain)
    }

    pub async fn member_setups(
        &self,
        credentials: Option<own_pb::Credentials>,
    ) -> Result<Vec<own_pb::MemberSetup>, Failure> {
        Ok(self.call(own_pb::MemberSetupsRequest { credentials }).await?.members)
    }

    pub async fn prefer_region(
        &self,
        region: &str,
    ) -> Result<own_pb::RegionPreferResponse, Failure> {
        let request = own_pb::RegionPreferRequest { region: region.to_owned() };
        self.call(request).await.map_err(explain)
    }

    pub async fn add_standby(
        &self,
        request: pb::MemberAddRequest,
    ) -> Result<pb::MemberAddResponse, Failure> {
        let method = Method::StandbyAdd;
        self.call_path(Rpc::of(method), method.path(), request.encode_to_vec())
            .await
            .map_err(explain)
    }

    pub async fn add_place(
        &self,
        request: pb::MemberAddRequest,
    ) -> Result<pb::MemberAddResponse, Failure> {
        let method = Method::PlaceAdd;
        self.call_path(Rpc::of(method), method.path(), request.encode_to_vec()).await
    }

    pub async fn demote(&self, id: u64) -> Result<pb::MemberListResponse, Failure> {
        let request = own_pb::MemberDemoteRequest { id };
        self.call(request).await.map_err(explain)
    }

    /// Asks for a plan, until the member responds.
    pub async fn recover(
        &self,
        request: own_pb::RecoverRequest,
    ) -> Result<own_pb::RecoverResponse, Failure> {
        self.call(request).await.map_err(explain)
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
        self.open(Rpc::of(Method::Recover), request, send).await
    }
}

fn explain(failure: Failure) -> Failure {
    match failure.is_unknown_call() {
        true => failure.advise("This member is etcd, which has no regions."),
        false => failure,
    }
}
