//! Deliberate bugs. The simulator must find each of them: this shows that it would also find others like them.
//!
//! ```text
//! if mutants::is(Mutant::VoteNotLogged) { … }      false in every normal build: the compiler removes the branch
//! ```
//!
//! `cargo xtask mutants` builds with the feature `mutants`, switches on one bug at a time, and counts the seeds that the
//! simulator needs. It records the last one in `dev/sim/mutant-seeds.txt`; a new mutant needs a line there.

macro_rules! mutants {
    ($($name:ident: $what:literal,)*) => {
        /// A deliberate bug.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Mutant {
            $(#[doc = $what] $name,)*
        }

        impl Mutant {
            pub const ALL: &[Mutant] = &[$(Mutant::$name,)*];
        }
    };
}

mutants! {
    // The state machine.
    AppliedIndexApart: "The applied index is saved separately",
    RevisionInferred: "Startup infers the revision from keys",
    TombstoneRemovedEarly: "Compaction removes its own revision's tombstone",
    StepsNotUndone: "A restart keeps the steps of an incomplete entry",
    TxnChecksPublished: "Transactions check against the published revision",
    TxnComparesPublished: "Transactions compare with published data",
    EventsTwice: "A change reaches watchers twice",
    WatchIgnoresStart: "A future watcher gets earlier changes",
    WatchGoesBack: "A watcher restarts after lost deliveries",
    WatchMissesSnapshot: "Watchers miss an installed snapshot",
    QuietWatcherCanceled: "Compaction cancels a watcher that missed nothing",
    ProgressNotOrdered: "Progress overtakes queued events",
    UnlistedDeletionsLost: "Watchers miss the deletions that have no event",
    OutboxUnlimited: "Unread watch responses are unbounded",
    SlowStreamLosesEvents: "A full queue drops events",
    ExpiryWithoutTerm: "A deposed leader expires renewed leases",
    MembershipNotSaved: "Saved data lacks the membership",
    SnapshotNotChecked: "Snapshot checksums are ignored",
    KeyspaceIdReused: "A new keyspace gets a deleted one's id",
    KeyspaceWithoutRandomId: "A new keyspace gets a lost one's cluster id",
    TenantsNotReplaced: "Snapshots leave readers of tenants behind",
    PartialDeletionVisible: "A restart publishes half of a deletion",
    QuotaCountsGarbage: "A tenant's quota depends on the sweep",
    RecoveryKeepsRevision: "A recovery reuses the lost revisions",
    LeaseOutlivesRecovery: "Leases from before a recovery can be renewed",
    // The applier.
    WatchMissesRecovery: "Watchers continue across a recovery",
    RenewalInWrongKeyspace: "Forwarded keep-alives reach `default`",
    PublishedLate: "Replies precede the change's visibility",
    InheritedLeaseEndsEarly: "New leaders ignore unlogged renewals",
    RenewalNotLogged: "Keep-alive responses precede the log",
    RequestIdsRepeat: "Request ids repeat after a restart",
    // The consensus.
    AcknowledgedEarly: "Votes and acknowledgements precede the sync",
    VoteNotLogged: "A vote is not logged",
    TermNotDurable: "Entries leave before their term is durable",
    TruncationForgotten: "Acknowledgements of truncated entries count",
    FirstWriteNotAwaited: "Startup trusts the page cache",
    DemotedLeaderStays: "A leader that is demoted goes on leading",
    LineagesMix: "Members of different epochs exchange entries",
    DivergedSurvivorFollows: "A survivor with newer commits joins a recovery",
    RecoveryIgnoresLeader: "A recovery ignores a leader that a survivor reaches",
    AttemptNeverExpires: "An abandoned recovery completes later",
    PreferenceFlaps: "Leadership returns without a growing pause",
    CampaignsWhileInstalling: "A member campaigns while installing a snapshot",
    CampaignsWhileWriting: "A sole voter campaigns with unsynced entries",
    ChangeNotDurable: "A membership change's commit is not synced",
    LeavesAtOnce: "A removed voter stops while still needed",
    LostSnapshotIgnored: "Raft never learns of a lost snapshot",
    TablesNotReplaced: "Snapshots leave stale tables in memory",
    AppliedIndexNotReplaced: "Replacing the data loses the applied index",
    SecondSnapshotDropped: "A snapshot during an installation is dropped",
    SnapshotWithoutLearners: "Snapshots omit learners",
    EarlyAnswerNotCapped: "A response claims an unsynced commit index",
    BacklogUnlimited: "A follower's disk backlog is unbounded",
    ProbeRepeatsEntries: "Each heartbeat repeats the entries of a probe",
    WaitingUnlimited: "Waiting commands are unbounded",
    UnconfirmedUnlimited: "Copies of unconfirmed commands are unbounded",
    UncommittedUnlimited: "Uncommitted entries are unbounded",
    UnappliedUnlimited: "Unapplied entries are unbounded",
    ReadsUnlimited: "Waiting read rounds are unbounded",
    WritesUnlimited: "Concurrent log writes are unbounded",
    ReadContextRepeats: "Two read rounds share a context",
    DuplicateReadIndexConfirmed: "Old acknowledgements confirm a duplicate ReadIndex",
    ReadWithoutRound: "Linearizable reads skip the leadership check",
    AloneTooEarly: "A sole member serves reads before replay",
    LeaderKeepsOwnClock: "New leaders ignore the logged time",
    CommandSentTwice: "A command is forwarded twice",
    CommandTakenForLost: "A possibly committed command is proposed again",
    LateCommandTaken: "Leaders accept commands for earlier terms",
    LateRefusalCounts: "An old rejection fails a resent command",
    LogCutAtNewestState: "The older saved state loses its log",
    DamageTakenForTail: "Startup cuts off corrupted durable records",
    // Members that are silent, or have no vote.
    OpenPortCountsAsAlive: "A change of the membership relies on silent voters",
    RequestCountsAsResponse: "A member that hears nothing counts as alive",
    SilentLearnerPromoted: "A learner that has stopped is promoted",
    LearnerRaisesAlarm: "A learner raises NOSPACE for its quota, disk or memory",
    LearnerAlarmStopsWrites: "The alarm of a learner rejects writes",
    // Repairs.
    TermIdsRepeat: "The id of a term is its number",
    DirectoryIdIgnored: "A replaced data directory still votes",
    FencedMemberVotes: "A member votes before it has caught up",
    RepairBudgetIgnored: "Repairs have no budget",
    ResumesWithoutAll: "Old copies continue although a member is silent",
    // Startups.
    LostLogSetAsideAtOnce: "A member without its log moves its files unadmitted",
    RecoveryMixesHistories: "A survivor without proof keeps its log",
    DatalessVoterForgetsMembers: "A member without its state knows no members",
    StandbyDeletesState: "A standby deletes its state for room",
    AnyLeaderIsSource: "Damaged files go although no member can replace them",
    AnySenderConsents: "A response counts for the member that was asked",
    DatalessVoterForgetsProgress: "A member without its state exposes no old copy",
    RepairStopsQuorum: "A member pauses for a repair while the quorum needs it",
    ForcedWithoutData: "A process without data removes the other members",
    KeysOfOtherClusterIgnored: "Empty members bootstrap beside a restored one",
    AppliesWithoutRoom: "A process that cannot write replaces its directory",

    // Mistakes of operators, and releases that are mixed.
    ExpelsUnknownMembers: "Leaders expel unknown members",
    NewerHistoryIgnored: "An outdated member keeps running",
    ClusterIdIgnored: "Messages of other clusters are accepted",
    DamagedSnapshotSkipped: "Applying continues past a damaged snapshot",
    LevelRaisedEarly: "The format level outruns a member",
    UnknownFieldDropped: "Commands are applied without unknown fields",
    UnknownRejectionEndsTerm: "An unknown rejection stops all forwarding",
}

#[cfg(feature = "mutants")]
mod active {
    use std::cell::Cell;

    use super::Mutant;

    thread_local! {
        /// Of this thread, so that several can be searched for at once.
        static ACTIVE: Cell<Option<Mutant>> = const { Cell::new(None) };
    }

    /// Whether this bug is switched on.
    pub fn is(mutant: Mutant) -> bool {
        ACTIVE.get() == Some(mutant)
    }

    /// Switches on one bug in this thread, or none.
    pub fn switch_to(mutant: Option<Mutant>) {
        ACTIVE.set(mutant);
    }
}

#[cfg(feature = "mutants")]
pub use active::{is, switch_to};

/// Whether this bug is switched on: never in this build.
#[cfg(not(feature = "mutants"))]
#[inline(always)]
pub const fn is(_: Mutant) -> bool {
    false
}
