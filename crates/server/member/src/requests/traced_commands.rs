//! Commands whose requests are traced by another member.
//!
//! ```text
//! member that got the request ── Traced, then the command ─▶ this member: log, sync, replicate, apply ─▶ spans of the same trace
//! ```
//!
//! A command that is never applied, or was applied before its message came, is forgotten after a while.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use replication::peer::TracedRequest;
use state::RequestId;
use telemetry::stages::{CommandTimes, LogTimes};
use telemetry::traces::{self, SpanId};

/// Commands of other members whose requests are traced and that are not applied yet. Further ones have no spans.
const TRACED_COMMANDS_MAX: usize = 1024;

/// How long such a command may take until it is applied. Most requests time out earlier.
const TRACED_COMMAND_WAIT_MAX: Duration = Duration::from_secs(10);

/// The commands that have not been applied yet.
#[derive(Debug, Default)]
pub(crate) struct TracedCommands(HashMap<RequestId, TracedCommand>);

#[derive(Debug)]
struct TracedCommand {
    /// The span of the request at the other member.
    request: SpanId,
    announced: Instant,
}

impl TracedCommands {
    pub(crate) fn add(&mut self, traced: TracedRequest, now: Instant) {
        let TracedRequest { request, trace_id, span_id } = traced;
        if self.0.len() < TRACED_COMMANDS_MAX {
            let command = TracedCommand { request: SpanId { trace_id, span_id }, announced: now };
            self.0.insert(request, command);
        }
    }

    /// Sends the spans of a command, if it is traced.
    pub(crate) fn applied(&mut self, request: RequestId, log: Option<LogTimes>, applied: Instant) {
        if self.0.is_empty() {
            return;
        }
        if let Some(TracedCommand { request, announced }) = self.0.remove(&request)
            && let Some(log) = log
        {
            traces::record_command(request, &CommandTimes { submitted: announced, log, applied });
        }
    }

    pub(crate) fn expire(&mut self, now: Instant) {
        self.0.retain(|_, command| {
            now.saturating_duration_since(command.announced) < TRACED_COMMAND_WAIT_MAX
        });
    }
}

#[test]
fn commands_that_are_never_applied_are_forgotten() {
    let mut commands = TracedCommands::default();
    let now = Instant::now();
    for request in 0..2 * TRACED_COMMANDS_MAX as u64 {
        let traced = TracedRequest { request: RequestId(request), trace_id: 1, span_id: 2 };
        commands.add(traced, now);
    }
    assert_eq!(commands.0.len(), TRACED_COMMANDS_MAX);
    commands.applied(RequestId(0), None, now);
    commands.expire(now);
    assert_eq!(commands.0.len(), TRACED_COMMANDS_MAX - 1);
    commands.expire(now + TRACED_COMMAND_WAIT_MAX);
    assert_eq!(commands.0.len(), 0);
}
