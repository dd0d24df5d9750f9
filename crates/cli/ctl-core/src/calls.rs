//! The calls of etcd's API with one request and one response: which method sends a request, and whether it may be sent again.

use metastore_client::{Client, Error, Rpc};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::auth_client::AuthClient;
use metastore_proto::etcdserverpb::cluster_client::ClusterClient;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use prost::Message;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::output::json::Named;

/// A request in the table below.
#[expect(
    async_fn_in_trait,
    reason = "callers name the request, so they see that a future is `Send`"
)]
pub trait Call: Message + Clone {
    type Response: Named;

    fn rpc(&self) -> Rpc;

    async fn send(via: Channel, request: Request<Self>)
    -> Result<Response<Self::Response>, Status>;

    /// Unlike `Cluster::call`, it has no size limits, and its error contains the reason of a rejection.
    async fn send_to(self, client: &Client) -> Result<Self::Response, Error> {
        client.call(self.rpc(), self, Self::send).await
    }
}

/// The method of a generated client, without its size limit: `send!(KvClient.range_stream)`.
#[macro_export]
macro_rules! send {
    ($client:ident.$method:ident) => {
        |channel, request| async move {
            let mut client = $client::new(channel).max_decoding_message_size(usize::MAX);
            client.$method(request).await
        }
    };
}
pub use send;

/// A row begins with a constructor of [`Rpc`].
macro_rules! calls {
    ($($kind:ident $client:ident.$method:ident($request:ident) -> $response:ident $(, local if $is_local:expr)?;)*) => {$(
        impl Call for pb::$request {
            type Response = pb::$response;

            fn rpc(&self) -> Rpc {
                let name = stringify!($method);
                $(if Some(self).is_some_and($is_local) { return Rpc::local(name); })?
                Rpc::$kind(name)
            }

            async fn send(via: Channel, request: Request<Self>) -> Result<Response<pb::$response>, Status> {
                send!($client.$method)(via, request).await
            }
        }

        impl Named for pb::$response {
            const NAME: &str = concat!("etcdserverpb.", stringify!($response));
        }
    )*};
}

calls! {
    repeatable KvClient.range(RangeRequest) -> RangeResponse, local if |request| request.serializable;
    once KvClient.put(PutRequest) -> PutResponse;
    once KvClient.delete_range(DeleteRangeRequest) -> DeleteRangeResponse;
    once KvClient.txn(TxnRequest) -> TxnResponse;
    once KvClient.compact(CompactionRequest) -> CompactionResponse;
    once LeaseClient.lease_grant(LeaseGrantRequest) -> LeaseGrantResponse;
    once LeaseClient.lease_revoke(LeaseRevokeRequest) -> LeaseRevokeResponse;
    repeatable LeaseClient.lease_time_to_live(LeaseTimeToLiveRequest) -> LeaseTimeToLiveResponse;
    repeatable LeaseClient.lease_leases(LeaseLeasesRequest) -> LeaseLeasesResponse;
    repeatable ClusterClient.member_list(MemberListRequest) -> MemberListResponse, local if |request| !request.linearizable;
    once ClusterClient.member_add(MemberAddRequest) -> MemberAddResponse;
    once ClusterClient.member_remove(MemberRemoveRequest) -> MemberRemoveResponse;
    once ClusterClient.member_update(MemberUpdateRequest) -> MemberUpdateResponse;
    once ClusterClient.member_promote(MemberPromoteRequest) -> MemberPromoteResponse;
    repeatable MaintenanceClient.alarm(AlarmRequest) -> AlarmResponse;
    local MaintenanceClient.status(StatusRequest) -> StatusResponse;
    local MaintenanceClient.defragment(DefragmentRequest) -> DefragmentResponse;
    local MaintenanceClient.hash_kv(HashKvRequest) -> HashKvResponse;
    once MaintenanceClient.move_leader(MoveLeaderRequest) -> MoveLeaderResponse;
    once MaintenanceClient.downgrade(DowngradeRequest) -> DowngradeResponse;
    repeatable AuthClient.authenticate(AuthenticateRequest) -> AuthenticateResponse;
    once AuthClient.auth_enable(AuthEnableRequest) -> AuthEnableResponse;
    once AuthClient.auth_disable(AuthDisableRequest) -> AuthDisableResponse;
    repeatable AuthClient.auth_status(AuthStatusRequest) -> AuthStatusResponse;
    once AuthClient.user_add(AuthUserAddRequest) -> AuthUserAddResponse;
    repeatable AuthClient.user_get(AuthUserGetRequest) -> AuthUserGetResponse;
    repeatable AuthClient.user_list(AuthUserListRequest) -> AuthUserListResponse;
    once AuthClient.user_delete(AuthUserDeleteRequest) -> AuthUserDeleteResponse;
    once AuthClient.user_change_password(AuthUserChangePasswordRequest) -> AuthUserChangePasswordResponse;
    once AuthClient.user_grant_role(AuthUserGrantRoleRequest) -> AuthUserGrantRoleResponse;
    once AuthClient.user_revoke_role(AuthUserRevokeRoleRequest) -> AuthUserRevokeRoleResponse;
    once AuthClient.role_add(AuthRoleAddRequest) -> AuthRoleAddResponse;
    repeatable AuthClient.role_get(AuthRoleGetRequest) -> AuthRoleGetResponse;
    repeatable AuthClient.role_list(AuthRoleListRequest) -> AuthRoleListResponse;
    once AuthClient.role_delete(AuthRoleDeleteRequest) -> AuthRoleDeleteResponse;
    once AuthClient.role_grant_permission(AuthRoleGrantPermissionRequest) -> AuthRoleGrantPermissionResponse;
    once AuthClient.role_revoke_permission(AuthRoleRevokePermissionRequest) -> AuthRoleRevokePermissionResponse;
}
