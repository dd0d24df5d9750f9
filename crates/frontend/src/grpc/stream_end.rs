//! What ends a stream before its client does: the stop of the member, or the loss of its leader.
//!
//! ```text
//! Shutdown ─┬────────────────────▶ streams
//!           └─▶ tokens of LeaderLoss ─▶ streams with `hasleader: true`
//!                 └ cancelled, and replaced by new ones, when there has been no leader for three election timeouts
//! ```
//!
//! Clients that send this header go on with another member. Others wait for the next leader.

use std::sync::{Arc, Mutex, PoisonError};

use api::{Api, EtcdError};
use telemetry::shutdown::Shutdown;
use tokio_util::sync::CancellationToken;

/// Election timeouts without a leader after which the streams of clients end that need one; etcd's number.
const NO_LEADER_SAMPLES: u32 = 3;

/// Ends streams when its token is cancelled.
#[derive(Clone, Debug)]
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

/// The ends of one call, for streams that have no end of their own and for others.
#[derive(Clone, Debug)]
pub(super) struct StreamEnds {
    pub(super) draining: StreamEnd,
    pub(super) closed: StreamEnd,
}

impl StreamEnds {
    /// The ends of calls that need no leader.
    pub(super) fn new(shutdown: &Shutdown) -> StreamEnds {
        StreamEnds::with(shutdown, shutdown)
    }

    fn with(tokens: &Shutdown, shutdown: &Shutdown) -> StreamEnds {
        let end = |token: &CancellationToken, stopping: &CancellationToken| StreamEnd {
            token: token.clone(),
            stopping: stopping.clone(),
        };
        StreamEnds {
            draining: end(&tokens.draining, &shutdown.draining),
            closed: end(&tokens.closed, &shutdown.closed),
        }
    }
}

/// Ends the streams that need a leader when there is none. Clones share everything.
#[derive(Clone)]
pub(super) struct LeaderLoss {
    shutdown: Shutdown,
    /// For the streams that are opened now.
    tokens: Arc<Mutex<Shutdown>>,
}

impl LeaderLoss {
    /// Begins to look for the leader. Called within a runtime.
    pub(super) fn watch(api: Arc<Api>, shutdown: Shutdown) -> LeaderLoss {
        let tokens = Arc::new(Mutex::new(children(&shutdown)));
        let loss = LeaderLoss { shutdown, tokens };
        let (watching, closed) = (loss.clone().run(api), loss.shutdown.closed.clone());
        tokio::spawn(telemetry::supervised::vital(
            "leader-loss",
            closed.run_until_cancelled_owned(watching),
        ));
        loss
    }

    /// The ends of a call.
    pub(super) fn ends(&self, needs_leader: bool) -> StreamEnds {
        if !needs_leader {
            return StreamEnds::new(&self.shutdown);
        }
        let tokens = self.tokens.lock().unwrap_or_else(PoisonError::into_inner);
        StreamEnds::with(&tokens, &self.shutdown)
    }

    async fn run(self, api: Arc<Api>) {
        let mut samples_without_leader: u32 = 0;
        loop {
            tokio::time::sleep(api.config().raft.election).await;
            if api.has_leader() {
                samples_without_leader = 0;
                continue;
            }
            samples_without_leader = samples_without_leader.saturating_add(1);
            if samples_without_leader == NO_LEADER_SAMPLES {
                let new = children(&self.shutdown);
                let mut tokens = self.tokens.lock().unwrap_or_else(PoisonError::into_inner);
                let lost = std::mem::replace(&mut *tokens, new);
                drop(tokens);
                lost.draining.cancel();
                lost.closed.cancel();
            }
        }
    }
}

fn children(shutdown: &Shutdown) -> Shutdown {
    let Shutdown { draining, closed } = shutdown;
    Shutdown { draining: draining.child_token(), closed: closed.child_token() }
}
