//! How the member tells its connections and streams to end.

use tokio_util::sync::CancellationToken;

/// The steps of stopping.
#[derive(Clone, Debug)]
pub struct Shutdown {
    /// Accept nothing new, finish the requests that run.
    pub draining: CancellationToken,
    /// End the requests that still run.
    pub closed: CancellationToken,
    /// Drop the connections without a last message. It implies the other steps.
    pub aborted: CancellationToken,
}

impl Shutdown {
    /// A shutdown that is aborted with `parent` at the latest.
    pub fn within(parent: &CancellationToken) -> Shutdown {
        let aborted = parent.child_token();
        Shutdown { draining: aborted.child_token(), closed: aborted.child_token(), aborted }
    }

    /// A shutdown that follows this one, and can also drain and close by itself.
    pub fn child(&self) -> Shutdown {
        Shutdown {
            draining: self.draining.child_token(),
            closed: self.closed.child_token(),
            aborted: self.aborted.clone(),
        }
    }
}

impl Default for Shutdown {
    fn default() -> Shutdown {
        Shutdown::within(&CancellationToken::new())
    }
}
