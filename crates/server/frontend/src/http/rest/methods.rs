//! The gRPC methods that the REST API calls. The type of a request names its method.

use metastore_proto::metastore::v1 as own_pb;
use metastore_proto::{etcdserverpb as pb, v3electionpb, v3lockpb};
use prost::Message;

/// A request in the table below.
pub(super) trait GrpcRequest: Message {
    const PATH: &str;

    type Response: Message + Default;
}

macro_rules! methods {
    ($($service:literal { $($method:ident($request:ty) -> $response:ty;)* })*) => {$($(
        impl GrpcRequest for $request {
            const PATH: &str = concat!("/", $service, "/", stringify!($method));

            type Response = $response;
        }
    )*)*};
}

methods! {
    "etcdserverpb.KV" {
        Range(pb::RangeRequest) -> pb::RangeResponse;
        Put(pb::PutRequest) -> pb::PutResponse;
        DeleteRange(pb::DeleteRangeRequest) -> pb::DeleteRangeResponse;
        Txn(pb::TxnRequest) -> pb::TxnResponse;
    }
    "etcdserverpb.Watch" { Watch(pb::WatchRequest) -> pb::WatchResponse; }
    "etcdserverpb.Lease" {
        LeaseGrant(pb::LeaseGrantRequest) -> pb::LeaseGrantResponse;
        LeaseRevoke(pb::LeaseRevokeRequest) -> pb::LeaseRevokeResponse;
        LeaseKeepAlive(pb::LeaseKeepAliveRequest) -> pb::LeaseKeepAliveResponse;
        LeaseTimeToLive(pb::LeaseTimeToLiveRequest) -> pb::LeaseTimeToLiveResponse;
        LeaseLeases(pb::LeaseLeasesRequest) -> pb::LeaseLeasesResponse;
    }
    "etcdserverpb.Cluster" { MemberList(pb::MemberListRequest) -> pb::MemberListResponse; }
    "etcdserverpb.Maintenance" { Status(pb::StatusRequest) -> pb::StatusResponse; }
    "etcdserverpb.Auth" { Authenticate(pb::AuthenticateRequest) -> pb::AuthenticateResponse; }
    "v3lockpb.Lock" {
        Lock(v3lockpb::LockRequest) -> v3lockpb::LockResponse;
        Unlock(v3lockpb::UnlockRequest) -> v3lockpb::UnlockResponse;
    }
    "v3electionpb.Election" { Leader(v3electionpb::LeaderRequest) -> v3electionpb::LeaderResponse; }
    "metastore.v1.Batch" {
        BatchPut(own_pb::BatchPutRequest) -> own_pb::BatchResponse;
        BatchDelete(own_pb::BatchDeleteRequest) -> own_pb::BatchResponse;
        BatchGet(own_pb::BatchGetRequest) -> pb::RangeResponse;
    }
    "metastore.v1.Keyspaces" {
        KeyspaceCreate(own_pb::KeyspaceCreateRequest) -> own_pb::KeyspaceResponse;
        KeyspaceList(own_pb::KeyspaceListRequest) -> own_pb::KeyspaceListResponse;
        KeyspaceGet(own_pb::KeyspaceGetRequest) -> own_pb::KeyspaceResponse;
        KeyspaceUpdate(own_pb::KeyspaceUpdateRequest) -> own_pb::KeyspaceResponse;
        KeyspaceDelete(own_pb::KeyspaceDeleteRequest) -> own_pb::KeyspaceResponse;
    }
}
