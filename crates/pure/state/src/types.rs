//! The numbers of the domain, each with its own type so that they cannot be confused.
//!
//! `Revision` counts changes of the key space, `LogIndex` counts entries of the raft log, `Term`
//! counts leaders, `LeaseId` and `MemberId` are ids. Each prints with its name.

use std::fmt;

pub use key_index::{KeyRange, LeaseId, RangeEnd, Revision, Version};

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty), $format:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, $format, self.0)
            }
        }
    };
}

number!(
    /// A position in the raft log, from 1; 0 is "before the first entry".
    LogIndex(u64),
    "log index {}"
);
number!(
    /// A raft term, from 1; 0 before the first.
    Term(u64),
    "term {}"
);
number!(
    /// A member of the cluster; 0 is never a member.
    MemberId(u64),
    "member {:x}"
);
number!(
    /// A cluster; chosen when it is created.
    ClusterId(u64),
    "cluster {:x}"
);
number!(
    /// A keyspace of the cluster. Ids are never reused.
    KeyspaceId(u32),
    "keyspace {}"
);
number!(
    /// One client request in the log, unique among the members of a cluster.
    RequestId(u64),
    "request {:x}"
);
number!(
    /// Cluster time in milliseconds: starts at 0 with the cluster, never decreases, and does not advance
    /// while no member runs. It is independent of any wall clock.
    ClusterTime(u64),
    "cluster time {} ms"
);

impl MemberId {
    /// The part of the id that the ids of its requests contain. It is unique in a cluster.
    pub fn in_requests(self) -> u16 {
        let [low, high, ..] = self.0.to_le_bytes();
        u16::from_le_bytes([low, high])
    }
}

impl RequestId {
    /// The lowest of the bits that contain [`MemberId::in_requests`].
    pub const MEMBER_SHIFT: u32 = 47;

    /// Whether this member has received the request.
    pub fn is_of(self, member: MemberId) -> bool {
        self.0 >> RequestId::MEMBER_SHIFT & 0xffff == u64::from(member.in_requests())
    }
}

impl KeyspaceId {
    /// The keyspace that every cluster has. Its tables are also those of the cluster.
    pub const DEFAULT: KeyspaceId = KeyspaceId(0);

    pub fn is_default(self) -> bool {
        self == KeyspaceId::DEFAULT
    }
}

impl ClusterId {
    /// The cluster id that the clients of a keyspace see. Its tokens and backups carry it, so it must never change.
    pub fn of_keyspace(self, keyspace: KeyspaceId, random_id: u64) -> ClusterId {
        // An odd factor: different keyspaces get different ids, and `default` keeps that of the cluster.
        ClusterId(self.0 ^ random_id ^ u64::from(keyspace.0).wrapping_mul(0x9E37_79B9_7F4A_7C15))
    }
}

impl Term {
    const LINEAGE_SHIFT: u32 = 32;

    /// The upper half of a term. Elections change only the lower half, and each [recovery](crate::recovery) chooses a new lineage.
    /// Members of different lineages exchange no raft messages.
    pub fn lineage(self) -> u64 {
        self.0 >> Term::LINEAGE_SHIFT
    }

    /// Only the entry of a recovery has the first term of a later lineage.
    pub fn is_of_recovery(self) -> bool {
        self.0 > 0 && self == Term::first_of_lineage(self.lineage())
    }

    pub fn first_of_lineage(lineage: u64) -> Term {
        Term(lineage << Term::LINEAGE_SHIFT)
    }
}

/// Identifies an entry: two with the same index and term have the same content.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EntryId {
    pub index: LogIndex,
    pub term: Term,
}
