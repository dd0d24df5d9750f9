//! What the consensus tells its shell and the other members about a repair. `consensus/data_loss/repair.rs` carries it out.
//!
//! | the member has | remedy | it votes meanwhile |
//! |---|---|---|
//! | wrong data and a sound log | the leader's state | yes |
//! | no room to catch up | it deletes its data, and gets the leader's state | yes |
//! | forgotten what it has acknowledged | a leader registers its directory, and it catches up | no: it is *fenced* |
//! | another history | none | only within its own history |

use std::fmt;

use bytes::Bytes;
use prost::Message;
use state::repair::{Cause, DirectoryId, Registration};
use state::{ClusterId, LogIndex, MemberId};

/// What a data directory knows about its right to vote. The shell keeps it outside the log, which may be lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Directory {
    /// The consensus draws one when it needs one.
    pub id: DirectoryId,
    /// The entry that has registered this id; 0 until this member has applied it.
    pub registered_at: LogIndex,
    /// Why the member must not vote.
    pub fence: Option<Cause>,
}

impl Directory {
    /// A directory that replaces one whose log is lost.
    pub fn fenced(cause: Cause) -> Directory {
        Directory { fence: Some(cause), ..Directory::default() }
    }
}

/// The request of a process without a usable log to become a member again. It has changed no file yet.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Application {
    #[prost(uint64, tag = "1")]
    pub cluster: u64,
    #[prost(uint64, tag = "2")]
    pub member: u64,
    /// The directory that it will create.
    #[prost(message, required, tag = "3")]
    pub directory: Registration,
    #[prost(enumeration = "Cause", tag = "4")]
    pub cause: i32,
}

impl Application {
    pub fn cluster_id(&self) -> ClusterId {
        ClusterId(self.cluster)
    }

    pub fn member_id(&self) -> MemberId {
        MemberId(self.member)
    }
}

/// What is wrong with this member. The default means that nothing is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RepairStatus {
    /// Why it needs a repair.
    pub cause: Option<Cause>,
    /// It does not vote, and serves neither writes nor linearizable reads.
    pub is_fenced: bool,
    /// What keeps it from serving. A member can wait without a cause, if no repair would help.
    pub wait: Option<Wait>,
    /// The members whose logs differ from this one in a committed entry.
    pub other_histories: Vec<MemberId>,
    /// The shell is to delete the saved state, start again from the [`lost_state`](crate::consensus::lost_state), and ask for a
    /// replacement with [`Cause::NoRoom`].
    pub gives_up_state: bool,
}

/// A sentence without its subject, which is the member.
impl fmt::Display for RepairStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.cause, self.wait) {
            (_, None) => write!(f, "waits for no repair"),
            (None, Some(wait)) => write!(f, "cannot serve: {wait}"),
            (Some(cause), Some(wait)) => {
                let state = if self.is_fenced { "is fenced" } else { "needs a repair" };
                write!(f, "{state}, because {cause}; {wait}")
            }
        }
    }
}

/// What a member waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Wait {
    Quorum = 1,
    /// The leader has admitted the repair.
    CatchUp = 2,
    OldDirectory = 3,
    PeerUrl = 4,
    OtherRepair = 5,
    Budget = 6,
    Encryption = 7,
    OtherHistory = 8,
    /// Its last committed entry has no term id.
    Unproved = 9,
    /// Another directory is registered for it. Only a directory that a restore has just made stays in this state.
    Replaced = 10,
    NewerMember = 11,
    /// The leader has logged the repair, and has not applied that yet.
    Admission = 12,
    /// The leader's state does not fit, and it can delete nothing that would change that.
    Room = 13,
    /// It leads without its state.
    Source = 14,
}

impl Wait {
    /// The word for metrics.
    pub fn name(self) -> &'static str {
        match self {
            Wait::Quorum => "quorum",
            Wait::CatchUp => "catch-up",
            Wait::OldDirectory => "old-directory",
            Wait::PeerUrl => "peer-url",
            Wait::OtherRepair => "other-repair",
            Wait::Budget => "budget",
            Wait::Encryption => "encryption",
            Wait::OtherHistory => "other-history",
            Wait::Unproved => "unproved",
            Wait::Replaced => "replaced",
            Wait::Admission => "admission",
            Wait::NewerMember => "newer-member",
            Wait::Room => "room",
            Wait::Source => "source",
        }
    }

    /// Whether only a person can end it.
    pub fn needs_person(self) -> bool {
        use Wait::{Budget, Encryption, OtherHistory, Replaced, Room, Unproved};
        matches!(self, Budget | Encryption | OtherHistory | Unproved | Replaced | Room)
    }
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Wait::Quorum => {
                "it waits for a leader that has a quorum without it: start the other members, or run `metastorectl recover` if \
                 they are lost"
            }
            Wait::Admission => "it waits until the leader has recorded its repair",
            Wait::Room => "the data of the leader does not fit: add disk space, or delete keys and compact",
            Wait::Source => {
                "it has the newest log, and waits until a member with data has caught up with that: start the other members. If they \
                 are lost, stop this one and run `metastorectl recover`, which loses the writes that only this log has"
            }
            Wait::CatchUp => "it is catching up with the leader",
            Wait::OldDirectory => "it waits until the leader no longer hears from its earlier data directory",
            Wait::PeerUrl => "it waits until the leader finds it at the peer URL in `metastorectl member list`",
            Wait::OtherRepair => "it waits for the repair of another member",
            Wait::Budget => {
                "the budget for repairs is used up: check its volume and its release, then run `metastorectl repair allow` with \
                 its name"
            }
            Wait::Encryption => {
                "its earlier data directory was encrypted: start it again with its encryption key"
            }
            Wait::OtherHistory => {
                "another member has another history, and both are kept: stop the members with the wrong one. Once the others have a \
                 leader, if necessary after `metastorectl recover`, move the wrong data directories away, and start those members again"
            }
            Wait::Unproved => {
                "nothing proves that the cluster has all of its data: if it has a leader with that data, stop this member, move its \
                 data directory away, and start it again"
            }
            Wait::Replaced => {
                "it was restored, and other members still run the cluster from before: restore them as well. To return to \
                 that cluster instead, check that it has a leader with the data, then stop this member, move its data directory \
                 away, and start it again"
            }
            Wait::NewerMember => {
                "another member has committed entries that it lacks: if no voter has them, run `metastorectl recover`"
            }
        })
    }
}

/// What a member tells another one outside of raft, once a tick while either of them lacks a leader or needs a repair.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Condition {
    /// The same as in front of a raft message.
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) evidence: Bytes,
    #[prost(uint64, tag = "2")]
    pub(crate) term: u64,
    /// The last entry of its log.
    #[prost(uint64, tag = "3")]
    pub(crate) last: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) last_term: u64,
    #[prost(bool, tag = "5")]
    pub(crate) hears_leader: bool,
    /// It asks for a repair.
    #[prost(enumeration = "Cause", optional, tag = "6")]
    pub(crate) cause: Option<i32>,
    /// It installs a snapshot, or waits for one.
    #[prost(bool, tag = "7")]
    pub(crate) lacks_data: bool,
    /// The last challenge of the receiver. Only the process at the sender's peer URL knows it.
    #[prost(fixed64, tag = "8")]
    pub(crate) echo: u64,
    #[prost(message, optional, tag = "9")]
    pub(crate) verdict: Option<Verdict>,
}

/// What a member has found out about a data directory of another one.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct Verdict {
    #[prost(fixed64, tag = "1")]
    pub(crate) directory: u64,
    #[prost(enumeration = "Wait", tag = "2")]
    pub(crate) wait: i32,
    #[prost(fixed64, tag = "3")]
    pub(crate) challenge: u64,
    /// For an admitted [`Cause::NoRoom`]: a quorum of other voters has sound data and the log up to this entry. Otherwise 0.
    #[prost(uint64, tag = "4")]
    pub(crate) kept_by_others: u64,
    /// The leader has logged the repair, and a quorum of other voters is sound.
    #[prost(bool, tag = "5")]
    pub(crate) has_source: bool,
}
