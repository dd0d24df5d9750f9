//! Finds out, once for each page, whether a quorum confirms the data of this member. If not, the page shows the member's own copy.

use std::time::Duration;

use api::Caller;
use http::StatusCode;
use tokio::time::{timeout, timeout_at};

use crate::{Console, Problem, Result};

/// Election timeouts after startup for which a page waits for the member to become ready. An election takes up to two.
const STARTUP_ELECTIONS: u32 = 3;
/// How long a page waits for the leader: this many election timeouts, but at least the minimum, because a member may be busy.
const LEADER_WAIT_ELECTIONS: u32 = 2;
const LEADER_WAIT_MIN: Duration = Duration::from_secs(2);

/// A form waits for the end of an election. Fails if the member has no data that it may show.
pub(crate) async fn is_confirmed(
    console: &Console,
    caller: &Caller,
    is_form: bool,
) -> Result<bool> {
    let api = console.cluster.default_keyspace();
    let election = api.config().raft.election;
    if !api.is_ready() {
        let deadline = console.started + STARTUP_ELECTIONS * election;
        let has_timed_out = timeout_at(deadline, api.until_ready_or_fenced()).await.is_err();
        let keyspace = console.cluster.route(&mut caller.clone());
        if has_timed_out && console.cluster.has_own_copy(keyspace.as_ref().unwrap_or(api)).await {
            return Ok(false);
        }
        api.until_ready_or_timeout().await.map_err(|error| match api.repair_wait() {
            Some(wait) => Problem::new(StatusCode::SERVICE_UNAVAILABLE, wait),
            None => error.into(),
        })?;
    }
    if !api.has_leader() && !is_form {
        return Ok(false);
    }
    let wait = LEADER_WAIT_MIN.max(LEADER_WAIT_ELECTIONS * election);
    Ok(matches!(timeout(wait, api.check_read(false)).await, Ok(Ok(()))))
}
