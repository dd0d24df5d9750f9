//! `metastore.v1.Keyspaces`.

use api::Reply;
use metastore_proto::metastore::v1 as own_pb;

use super::response::header;
use super::{Call, RequestBody, ResponseFuture, message};
use crate::ports::check_port_offset;

impl<B: RequestBody> Call<B> {
    pub(super) fn keyspaces(self, method: &str) -> Option<ResponseFuture> {
        Some(match method {
            "KeyspaceCreate" => self.unary(async |api, caller, request| {
                message(response(api.keyspace_create(&caller, request, check_port_offset).await?))
            }),
            "KeyspaceList" => forward!(self, keyspace_list() => list),
            "KeyspaceGet" => forward!(self, keyspace_get(request) => response),
            "KeyspaceUpdate" => self.unary(async |api, caller, request| {
                message(response(api.keyspace_update(&caller, request, check_port_offset).await?))
            }),
            "KeyspaceDelete" => forward!(self, keyspace_delete(request) => response),
            "KeyspaceRestoreBegin" => self.unary(async |api, caller, request| {
                message(response(
                    api.keyspace_restore_begin(&caller, request, check_port_offset).await?,
                ))
            }),
            "KeyspaceRestorePart" => forward!(self, keyspace_restore_part(request) => response),
            "KeyspaceRestoreFinish" => forward!(self, keyspace_restore_finish(request) => response),
            _ => return None,
        })
    }
}

fn response(reply: Reply<own_pb::Keyspace>) -> own_pb::KeyspaceResponse {
    own_pb::KeyspaceResponse { header: header(reply.header), keyspace: Some(reply.outcome) }
}

fn list(reply: Reply<Vec<own_pb::Keyspace>>) -> own_pb::KeyspaceListResponse {
    own_pb::KeyspaceListResponse { header: header(reply.header), keyspaces: reply.outcome }
}
