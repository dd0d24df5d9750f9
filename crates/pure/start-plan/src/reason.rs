//! Every reason for which a member waits or stops at its startup, or waits for a repair. Each has one text and one remedy.
//!
//! The log, `/readyz`, `explain` and the console show these texts. Those that etcd has begin as
//! etcd's. A text that does not say what to do needs a row in `docs/repair.md`.

use state::MemberId;
use state::format_level::LevelTooHigh;
use state::repair::Cause;

use replication::identity::{Outdated, Superseded};
use replication::repair::{RepairStatus, Wait};

/// The text of [`Reason::Asking`] without its subject.
pub const ASKS: &str = "asks the other members";

/// What an operator does if the members that run do not fit `--initial-cluster`.
const MUST_FIT: &str =
    "add this member with `metastorectl member add`, and set --initial-cluster to what it prints";
const MAY_LACK_VOLUME: &str = "If it has run before, first check that its volume is mounted";

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Reason {
    #[error("this member {}", fenced(*.cause, *.wait))]
    Repair { cause: Cause, wait: Wait },
    #[error(
        "{0}. If --wal-dir is not mounted, mount it. If that disk is lost, first check that the other members have a leader with \
         the data, and only then move the data directory away. If they have lost their data too, stop this member and salvage its \
         files with `metastore repair`"
    )]
    Unmounted(String),
    #[error("this process {ASKS}")]
    Asking,
    #[error(
        "{0} has had data of this cluster: start that member, or run `metastorectl recover` at one that has the data. To start over \
         and give up that data, start it with an empty data directory"
    )]
    Objection(String),
    #[error(
        "{0} is starting, and does not know all members yet: if that lasts, start the other members, or see \
         docs/repair.md#lost-quorum"
    )]
    Starting(String),
    #[error(
        "{0} has data under another cluster id, as after a restore: restore the same backup for this member, or start it with \
         --initial-cluster-state=existing"
    )]
    OtherCluster(String),
    #[error(
        "{url} may have data, and does not respond ({error}): start all members in --initial-cluster"
    )]
    Silent { url: String, error: String },
    #[error(
        "{0} has another --initial-cluster or --initial-cluster-token: give all new members the same"
    )]
    OtherFlags(String),
    #[error(
        "{0} has data, and no member with a quorum responds: start the other members, or run `metastorectl recover` if they are lost"
    )]
    DataWithoutQuorum(String),
    #[error("no member with a quorum responds")]
    NoQuorum,
    #[error(
        "the cluster has no place for its peer URL: open one with `metastorectl member apply`. If a listed member \
         has formed a cluster of its own by mistake, see docs/operations/explain.md#different-clusters"
    )]
    NoPlace,
    #[error("two clusters list its peer URL: stop the members of the wrong one")]
    TwoClusters,
    #[error(
        "nothing proves that the cluster has all of its data: if it has a leader with that data, stop this process, move its data \
         directory away or delete its volume, and start it again"
    )]
    Unproved,
    #[error(
        "{0} has lost its data, and a repair needs format level 4 and --auto-repair: run `metastorectl member remove` and \
         `metastorectl member apply`"
    )]
    NoRepair(MemberId),
    /// The text is the error of the disk.
    #[error("{0}: mount its volume, let the member write to it, or free some disk space")]
    Unwritable(String),

    /// The text is the error of the settings.
    #[error("{0}")]
    Flags(String),
    #[error(
        "the first start of this member was interrupted, and the flags --initial-* have changed since: start it with the earlier \
         flags, or with a new data directory"
    )]
    FlagsChanged,
    #[error(
        "{0} has already been bootstrapped, and its data directory was lost or emptied since: remove it from the \
         cluster with `metastorectl member remove`, add it again with `metastorectl member add`, and start it with \
         --initial-cluster-state=existing"
    )]
    AlreadyBootstrapped(MemberId),
    #[error(
        "the members in --initial-cluster run a cluster already, which this member would not join: start it with \
         --initial-cluster-state=existing. If `metastorectl member list` does not show it, add it first with \
         `metastorectl member add`"
    )]
    ClusterExists,
    #[error(
        "cannot fetch cluster info from peer urls: could not retrieve cluster information from the given URLs: \
         --initial-cluster-state is existing, but no other member in --initial-cluster answers"
    )]
    NoResponse,
    /// The text says how the members differ from those in `--initial-cluster`.
    #[error("error validating peerURLs {0}: {MUST_FIT}. {MAY_LACK_VOLUME}")]
    Misfit(String),
    #[error(
        "incompatible with current running cluster: its members are etcd, and a member of MetaStore cannot join them"
    )]
    Etcd,
    #[error(
        "membership: too many learner members in cluster: start this member with the --max-learners of the others"
    )]
    TooManyLearners,
    #[error("this member cannot take part in its cluster: {0}")]
    Level(LevelTooHigh),
    #[error(
        "--force-new-cluster: other members of this cluster still run, and have a quorum with or without this one: start it without \
         this flag, or stop them for good first"
    )]
    NotAlone,
    #[error(
        "--force-new-cluster: this member has no data: use a member that has some, or restore a \
         backup. {MAY_LACK_VOLUME}"
    )]
    NothingToForce,
    #[error(
        "--rejoin: no member responds at the URLs of --rejoin: start this one again when they can be reached, or without the flag if it \
         has rejoined already"
    )]
    RejoinSilent,
    #[error("--rejoin={url}: {error}")]
    RejoinRefused { url: String, error: String },
    #[error("this member was removed from its cluster and has stopped")]
    Removed,
    #[error(transparent)]
    Outdated(#[from] Outdated),
    #[error(transparent)]
    Superseded(#[from] Superseded),
    /// The finding is the text of one of the two reasons above.
    #[error("an earlier run with {path} has found that {finding}")]
    Marked { path: String, finding: String },
    #[error(
        "the member in {path} must not vote, because {cause}: start it without --auto-repair=false, or replace it with \
         `metastorectl member remove` and `metastorectl member add`"
    )]
    RepairDisabled { path: String, cause: Cause },
    /// The text is the error of the engine.
    #[error("--force-new-cluster: {0}: free some disk space")]
    NoRoom(String),
    /// No other member can repair the files. The text is their error.
    #[error("{0}")]
    Damage(String),
}

/// What ends a [`Reason`]. The simulator's operator acts on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Remedy {
    /// None: it ends by itself.
    Patience,
    /// Start the other members. If they are lost, recover.
    StartOthers,
    /// Start the other members. If they are lost, stop this one and recover.
    RecoverWithout,
    /// Mount the disk. If it is lost and no leader has the data, salvage the files.
    Mount,
    /// Run `repair allow`.
    AllowRepair,
    /// Add disk space.
    AddSpace,
    /// Give it a writable volume with free space.
    MakeWritable,
    /// Correct the settings, or install a newer release.
    CorrectSettings,
    /// Stop the other process of this member.
    StopClone,
    /// Choose one history. Once it has a leader, move the other directories away. Keep them.
    ChooseHistory,
    /// Restore the other members too. Or, if they have a leader, move its directory away.
    RestoreOthers,
    /// Restore this member too, or let it join.
    Join,
    /// Open a place.
    OpenPlace,
    /// Remove the member, and add it again with a new directory. Keep the old one.
    Replace,
    /// Start it with `--rejoin`, which keeps its files.
    Rejoin,
    /// Replace the member if others have the data. Otherwise salvage it, or restore a backup.
    Salvage,
}

impl From<LevelTooHigh> for Reason {
    fn from(error: LevelTooHigh) -> Reason {
        Reason::Level(error)
    }
}

fn fenced(cause: Cause, wait: Wait) -> RepairStatus {
    RepairStatus {
        cause: Some(cause),
        is_fenced: true,
        wait: Some(wait),
        ..RepairStatus::default()
    }
}

impl Reason {
    pub fn remedy(&self) -> Remedy {
        use Reason as R;
        match self {
            R::Repair { wait, .. } => Remedy::of(*wait),
            R::Asking => Remedy::Patience,
            R::Unmounted(_) => Remedy::Mount,
            R::NoRoom(_) => Remedy::AddSpace,
            R::Unwritable(_) => Remedy::MakeWritable,
            R::Objection(_)
            | R::Starting(_)
            | R::Silent { .. }
            | R::DataWithoutQuorum(_)
            | R::NoQuorum
            | R::NoResponse
            | R::RejoinSilent => Remedy::StartOthers,
            R::OtherCluster(_) => Remedy::Join,
            R::NoPlace => Remedy::OpenPlace,
            R::TwoClusters | R::Unproved => Remedy::ChooseHistory,
            R::OtherFlags(_)
            | R::Flags(_)
            | R::FlagsChanged
            | R::Misfit(_)
            | R::Etcd
            | R::TooManyLearners
            | R::Level(_)
            | R::NotAlone
            | R::NothingToForce
            | R::RejoinRefused { .. }
            | R::RepairDisabled { .. } => Remedy::CorrectSettings,
            R::NoRepair(_)
            | R::AlreadyBootstrapped(_)
            | R::ClusterExists
            | R::Removed
            | R::Outdated(_)
            | R::Marked { .. } => Remedy::Replace,
            R::Superseded(_) => Remedy::Rejoin,
            R::Damage(_) => Remedy::Salvage,
        }
    }

    /// The status of a member that waits for its admission; `None` for any other reason.
    pub fn repair_status(&self) -> Option<RepairStatus> {
        let Reason::Repair { cause, wait } = self else { return None };
        Some(fenced(*cause, *wait))
    }
}

impl Remedy {
    pub fn of(wait: Wait) -> Remedy {
        match wait {
            Wait::CatchUp | Wait::Admission | Wait::OtherRepair => Remedy::Patience,
            Wait::Quorum | Wait::NewerMember => Remedy::StartOthers,
            Wait::OldDirectory => Remedy::StopClone,
            Wait::PeerUrl | Wait::Encryption => Remedy::CorrectSettings,
            Wait::Budget => Remedy::AllowRepair,
            Wait::OtherHistory | Wait::Unproved => Remedy::ChooseHistory,
            Wait::Replaced => Remedy::RestoreOthers,
            Wait::Room => Remedy::AddSpace,
            Wait::Source => Remedy::RecoverWithout,
        }
    }
}
