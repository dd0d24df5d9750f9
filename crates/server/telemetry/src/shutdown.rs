//! How the member tells its connections and streams to end.

use tokio_util::sync::CancellationToken;

/// The two steps of stopping.
#[derive(Clone, Debug, Default)]
pub struct Shutdown {
    /// Accept nothing new, finish the requests that run.
    pub draining: CancellationToken,
    /// End the requests that still run.
    pub closed: CancellationToken,
}
