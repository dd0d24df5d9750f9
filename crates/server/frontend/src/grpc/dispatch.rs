//! The handler of each method. The match is exhaustive, so a row of the table of calls does not
//! compile without a handler.
//!
//! Longer handlers are methods of [`Call`], most of them in the file of their service.

use metastore_proto::calls::Method;
use metastore_proto::etcdserverpb as pb;

use super::response::{self, only_header};
use super::{Call, ResponseFuture, auth, batch, health, message, upgrade};
use crate::ports::check_port_offset;

/// A unary method that calls a method of `KeyspaceApi`, or one of `ClusterApi` if its name begins
/// with `cluster.`, and converts its reply to the response.
///
/// All requests without fields have the encoding of `()`.
macro_rules! forward {
    ($call:ident, cluster.$method:ident(request $(, $more:expr)?) => $response:expr) => {
        $call.cluster_unary(async |cluster, api, caller, request| {
            message($response(cluster.$method(&api, &caller, request, $($more)?).await?))
        })
    };
    ($call:ident, $method:ident(request) => $response:expr) => {
        $call.unary(async |api, caller, request| {
            message($response(api.$method(&caller, request).await?))
        })
    };
    ($call:ident, $method:ident($($argument:literal)?) => $response:expr) => {
        $call.unary(async |api, caller, ()| {
            message($response(api.$method(&caller, $($argument)?).await?))
        })
    };
}

#[expect(clippy::too_many_lines, reason = "it is a table of methods")]
pub(super) fn dispatch(call: Call<'_>) -> ResponseFuture {
    match call.method {
        Method::Range => call.range(),
        Method::RangeStream => call.range_stream(),
        Method::Put => call.put(),
        Method::DeleteRange => call.delete_range(),
        Method::Txn => call.txn(),
        Method::Compact => forward!(call, compact(request) => only_header),

        Method::Watch => call.watch(),

        Method::LeaseGrant => forward!(call, lease_grant(request) => response::lease_grant),
        Method::LeaseRevoke => forward!(call, lease_revoke(request) => only_header),
        Method::LeaseKeepAlive => call.lease_keep_alive(),
        Method::LeaseTimeToLive => {
            call.unary(async |api, caller, request: pb::LeaseTimeToLiveRequest| {
                let id = request.id;
                let lease = api.lease_time_to_live(&caller, request).await?;
                message(response::lease_time_to_live(id, lease))
            })
        }
        Method::LeaseLeases => forward!(call, leases() => response::leases),

        Method::MemberAdd => forward!(call, cluster.member_add(request) => response::member_add),
        Method::MemberRemove => forward!(call, cluster.member_remove(request) => response::members),
        Method::MemberUpdate => forward!(call, cluster.member_update(request) => response::members),
        Method::MemberList => forward!(call, member_list(request) => response::members),
        Method::MemberPromote => {
            forward!(call, cluster.member_promote(request) => response::members)
        }

        Method::Alarm => forward!(call, alarm(request) => response::alarms),
        Method::Status => call.unary(async |api, caller, _: pb::StatusRequest| {
            let quota = api.quota_status();
            message(response::status(api.status(&caller).await?, quota))
        }),
        Method::Defragment => {
            call.cluster_unary(async |cluster, api, caller, _: pb::DefragmentRequest| {
                cluster.defragment(&api, &caller).await?;
                message(pb::DefragmentResponse { header: None })
            })
        }
        Method::Hash => forward!(call, hash() => response::hash),
        Method::HashKV => forward!(call, hash_kv(request) => response::hash_kv),
        Method::Snapshot => call.snapshot(),
        Method::MoveLeader => call.cluster_unary(async |cluster, api, caller, request| {
            cluster.move_leader(&api, &caller, request).await?;
            message(pb::MoveLeaderResponse { header: None })
        }),
        Method::Downgrade => forward!(call, cluster.downgrade(request) => response::downgrade),

        Method::AuthEnable => forward!(call, auth_enable(true) => only_header),
        Method::AuthDisable => forward!(call, auth_enable(false) => only_header),
        Method::AuthStatus => forward!(call, auth_status() => auth::status),
        Method::Authenticate => forward!(call, cluster.authenticate(request) => auth::token),
        Method::UserAdd => forward!(call, user_add(request) => only_header),
        Method::UserGet => forward!(call, user_get(request) => auth::user),
        Method::UserList => forward!(call, user_list() => auth::users),
        Method::UserDelete => {
            call.unary(async |api, caller, request: pb::AuthUserDeleteRequest| {
                message(only_header(api.user_delete(&caller, request.name).await?))
            })
        }
        Method::UserChangePassword => forward!(call, user_change_password(request) => only_header),
        Method::UserGrantRole => forward!(call, user_grant_role(request) => only_header),
        Method::UserRevokeRole => forward!(call, user_revoke_role(request) => only_header),
        Method::RoleAdd => call.unary(async |api, caller, request: pb::AuthRoleAddRequest| {
            message(only_header(api.role_add(&caller, request.name).await?))
        }),
        Method::RoleGet => forward!(call, role_get(request) => auth::role),
        Method::RoleList => forward!(call, role_list() => auth::roles),
        Method::RoleDelete => {
            call.unary(async |api, caller, request: pb::AuthRoleDeleteRequest| {
                message(only_header(api.role_delete(&caller, request.role).await?))
            })
        }
        Method::RoleGrantPermission => {
            forward!(call, role_grant_permission(request) => only_header)
        }
        Method::RoleRevokePermission => {
            forward!(call, role_revoke_permission(request) => only_header)
        }

        Method::Lock => call.lock(),
        Method::Unlock => call.unlock(),

        Method::Campaign => call.campaign(),
        Method::Proclaim => call.proclaim(),
        Method::Leader => call.leader(),
        Method::Observe => call.observe(),
        Method::Resign => call.resign(),

        Method::HealthCheck => call.unary(async |_, _, request| message(health::check(request)?)),
        Method::HealthList => call.unary(async |_, _, request| message(health::list(request))),
        Method::HealthWatch => call.health_watch(),

        Method::BatchPut => forward!(call, batch_put(request) => batch::changed),
        Method::BatchGet => call.batch_get(),
        Method::BatchDelete => forward!(call, batch_delete(request) => batch::changed),

        Method::ClientList => forward!(call, cluster.client_list(request) => response::clients),

        Method::KeyspaceCreate => forward!(
            call, cluster.keyspace_create(request, check_port_offset) => response::keyspace
        ),
        Method::KeyspaceList => call.cluster_unary(async |cluster, api, caller, ()| {
            message(response::keyspaces(cluster.keyspace_list(&api, &caller).await?))
        }),
        Method::KeyspaceGet => forward!(call, cluster.keyspace_get(request) => response::keyspace),
        Method::KeyspaceUpdate => forward!(
            call, cluster.keyspace_update(request, check_port_offset) => response::keyspace
        ),
        Method::KeyspaceDelete => {
            forward!(call, cluster.keyspace_delete(request) => response::keyspace)
        }
        Method::KeyspaceRestoreBegin => forward!(
            call, cluster.keyspace_restore_begin(request, check_port_offset) => response::keyspace
        ),
        Method::KeyspaceRestorePart => {
            forward!(call, cluster.keyspace_restore_part(request) => response::keyspace)
        }
        Method::KeyspaceRestoreFinish => {
            forward!(call, cluster.keyspace_restore_finish(request) => response::keyspace)
        }

        Method::RegionStatus => call.region_status(),
        Method::MemberSetups => call.member_setups(),
        Method::RegionPrefer => forward!(call, cluster.region_prefer(request) => only_header),
        Method::StandbyAdd => forward!(call, cluster.standby_add(request) => response::member_add),
        Method::PlaceAdd => forward!(call, cluster.place_add(request) => response::member_add),
        Method::MemberDemote => forward!(call, cluster.member_demote(request) => response::members),
        Method::Recover => call.recover(),

        Method::RepairAllow => forward!(call, cluster.repair_allow(request) => only_header),

        Method::UpgradeStatus => forward!(call, upgrade_status() => upgrade::response),
        Method::UpgradeFinalize => call.upgrade_finalize(),
    }
}
