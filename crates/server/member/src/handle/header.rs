//! The header of responses.

use state::Revision;

use super::MemberInfo;

/// The header of every response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Header {
    pub cluster_id: u64,
    pub member_id: u64,
    pub revision: i64,
    /// Term of the last entry this member has applied.
    pub raft_term: u64,
}

impl Header {
    /// The same with another revision.
    pub fn at(self, revision: Revision) -> Header {
        Header { revision: revision.0, ..self }
    }
}

impl MemberInfo {
    /// The header of a response with the current revision.
    pub fn header(&self) -> Header {
        self.header_of_read(self.reader.revision())
    }

    /// The header of a response with this revision and the current term.
    pub fn header_of_read(&self, revision: Revision) -> Header {
        self.header_at(revision, self.inspect_cluster(|cluster| cluster.term).0)
    }

    /// The header of a response with this revision.
    pub(super) fn header_at(&self, revision: Revision, raft_term: u64) -> Header {
        Header {
            cluster_id: self.cluster.0,
            member_id: self.member.0,
            revision: revision.0,
            raft_term,
        }
    }
}
