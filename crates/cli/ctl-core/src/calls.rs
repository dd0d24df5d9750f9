//! The calls with one request and one response: which method a request is sent to, and whether it
//! may be sent again. Only encoding and decoding are compiled for each of them.

use metastore_client::{Client, Error, Rpc};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::metastore::v1 as own_pb;
use prost::{DecodeError, Message};
use tonic::Status;

use crate::output::json::Named;

/// A request in the tables below.
pub trait Call: Message + Clone {
    type Response: Message + Default;

    const PATH: &str;

    fn rpc(&self) -> Rpc;

    /// Unlike `Cluster::call`, it has no size limits, and its error contains the reason of a rejection.
    fn send_to(
        self,
        client: &Client,
    ) -> impl Future<Output = Result<Self::Response, Error>> + Send {
        let rpc = self.rpc();
        self.send_as(rpc, client)
    }

    /// [`Call::send_to`] with another kind of request than that in the table.
    fn send_as(
        self,
        rpc: Rpc,
        client: &Client,
    ) -> impl Future<Output = Result<Self::Response, Error>> + Send {
        send_encoded(client, rpc, Self::PATH, self.encode_to_vec())
    }
}

async fn send_encoded<R: Message + Default>(
    client: &Client,
    rpc: Rpc,
    path: &'static str,
    request: Vec<u8>,
) -> Result<R, Error> {
    let response = client.call_encoded(rpc, path, request.into(), &ignore).await?;
    R::decode(response).map_err(undecodable)
}

fn ignore(_: &Status) {}

/// The error of `Client::call` for a response that tonic cannot decode.
pub(crate) fn undecodable(error: DecodeError) -> Error {
    Error::Interrupted { source: Status::internal(error.to_string()).into() }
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

/// A row begins with a constructor of [`Rpc`]. Its service and method are spelled as in the path.
macro_rules! etcd_calls {
    ($($kind:ident $service:ident.$method:ident($request:ident) -> $response:ident $(, local if $is_local:expr)?;)*) => {$(
        impl Call for pb::$request {
            type Response = pb::$response;

            const PATH: &str = concat!("/etcdserverpb.", stringify!($service), "/", stringify!($method));

            fn rpc(&self) -> Rpc {
                let name = stringify!($method);
                $(if Some(self).is_some_and($is_local) { return Rpc::local(name); })?
                Rpc::$kind(name)
            }
        }

        impl Named for pb::$response {
            const NAME: &str = concat!("etcdserverpb.", stringify!($response));
        }
    )*};
}

/// The services that only MetaStore has. Their responses have no descriptors for [`Named`].
macro_rules! own_calls {
    ($($kind:ident $service:ident.$method:ident($request:ident) -> $response:ty;)*) => {$(
        impl Call for own_pb::$request {
            type Response = $response;

            const PATH: &str = concat!("/metastore.v1.", stringify!($service), "/", stringify!($method));

            fn rpc(&self) -> Rpc {
                Rpc::$kind(stringify!($method))
            }
        }
    )*};
}

etcd_calls! {
    repeatable KV.Range(RangeRequest) -> RangeResponse, local if |request| request.serializable;
    once KV.Put(PutRequest) -> PutResponse;
    once KV.DeleteRange(DeleteRangeRequest) -> DeleteRangeResponse;
    once KV.Txn(TxnRequest) -> TxnResponse;
    once KV.Compact(CompactionRequest) -> CompactionResponse;
    once Lease.LeaseGrant(LeaseGrantRequest) -> LeaseGrantResponse;
    once Lease.LeaseRevoke(LeaseRevokeRequest) -> LeaseRevokeResponse;
    repeatable Lease.LeaseTimeToLive(LeaseTimeToLiveRequest) -> LeaseTimeToLiveResponse;
    repeatable Lease.LeaseLeases(LeaseLeasesRequest) -> LeaseLeasesResponse;
    repeatable Cluster.MemberList(MemberListRequest) -> MemberListResponse, local if |request| !request.linearizable;
    once Cluster.MemberAdd(MemberAddRequest) -> MemberAddResponse;
    once Cluster.MemberRemove(MemberRemoveRequest) -> MemberRemoveResponse;
    once Cluster.MemberUpdate(MemberUpdateRequest) -> MemberUpdateResponse;
    once Cluster.MemberPromote(MemberPromoteRequest) -> MemberPromoteResponse;
    repeatable Maintenance.Alarm(AlarmRequest) -> AlarmResponse;
    local Maintenance.Status(StatusRequest) -> StatusResponse;
    local Maintenance.Defragment(DefragmentRequest) -> DefragmentResponse;
    local Maintenance.HashKV(HashKvRequest) -> HashKvResponse;
    once Maintenance.MoveLeader(MoveLeaderRequest) -> MoveLeaderResponse;
    once Maintenance.Downgrade(DowngradeRequest) -> DowngradeResponse;
    repeatable Auth.Authenticate(AuthenticateRequest) -> AuthenticateResponse;
    once Auth.AuthEnable(AuthEnableRequest) -> AuthEnableResponse;
    once Auth.AuthDisable(AuthDisableRequest) -> AuthDisableResponse;
    repeatable Auth.AuthStatus(AuthStatusRequest) -> AuthStatusResponse;
    once Auth.UserAdd(AuthUserAddRequest) -> AuthUserAddResponse;
    repeatable Auth.UserGet(AuthUserGetRequest) -> AuthUserGetResponse;
    repeatable Auth.UserList(AuthUserListRequest) -> AuthUserListResponse;
    once Auth.UserDelete(AuthUserDeleteRequest) -> AuthUserDeleteResponse;
    once Auth.UserChangePassword(AuthUserChangePasswordRequest) -> AuthUserChangePasswordResponse;
    once Auth.UserGrantRole(AuthUserGrantRoleRequest) -> AuthUserGrantRoleResponse;
    once Auth.UserRevokeRole(AuthUserRevokeRoleRequest) -> AuthUserRevokeRoleResponse;
    once Auth.RoleAdd(AuthRoleAddRequest) -> AuthRoleAddResponse;
    repeatable Auth.RoleGet(AuthRoleGetRequest) -> AuthRoleGetResponse;
    repeatable Auth.RoleList(AuthRoleListRequest) -> AuthRoleListResponse;
    once Auth.RoleDelete(AuthRoleDeleteRequest) -> AuthRoleDeleteResponse;
    once Auth.RoleGrantPermission(AuthRoleGrantPermissionRequest) -> AuthRoleGrantPermissionResponse;
    once Auth.RoleRevokePermission(AuthRoleRevokePermissionRequest) -> AuthRoleRevokePermissionResponse;
}

own_calls! {
    local Clients.ClientList(ClientListRequest) -> own_pb::ClientListResponse;
    once Keyspaces.KeyspaceCreate(KeyspaceCreateRequest) -> own_pb::KeyspaceResponse;
    repeatable Keyspaces.KeyspaceList(KeyspaceListRequest) -> own_pb::KeyspaceListResponse;
    repeatable Keyspaces.KeyspaceGet(KeyspaceGetRequest) -> own_pb::KeyspaceResponse;
    once Keyspaces.KeyspaceUpdate(KeyspaceUpdateRequest) -> own_pb::KeyspaceResponse;
    once Keyspaces.KeyspaceDelete(KeyspaceDeleteRequest) -> own_pb::KeyspaceResponse;
    repeatable Keyspaces.KeyspaceRestoreBegin(KeyspaceRestoreBeginRequest) -> own_pb::KeyspaceResponse;
    repeatable Keyspaces.KeyspaceRestorePart(KeyspaceRestorePartRequest) -> own_pb::KeyspaceResponse;
    repeatable Keyspaces.KeyspaceRestoreFinish(KeyspaceRestoreFinishRequest) -> own_pb::KeyspaceResponse;
    local Regions.RegionStatus(RegionStatusRequest) -> own_pb::RegionStatusResponse;
    repeatable Regions.RegionPrefer(RegionPreferRequest) -> own_pb::RegionPreferResponse;
    repeatable Regions.MemberDemote(MemberDemoteRequest) -> pb::MemberListResponse;
    local Regions.Recover(RecoverRequest) -> own_pb::RecoverResponse;
    once Repairs.RepairAllow(RepairAllowRequest) -> own_pb::RepairAllowResponse;
    repeatable Upgrade.UpgradeStatus(UpgradeStatusRequest) -> own_pb::UpgradeResponse;
    repeatable Upgrade.UpgradeFinalize(UpgradeFinalizeRequest) -> own_pb::UpgradeResponse;
}
