//! `metastore.v1.Repairs`.

use super::{Call, ResponseFuture, response};

impl Call<'_> {
    pub(super) fn repairs(self, method: &str) -> Option<ResponseFuture> {
        Some(match method {
            "RepairAllow" => forward!(self, cluster.repair_allow(request) => response::only_header),
            _ => return None,
        })
    }
}
