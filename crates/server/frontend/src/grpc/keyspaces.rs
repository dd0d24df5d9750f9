//! `metastore.v1.Keyspaces`.

use api::Reply;
use metastore_proto::metastore::v1 as own_pb;

use super::response::header;
use super::{Call, ResponseFuture, message};
use crate::ports::check_port_offset;

impl Call<'_> {
    pub(super) fn keyspaces(self, method: &str) -> Option<ResponseFuture> {
        Some(match method {
            "KeyspaceCreate" => self.cluster_unary(async |cluster, api, caller, request| {
                message(response(
                    cluster.keyspace_create(&api, &caller, request, check_port_offset).await?,
                ))
            }),
            "KeyspaceList" => self.cluster_unary(async |cluster, api, caller, ()| {
                message(list(cluster.keyspace_list(&api, &caller).await?))
            }),
            "KeyspaceGet" => forward!(self, cluster.keyspace_get(request) => response),
            "KeyspaceUpdate" => self.cluster_unary(async |cluster, api, caller, request| {
                message(response(
                    cluster.keyspace_update(&api, &caller, request, check_port_offset).await?,
                ))
            }),
            "KeyspaceDelete" => forward!(self, cluster.keyspace_delete(request) => response),
            "KeyspaceRestoreBegin" => self.cluster_unary(async |cluster, api, caller, request| {
                message(response(
                    cluster
                        .keyspace_restore_begin(&api, &caller, request, check_port_offset)
                        .await?,
                ))
            }),
            "KeyspaceRestorePart" => {
                forward!(self, cluster.keyspace_restore_part(request) => response)
            }
            "KeyspaceRestoreFinish" => {
                forward!(self, cluster.keyspace_restore_finish(request) => response)
            }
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
