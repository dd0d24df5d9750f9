//! `etcdserverpb.Auth`: users, roles and tokens.

use api::{AuthState, Reply};
use metastore_proto::authpb;
use metastore_proto::etcdserverpb as pb;
use state::auth::RoleRow;

use super::response::header;
use super::{Call, RequestBody, ResponseFuture, message};

/// An answer that consists of a header.
macro_rules! only_header {
    ($response:ident, $reply:expr) => {
        message(pb::$response { header: header($reply.header) })
    };
}

impl<B: RequestBody> Call<B> {
    pub(super) fn auth(self, method: &str) -> Option<ResponseFuture> {
        Some(match method {
            "AuthEnable" => self.unary(async |api, caller, _: pb::AuthEnableRequest| {
                only_header!(AuthEnableResponse, api.auth_enable(&caller, true).await?)
            }),
            "AuthDisable" => self.unary(async |api, caller, _: pb::AuthDisableRequest| {
                only_header!(AuthDisableResponse, api.auth_enable(&caller, false).await?)
            }),
            "AuthStatus" => self.unary(async |api, caller, _: pb::AuthStatusRequest| {
                message(status(api.auth_status(&caller).await?))
            }),
            "Authenticate" => self.unary(async |api, caller, request| {
                let Reply { header: of, outcome } = api.authenticate(&caller, request).await?;
                message(pb::AuthenticateResponse { header: header(of), token: outcome })
            }),
            "UserAdd" => self.unary(async |api, caller, request| {
                only_header!(AuthUserAddResponse, api.user_add(&caller, request).await?)
            }),
            "UserGet" => self.unary(async |api, caller, request: pb::AuthUserGetRequest| {
                let Reply { header: of, outcome } = api.user_get(&caller, request.name).await?;
                message(pb::AuthUserGetResponse { header: header(of), roles: outcome.roles })
            }),
            "UserList" => self.unary(async |api, caller, _: pb::AuthUserListRequest| {
                let Reply { header: of, outcome: users } = api.user_list(&caller).await?;
                message(pb::AuthUserListResponse { header: header(of), users })
            }),
            "UserDelete" => self.unary(async |api, caller, request: pb::AuthUserDeleteRequest| {
                only_header!(AuthUserDeleteResponse, api.user_delete(&caller, request.name).await?)
            }),
            "UserChangePassword" => self.unary(async |api, caller, request| {
                let reply = api.user_change_password(&caller, request).await?;
                only_header!(AuthUserChangePasswordResponse, reply)
            }),
            "UserGrantRole" => self.unary(async |api, caller, request| {
                let reply = api.user_grant_role(&caller, request).await?;
                only_header!(AuthUserGrantRoleResponse, reply)
            }),
            "UserRevokeRole" => self.unary(async |api, caller, request| {
                let reply = api.user_revoke_role(&caller, request).await?;
                only_header!(AuthUserRevokeRoleResponse, reply)
            }),
            "RoleAdd" => self.unary(async |api, caller, request: pb::AuthRoleAddRequest| {
                only_header!(AuthRoleAddResponse, api.role_add(&caller, request.name).await?)
            }),
            "RoleGet" => self.unary(async |api, caller, request: pb::AuthRoleGetRequest| {
                message(role(api.role_get(&caller, request.role).await?))
            }),
            "RoleList" => self.unary(async |api, caller, _: pb::AuthRoleListRequest| {
                let Reply { header: of, outcome: roles } = api.role_list(&caller).await?;
                message(pb::AuthRoleListResponse { header: header(of), roles })
            }),
            "RoleDelete" => self.unary(async |api, caller, request: pb::AuthRoleDeleteRequest| {
                only_header!(AuthRoleDeleteResponse, api.role_delete(&caller, request.role).await?)
            }),
            "RoleGrantPermission" => self.unary(async |api, caller, request| {
                let reply = api.role_grant_permission(&caller, request).await?;
                only_header!(AuthRoleGrantPermissionResponse, reply)
            }),
            "RoleRevokePermission" => self.unary(async |api, caller, request| {
                let reply = api.role_revoke_permission(&caller, request).await?;
                only_header!(AuthRoleRevokePermissionResponse, reply)
            }),
            _ => return None,
        })
    }
}

fn status(reply: Reply<AuthState>) -> pb::AuthStatusResponse {
    let AuthState { is_enabled: enabled, revision: auth_revision } = reply.outcome;
    pb::AuthStatusResponse { header: header(reply.header), enabled, auth_revision }
}

fn role(reply: Reply<RoleRow>) -> pb::AuthRoleGetResponse {
    let permissions = reply.outcome.permissions.into_iter();
    let perm = permissions.map(|given| authpb::Permission {
        perm_type: given.kind,
        key: given.key,
        range_end: given.range_end,
    });
    pb::AuthRoleGetResponse { header: header(reply.header), perm: perm.collect() }
}
