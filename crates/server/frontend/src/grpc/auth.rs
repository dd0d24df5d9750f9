//! The responses of `etcdserverpb.Auth`: users, roles and tokens.

use api::{AuthState, Reply};
use metastore_proto::authpb;
use metastore_proto::etcdserverpb as pb;
use state::auth::{RoleRow, UserRow};

use super::response::header;

pub(super) fn token(reply: Reply<String>) -> pb::AuthenticateResponse {
    pb::AuthenticateResponse { header: header(reply.header), token: reply.outcome }
}

pub(super) fn user(reply: Reply<UserRow>) -> pb::AuthUserGetResponse {
    pb::AuthUserGetResponse { header: header(reply.header), roles: reply.outcome.roles }
}

pub(super) fn users(reply: Reply<Vec<String>>) -> pb::AuthUserListResponse {
    pb::AuthUserListResponse { header: header(reply.header), users: reply.outcome }
}

pub(super) fn roles(reply: Reply<Vec<String>>) -> pb::AuthRoleListResponse {
    pb::AuthRoleListResponse { header: header(reply.header), roles: reply.outcome }
}

pub(super) fn status(reply: Reply<AuthState>) -> pb::AuthStatusResponse {
    let AuthState { is_enabled: enabled, revision: auth_revision } = reply.outcome;
    pb::AuthStatusResponse { header: header(reply.header), enabled, auth_revision }
}

pub(super) fn role(reply: Reply<RoleRow>) -> pb::AuthRoleGetResponse {
    let permissions = reply.outcome.permissions.into_iter();
    let perm = permissions.map(|given| authpb::Permission {
        perm_type: given.kind,
        key: given.key,
        range_end: given.range_end,
    });
    pb::AuthRoleGetResponse { header: header(reply.header), perm: perm.collect() }
}
