//! Logs and counts the failures of the connection to one member, which is opened again several times a second.

use prometheus::IntCounter;
use replication::messages::PeerLane;
use state::MemberId;
use telemetry::metrics::METRICS;
use telemetry::metrics::peers::label;

/// Different reasons that are logged until a connection succeeds.
const REASONS_MAX: usize = 8;

pub(super) struct LaneLog {
    from: MemberId,
    to: MemberId,
    /// The lanes fail together, so only one of them reports.
    is_silent: bool,
    /// Those that were logged since the last connection.
    reasons: Vec<String>,
    disconnections: IntCounter,
}

impl LaneLog {
    pub(super) fn new(from: MemberId, to: MemberId, lane: PeerLane) -> LaneLog {
        let disconnections =
            METRICS.peers.disconnections.with_label_values(&[label(from), label(to)]);
        LaneLog {
            from,
            to,
            is_silent: lane != PeerLane::Control,
            reasons: Vec::new(),
            disconnections,
        }
    }

    /// A connection that has worked has ended.
    pub(super) fn lost(&mut self) {
        self.reasons.clear();
        if !self.is_silent {
            self.disconnections.inc();
            tracing::warn!(
                "local-member-id" = label(self.from),
                "remote-peer-id" = label(self.to),
                "lost TCP streaming connection with remote peer"
            );
        }
    }

    /// Logs each reason once: a member that was down may come back with a wrong certificate, or in another cluster. `error` is
    /// etcd's text for it, if scripts wait for that.
    pub(super) fn failed(&mut self, reason: anyhow::Error, error: Option<&str>) {
        let reason = format!("{reason:#}");
        if self.is_silent || self.reasons.len() == REASONS_MAX || self.reasons.contains(&reason) {
            return;
        }
        tracing::warn!(to = %self.to, error, "no connection to another member, trying again: {reason}");
        self.reasons.push(reason);
    }
}
