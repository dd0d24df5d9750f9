//! The paths of the gateway, and the calls behind them.

use std::collections::HashMap;
use std::sync::LazyLock;

use http::Uri;
use prost_reflect::{DescriptorPool, MessageDescriptor};

/// One call.
#[derive(Clone, Debug)]
pub(super) struct Route {
    /// The path of the gRPC method.
    pub(super) method: Uri,
    pub(super) request: MessageDescriptor,
    pub(super) response: MessageDescriptor,
    /// The client may send several requests.
    pub(super) has_several_requests: bool,
    /// The answer consists of several messages.
    pub(super) is_stream: bool,
}

/// Paths below `/v3/`, and methods.
const PATHS: &[(&str, &str)] = &[
    ("kv/range", "etcdserverpb.KV/Range"),
    ("kv/put", "etcdserverpb.KV/Put"),
    ("kv/deleterange", "etcdserverpb.KV/DeleteRange"),
    ("kv/txn", "etcdserverpb.KV/Txn"),
    ("kv/compaction", "etcdserverpb.KV/Compact"),
    ("watch", "etcdserverpb.Watch/Watch"),
    ("lease/grant", "etcdserverpb.Lease/LeaseGrant"),
    ("lease/revoke", "etcdserverpb.Lease/LeaseRevoke"),
    ("kv/lease/revoke", "etcdserverpb.Lease/LeaseRevoke"),
    ("lease/keepalive", "etcdserverpb.Lease/LeaseKeepAlive"),
    ("lease/timetolive", "etcdserverpb.Lease/LeaseTimeToLive"),
    ("kv/lease/timetolive", "etcdserverpb.Lease/LeaseTimeToLive"),
    ("lease/leases", "etcdserverpb.Lease/LeaseLeases"),
    ("kv/lease/leases", "etcdserverpb.Lease/LeaseLeases"),
    ("cluster/member/add", "etcdserverpb.Cluster/MemberAdd"),
    ("cluster/member/remove", "etcdserverpb.Cluster/MemberRemove"),
    ("cluster/member/update", "etcdserverpb.Cluster/MemberUpdate"),
    ("cluster/member/list", "etcdserverpb.Cluster/MemberList"),
    ("cluster/member/promote", "etcdserverpb.Cluster/MemberPromote"),
    ("maintenance/alarm", "etcdserverpb.Maintenance/Alarm"),
    ("maintenance/status", "etcdserverpb.Maintenance/Status"),
    ("maintenance/defragment", "etcdserverpb.Maintenance/Defragment"),
    ("maintenance/hash", "etcdserverpb.Maintenance/Hash"),
    ("maintenance/hashkv", "etcdserverpb.Maintenance/HashKV"),
    ("maintenance/snapshot", "etcdserverpb.Maintenance/Snapshot"),
    ("maintenance/transfer-leadership", "etcdserverpb.Maintenance/MoveLeader"),
    ("maintenance/downgrade", "etcdserverpb.Maintenance/Downgrade"),
    ("auth/enable", "etcdserverpb.Auth/AuthEnable"),
    ("auth/disable", "etcdserverpb.Auth/AuthDisable"),
    ("auth/status", "etcdserverpb.Auth/AuthStatus"),
    ("auth/authenticate", "etcdserverpb.Auth/Authenticate"),
    ("auth/user/add", "etcdserverpb.Auth/UserAdd"),
    ("auth/user/get", "etcdserverpb.Auth/UserGet"),
    ("auth/user/list", "etcdserverpb.Auth/UserList"),
    ("auth/user/delete", "etcdserverpb.Auth/UserDelete"),
    ("auth/user/changepw", "etcdserverpb.Auth/UserChangePassword"),
    ("auth/user/grant", "etcdserverpb.Auth/UserGrantRole"),
    ("auth/user/revoke", "etcdserverpb.Auth/UserRevokeRole"),
    ("auth/role/add", "etcdserverpb.Auth/RoleAdd"),
    ("auth/role/get", "etcdserverpb.Auth/RoleGet"),
    ("auth/role/list", "etcdserverpb.Auth/RoleList"),
    ("auth/role/delete", "etcdserverpb.Auth/RoleDelete"),
    ("auth/role/grant", "etcdserverpb.Auth/RoleGrantPermission"),
    ("auth/role/revoke", "etcdserverpb.Auth/RoleRevokePermission"),
    ("lock/lock", "v3lockpb.Lock/Lock"),
    ("lock/unlock", "v3lockpb.Lock/Unlock"),
    ("election/campaign", "v3electionpb.Election/Campaign"),
    ("election/proclaim", "v3electionpb.Election/Proclaim"),
    ("election/leader", "v3electionpb.Election/Leader"),
    ("election/observe", "v3electionpb.Election/Observe"),
    ("election/resign", "v3electionpb.Election/Resign"),
];

pub(super) static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(metastore_proto::DESCRIPTORS).expect("it was generated")
});

static ROUTES: LazyLock<HashMap<&str, Route>> = LazyLock::new(|| {
    let route = |method: &str| {
        let (service, name) = method.split_once('/').expect("the table has methods");
        let service = POOL.get_service_by_name(service).expect("a service of the API");
        let found = service.methods().find(|method| method.name() == name);
        let found = found.expect("a method of the service");
        Route {
            method: format!("/{method}").parse().expect("a path"),
            request: found.input(),
            response: found.output(),
            has_several_requests: found.is_client_streaming(),
            is_stream: found.is_server_streaming(),
        }
    };
    PATHS.iter().map(|(path, method)| (*path, route(method))).collect()
});

/// The call behind a path, which begins with `/v3/` or the old `/v3beta/`.
pub(super) fn find(path: &str) -> Option<&'static Route> {
    let path = path.strip_prefix("/v3/").or_else(|| path.strip_prefix("/v3beta/"))?;
    ROUTES.get(path)
}

#[test]
fn every_call_but_streamed_lists_has_a_path() {
    let health = "grpc.health.v1.Health";
    let services = POOL.services().filter(|service| service.full_name() != health);
    let methods = services.flat_map(|service| {
        let name = service.full_name().to_owned();
        service.methods().map(move |method| format!("{name}/{}", method.name())).collect::<Vec<_>>()
    });
    let missing: Vec<String> =
        methods.filter(|method| !PATHS.iter().any(|(_, known)| known == method)).collect();
    assert_eq!(missing, ["etcdserverpb.KV/RangeStream"]);
    assert_eq!(find("/v3beta/kv/range").expect("a path").method, "/etcdserverpb.KV/Range");
    assert!(find("/v3/kv").is_none() && find("/v3/lease/keepalive").expect("a path").is_stream);
}
