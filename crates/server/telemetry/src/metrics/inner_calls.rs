//! Calls that the JSON gateway and the REST API make to the gRPC services in this process. They count like those of gRPC clients,
//! as in etcd, whose gateway is such a client.

use std::time::Instant;

use tonic::Code;

use super::{CallMetrics, METRICS};

/// A call from its start to its end. One that is dropped earlier was given up by its client.
pub struct InnerCall {
    /// `None` if there is no such method.
    metrics: Option<&'static CallMetrics>,
    begun: Instant,
    status: Code,
}

impl InnerCall {
    /// A call with this path begins.
    pub fn begin(path: &str) -> InnerCall {
        let metrics = METRICS.call_started(path);
        InnerCall { metrics, begun: Instant::now(), status: Code::Cancelled }
    }

    /// A message of the answer was read. Nobody reads on after the only one.
    pub fn received(&mut self) {
        if self.metrics.is_some_and(|metrics| metrics.has_one_answer) {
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
        if let Some(metrics) = self.metrics {
            metrics.ended(self.status as usize, self.begun.elapsed());
        }
    }
}
