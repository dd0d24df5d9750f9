//! Deliberate bugs. The simulator must find each of them: this shows that it would also find others like them.
//!
//! ```text
//! if mutants::is(Mutant::VoteNotLogged) { … }      false in every normal build: the compiler removes the branch
//! ```
//!
//! `cargo xtask mutants` builds with the feature `mutants`, switches on one bug at a time, and counts the seeds that the
//! simulator needs. `docs/simulator.md` has the results. Those with a number are bugs that etcd once had.

macro_rules! mutants {
    ($($name:ident: $what:literal,)*) => {
        /// A deliberate bug.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Mutant {
            $(#[doc = $what] $name,)*
        }

        impl Mutant {
            pub const ALL: &[Mutant] = &[$(Mutant::$name,)*];

            /// What is wrong.
            pub fn what(self) -> &'static str {
                match self { $(Mutant::$name => $what,)* }
            }
        }
    };
}

mutants! {
    // The state machine.
    AppliedIndexApart: "The applied index is not in the same batch as the data (etcd 13766)",
    RevisionInferred: "A start takes the newest key for the revision of the store (etcd 17780)",
    TombstoneRemovedEarly: "A compaction removes a deletion at its own revision (etcd 18089, 19179)",
    TxnChecksPublished: "A transaction checks old revisions against what this member has published (etcd 18667)",
    TxnComparesPublished: "A transaction compares with what this member has published",
    EventsTwice: "A change reaches watchers twice (etcd 17247)",
    WatchIgnoresStart: "A watcher that begins in the future gets earlier changes (etcd 20221)",
    WatchGoesBack: "A watcher begins again after deliveries were lost (etcd 15271)",
    WatchMissesSnapshot: "Watchers are not told that a snapshot has replaced the data",
    ProgressNotOrdered: "Progress is reported before the changes that wait in the queue (etcd 15220)",
    OutboxUnlimited: "Changes are written for a client that does not read",
    SlowStreamLosesEvents: "Changes for a full queue are dropped (etcd 17529)",
    ExpiryWithoutTerm: "A deposed leader can end a lease that the new one has renewed (etcd 15247)",
    MembershipNotSaved: "The membership is not saved with the data",
    SnapshotNotChecked: "The checksums of a snapshot are ignored (etcd 20271)",
    // The applier.
    PublishedLate: "Replies and events come before readers see the change",
    InheritedLeaseEndsEarly: "A new leader does not allow for renewals that were not logged",
    RenewalNotLogged: "A keep-alive is answered before its renewal is in the log",
    RequestIdsRepeat: "A member uses the request ids of its last run again",
    // The consensus.
    AcknowledgedEarly: "Votes and acknowledgements leave before they are durable (etcd 14370)",
    VoteNotLogged: "A vote is not written to the log",
    TermNotDurable: "A leader sends entries before its term is durable",
    TruncationForgotten: "Acknowledgements of truncated entries reach raft, and refusals overtake the disk",
    FirstWriteNotAwaited: "A start trusts a log that may be only in the page cache",
    CampaignsWhileInstalling: "A member campaigns before the snapshot that it has received is installed",
    CampaignsWhileWriting: "A lone voter campaigns while entries are on their way to the disk",
    ChangeNotDurable: "The commit index of a membership change is not made durable",
    LeavesAtOnce: "A removed voter stops although others need it",
    LostSnapshotIgnored: "Raft is not told that a snapshot was lost",
    TablesNotReplaced: "A snapshot replaces the keys, but not the members, users and alarms in memory (etcd 14571)",
    AppliedIndexNotReplaced: "The applied index is lost when the files of the data are replaced (etcd 14685)",
    SecondSnapshotDropped: "A snapshot that arrives while another one is installed is dropped (etcd 18055)",
    SnapshotWithoutLearners: "A snapshot does not name the learners",
    EarlyAnswerNotCapped: "An answer that overtakes the disk claims a commit index that is not on it",
    BacklogUnlimited: "A follower takes entries although its disk is far behind",
    WaitingUnlimited: "Commands without a place in the log are taken without a limit",
    UnconfirmedUnlimited: "A member keeps copies of its commands without a limit",
    UncommittedUnlimited: "A leader adds entries although no majority takes them",
    UnappliedUnlimited: "A leader adds entries although its applier is far behind",
    ReadsUnlimited: "Rounds of reads wait without a limit",
    WritesUnlimited: "Log writes are begun while others are in flight, without a limit",
    ReadContextRepeats: "Two rounds of reads use the same context (etcd 20418)",
    DuplicateReadIndexConfirmed: "A ReadIndex request that arrives twice is confirmed by old acknowledgements",
    ReadWithoutRound: "A linearizable read does not ask whether its member still leads",
    AloneTooEarly: "A lone member serves reads before it has applied its log",
    LeaderKeepsOwnClock: "A new leader continues with its own clock instead of the time in its log",
    CommandSentTwice: "A command is sent to the leader twice",
    CommandTakenForLost: "A command is proposed again although it may still be committed",
    LateCommandTaken: "A leader takes commands that were sent to the leader of an earlier term",
    LateRefusalCounts: "A refusal of an earlier term counts for a command that was sent again",
    LogCutAtNewestState: "The log is cut at the newest saved state, although an older one may be needed",
    DamageTakenForTail: "A start cuts off damaged records that were durable",
    // Mistakes of operators, and releases that are mixed.
    ExpelsUnknownMembers: "A leader tells members that it does not know that they were removed",
    NewerHistoryIgnored: "A member goes on although another one knows a newer history of it",
    ClusterIdIgnored: "A member takes messages of another cluster",
    DamagedSnapshotSkipped: "A member keeps its older data if a received snapshot is damaged, and applies later entries to it",
    LevelRaisedEarly: "The format level is raised although a member cannot read it",
    UnknownFieldDropped: "A command is applied without a field that the member does not know",
    UnknownRejectionEndsTerm: "A follower forwards nothing for the rest of the term after a rejection that it does not know",
    TimerLostOnMove: "The timer of the applier does not move with it to its own thread",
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
