//! `metastore.v1.Repairs`.

use super::{Call, RequestBody, ResponseFuture, response};

impl<B: RequestBody> Call<'_, B> {
    pub(super) fn repairs(self, method: &str) -> Option<ResponseFuture> {
        Some(match method {
            "RepairAllow" => forward!(self, cluster.repair_allow(request) => response::only_header),
            _ => return None,
        })
    }
}
