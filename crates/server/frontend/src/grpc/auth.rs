//! `etcdserverpb.Auth`: users, roles and tokens.

use api::{AuthState, Reply};
use metastore_proto::authpb;
use metastore_proto::etcdserverpb as pb;
use state::auth::{RoleRow, UserRow};

use super::response::{header, only_header};
use super::{Call, ResponseFuture, message};

impl Call<'_> {
    pub(super) fn auth(self, method: &str) -> Option<ResponseFuture> {
        Some(match method {
            "AuthEnable" => forward!(self, auth_enable(true) => only_header),
            "AuthDisable" => forward!(self, auth_enable(false) => only_header),
            "AuthStatus" => forward!(self, auth_status() => status),
            "Authenticate" => forward!(self, cluster.authenticate(request) => token),
            "UserAdd" => forward!(self, user_add(request) => only_header),
            "UserGet" => forward!(self, user_get(request) => user),
            "UserList" => forward!(self, user_list() => users),
            "UserDelete" => self.unary(async |api, caller, request: pb::AuthUserDeleteRequest| {
                message(only_header(api.user_delete(&caller, request.name).await?))
            }),
            "UserChangePassword" => forward!(self, user_change_password(request) => only_header),
            "UserGrantRole" => forward!(self, user_grant_role(request) => only_header),
            "UserRevokeRole" => forward!(self, user_revoke_role(request) => only_header),
            "RoleAdd" => self.unary(async |api, caller, request: pb::AuthRoleAddRequest| {
                message(only_header(api.role_add(&caller, request.name).await?))
            }),
            "RoleGet" => forward!(self, role_get(request) => role),
            "RoleList" => forward!(self, role_list() => roles),
            "RoleDelete" => self.unary(async |api, caller, request: pb::AuthRoleDeleteRequest| {
                message(only_header(api.role_delete(&caller, request.role).await?))
            }),
            "RoleGrantPermission" => forward!(self, role_grant_permission(request) => only_header),
            "RoleRevokePermission" => {
                forward!(self, role_revoke_permission(request) => only_header)
            }
            _ => return None,
        })
    }
}

fn token(reply: Reply<String>) -> pb::AuthenticateResponse {
    pb::AuthenticateResponse { header: header(reply.header), token: reply.outcome }
}

fn user(reply: Reply<UserRow>) -> pb::AuthUserGetResponse {
    pb::AuthUserGetResponse { header: header(reply.header), roles: reply.outcome.roles }
}

fn users(reply: Reply<Vec<String>>) -> pb::AuthUserListResponse {
    pb::AuthUserListResponse { header: header(reply.header), users: reply.outcome }
}

fn roles(reply: Reply<Vec<String>>) -> pb::AuthRoleListResponse {
    pb::AuthRoleListResponse { header: header(reply.header), roles: reply.outcome }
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
