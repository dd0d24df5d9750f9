//! What ends a stream before its client does: the stop of the member, or the loss of its leader.
//!
//! ```text
//! Shutdown ─┬────────────────────▶ streams
//!           └─▶ tokens of LeaderLoss ─▶ streams with `hasleader: true`
//!                 └ cancelled, and replaced by new ones, when there has been no leader for three election timeouts
//! ```
//!
//! Clients that send this header go on with another member. Others wait for the next leader.

use std::sync::Arc;

use api::{EtcdError, KeyspaceApi};
use futures_util::FutureExt as _;
use parking_lot::Mutex;
use telemetry::shutdown::Shutdown;
use tokio_util::sync::CancellationToken;

/// Election timeouts without a leader after which the streams of clients end that need one; etcd's number.
const NO_LEADER_SAMPLES: u32 = 3;

/// Ends streams when its token is cancelled.
#[derive(Clone, Debug, Default)]
pub(super) struct StreamEnd {
    pub(super) token: CancellationToken,
    /// Cancelled as well if the member stops.
    stopping: CancellationToken,
}

impl StreamEnd {
    /// The error that the client gets.
    pub(super) fn reason(&self) -> EtcdError {
        if self.stopping.is_cancelled() { EtcdError::Stopped } else { EtcdError::NoLeader }
    }
}

/// Ends the streams that need a leader when there is none.
pub(super) struct LeaderLoss {
    shutdown: Shutdown,
    /// For the streams that are opened now.
    tokens: Mutex<Shutdown>,
}

impl LeaderLoss {
    /// Begins to look for the leader. Called within a runtime.
    pub(super) fn watch(api: Arc<KeyspaceApi>, shutdown: Shutdown) -> Arc<LeaderLoss> {
        let loss = Arc::new(LeaderLoss { tokens: Mutex::new(shutdown.child()), shutdown });
        let closed = loss.shutdown.closed.clone();
        let watching = closed.run_until_cancelled_owned(Arc::clone(&loss).run(api));
        tokio::spawn(telemetry::supervised::vital("leader-loss", watching).boxed());
        loss
    }

    /// The end of a stream that stops at this step of the shutdown.
    pub(super) fn end(
        &self,
        step: fn(&Shutdown) -> &CancellationToken,
        needs_leader: bool,
    ) -> StreamEnd {
        let stopping = step(&self.shutdown).clone();
        let token = match needs_leader {
            true => step(&self.tokens.lock()).clone(),
            false => stopping.clone(),
        };
        StreamEnd { token, stopping }
    }

    async fn run(self: Arc<Self>, api: Arc<KeyspaceApi>) {
        let mut samples_without_leader: u32 = 0;
        loop {
            tokio::time::sleep(api.config().raft.election).await;
            if api.has_leader() {
                samples_without_leader = 0;
                continue;
            }
            samples_without_leader = samples_without_leader.saturating_add(1);
            if samples_without_leader == NO_LEADER_SAMPLES {
                let new = self.shutdown.child();
                let mut tokens = self.tokens.lock();
                let lost = std::mem::replace(&mut *tokens, new);
                drop(tokens);
                lost.draining.cancel();
                lost.closed.cancel();
            }
        }
    }
}
