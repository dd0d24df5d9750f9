//! The one decision about a startup: [`decide`] returns the next step from what the process has found and what the others have said.
//!
//! ```text
//! inspect ─▶ decide ─▶ carry the step out ─┐
//!    ▲                                     │
//!    └─────────────────────────────────────┘   until the step is Serve, Stop or Restart
//! ```
//!
//! The server and the simulator both run this loop, and decide nothing themselves. `docs/design/startup.md` shows the function as a table.
//!
//! | file | job |
//! |---|---|
//! | `inputs`, `round` | the files, the flags, and the responses of the others |
//! | `steps`, `reason` | what the shell does next, and why it waits or stops |
//! | `existing`, `loading` | a directory with a usable log |
//! | `admission` | a member that has run, and has no usable log |
//! | `newcomer` | a process without data, and `--initial-cluster-state=new` or `existing` |
//! | `place` | a process that is no member, and `--initial-cluster-state=auto` |
//! | `alone` | `--force-new-cluster` |

mod admission;
mod alone;
mod existing;
mod inputs;
mod loading;
mod newcomer;
mod place;
mod reason;
mod round;
mod steps;
#[cfg(test)]
mod tests;

use replication::places::MemberResponse;
use state::ClusterId;

pub use alone::check_force;
pub use existing::check_restart;
pub use inputs::{
    Fault, Files, Finding, Flags, Found, Founder, InitialState, Listed, Loading, Log, OTHER_LOG,
    Replayed,
};
pub use loading::may_repair;
pub use newcomer::{check_bootstrap, check_join, objections};
pub use reason::{ASKS, Reason, Remedy};
pub use round::{Ask, Purpose, Round, Sender};
pub use steps::{Entry, Replay, Step, Waiting, Warning};

/// `round` has the responses to the last [`Ask`], unless the files have changed since.
pub fn decide(found: &Found, flags: &Flags, round: Option<&Round>) -> Step {
    let inputs = Inputs { found, flags, round };
    let step = match &found.files {
        _ if found.has_etcd_data => Ok(Step::TakeOver),
        Some(files) => existing::decide(inputs, files),
        None => newcomer::decide(inputs),
    };
    step.unwrap_or_else(Step::Stop)
}

#[derive(Clone, Copy)]
struct Inputs<'a> {
    found: &'a Found,
    flags: &'a Flags,
    round: Option<&'a Round>,
}

impl<'a> Inputs<'a> {
    /// The responses of the members of this cluster.
    fn members_of(self, cluster: ClusterId) -> impl Iterator<Item = &'a MemberResponse> {
        self.round
            .into_iter()
            .flat_map(Round::members)
            .filter(move |it| it.report.cluster == cluster)
    }
}

/// An error is a reason to stop.
type Decision = Result<Step, Reason>;
