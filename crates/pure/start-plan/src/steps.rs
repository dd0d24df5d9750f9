//! What the shell does next.

use state::members::Member;
use state::repair::{Cause, DirectoryId};
use state::{ClusterId, MemberId};

use super::{Ask, Reason, Round};
use replication::identity::{Place, Superseded};
use replication::places::Response;
use replication::recovery::{Position, Stage, plan_id};
use replication::repair::Application;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Take over the data of etcd.
    TakeOver,
    /// Find the members in DNS or in a discovery service.
    Discover,
    Ask(Ask),
    /// Unlock the files, show the reason, and ask. Record the [`objections`](super::objections), and change nothing else.
    Wait(Waiting),
    /// Create the directory and the log of a founder. Ignore `--force-new-cluster` from then on.
    Bootstrap,
    /// Set all files aside, and create an empty log for this member.
    Enter(Entry),
    /// Finish setting the files aside.
    FinishMove,
    /// Record that a recovery has lost this directory.
    MarkSuperseded(Superseded),
    /// Move the files of an earlier epoch away.
    LeaveEpoch,
    /// Replace the marks with a fence, behind which the member may run.
    Fence,
    /// Delete the state, as a leader has decided.
    GiveUpState,
    /// Copy the state to the engine in the flags.
    Convert,
    /// Remove the marks that no step has acted on, load the state and replay the log.
    Load {
        replay: Replay,
        /// The state counts as lost if the snapshot that the log continues after is damaged.
        may_repair: bool,
    },
    Serve(Option<Warning>),
    /// Start the program again, with RocksDB.
    Restart,
    Stop(Reason),
}

/// What becomes of the entries that the saved state lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replay {
    /// The startup applies them.
    Now,
    /// The running member applies them. It can vote and respond while it waits for room, and a startup cannot.
    Deferred,
    /// The saved state is not used. Unless the log has all entries, the member starts from its end,
    /// and asks the leader for its state.
    StateLost,
}

/// The member that an empty directory becomes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub cluster: ClusterId,
    pub member: MemberId,
    /// Set if the member has run before. It starts fenced, with the directory that was admitted.
    pub admission: Option<(Cause, DirectoryId)>,
    pub members: Vec<Member>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Waiting {
    pub reason: Reason,
    pub ask: Ask,
    /// What it tells the others: the cluster that it would bootstrap, or `None` if it has data.
    pub without_data: Option<ClusterId>,
    /// The member that it is, if it knows that. It then responds to the survey for a recovery.
    pub member: Option<(ClusterId, MemberId)>,
}

/// What an operator should know about a member that starts.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Warning {
    #[error(
        "--force-new-cluster: {0} has a longer log, whose further writes are lost: keep its data directory"
    )]
    LongerLog(MemberId),
    #[error(
        "the data directory overrides --initial-cluster: it belongs to a cluster without {0}. If this member is to form a new cluster \
         with them, stop it and move its data directory away"
    )]
    OtherMembers(String),
}

impl Step {
    /// Whether the responses that are still on their way cannot change it.
    pub fn is_final(&self, round: &Round) -> bool {
        // A response without a position does not say who leads.
        round.members().all(|it| it.position.is_some())
            && matches!(self, Step::Enter(Entry { admission: Some(_), .. }) | Step::Load { .. })
    }
}

impl Entry {
    /// Of a member that has never run.
    pub(super) fn new(place: Place<'_>) -> Entry {
        let Place { report, member, .. } = place;
        Entry { cluster: report.cluster, member, admission: None, members: report.members.clone() }
    }
}

impl Waiting {
    /// What it tells the survey for a recovery. It promises to take part in every plan that it is shown, and does so once the source has
    /// registered its directory. Without an application it takes no part.
    pub fn position(
        &self,
        round: Option<&Round>,
        plan: Option<&state::recovery::Recovery>,
    ) -> Position {
        let directory = self.ask.application.map(|Application { directory, .. }| directory);
        let member = self.member.map_or(0, |(_, member)| member.0);
        let responses = round.iter().flat_map(|round| round.responses.values());
        let contacts = responses.filter_map(|response| match response {
            Response::Member(it)
                if Some(it.report.cluster) == self.member.map(|(cluster, _)| cluster) =>
            {
                it.position.as_ref()
            }
            _ => None,
        });
        let plan = plan.filter(|plan| {
            directory.is_some() && plan.directories.get(&member) == directory.as_ref()
        });
        Position {
            member,
            directory,
            spare_directory: directory.filter(|_| self.without_data.is_none()),
            is_fenced: true,
            is_leaving: directory.is_none(),
            lacks_mount: matches!(self.reason, Reason::Unmounted(_)),
            can_rehearse: true,
            plan: plan.map(plan_id),
            stage: Stage::Rehearsed.into(),
            contacts: contacts.map(|it| it.contact(true)).collect(),
            ..Position::default()
        }
    }
}
