//! Calls that the JSON gateway and the REST API make to the gRPC services in this process. They count like those of gRPC clients,
//! as in etcd, whose gateway is such a client.

use std::time::Instant;

use metastore_proto::calls::Method;
use tonic::Code;

use super::{CallMetrics, METRICS};

/// A call from its start to its end. One that is dropped earlier was given up by its client.
pub struct InnerCall {
    metrics: &'static CallMetrics,
    begun: Instant,
    status: Code,
}

impl InnerCall {
    pub fn begin(method: Method) -> InnerCall {
        let metrics = METRICS.call_started(method);
        InnerCall { metrics, begun: Instant::now(), status: Code::Cancelled }
    }

    /// A message of the answer was read. Nobody reads on after the only one.
    pub fn received(&mut self) {
        if self.metrics.has_one_answer {
            self.status = Code::Ok;
        }
    }

    /// The call has ended with this status.
    pub fn ended(&mut self, status: Code) {
        self.status = status;
    }
}

impl Drop for InnerCall {
    fn drop(&mut self) {
        self.metrics.ended(self.status as usize, self.begun.elapsed());
    }
}
