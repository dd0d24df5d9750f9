//! A [`testkit::Cluster`] of three members, whose failures are errors and not panics.

use std::net::SocketAddr;
use std::ops::Deref;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use metastore_proto::etcdserverpb::{StatusRequest, StatusResponse};
use tempfile::TempDir;
use testkit::PATIENCE;
use tokio::time::{sleep, timeout};

use crate::client::{Connection, method};
use crate::process::Program;

/// The time between two questions whether the members are healthy.
const POLL: Duration = Duration::from_millis(20);
/// A healthy member answers within this time.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// The index of a member.
pub(crate) type Member = usize;

/// A running cluster. Dropping it kills the members.
pub(crate) struct Cluster {
    members: testkit::Cluster,
    _folder: TempDir,
}

/// The cluster has a leader, and all members know it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Leader {
    pub(crate) member: Member,
    /// The ids of all members.
    pub(crate) ids: [u64; 3],
}

impl Cluster {
    /// Starts three members without data.
    pub(crate) fn start(program: &Program, folder: TempDir) -> Result<Cluster> {
        Cluster::with_setup(program.setup(&folder.path().join("data")), folder)
    }

    /// `setup` has its data in `folder`.
    pub(crate) fn with_setup(setup: testkit::Setup, folder: TempDir) -> Result<Cluster> {
        let members = setup.try_start_cluster(3)?;
        Ok(Cluster { members: testkit::Cluster(members), _folder: folder })
    }

    /// The process ids of the members that run.
    pub(crate) fn processes(&self) -> Vec<u32> {
        self.running().map(|member| self.members[member].process().id()).collect()
    }

    pub(crate) fn kill(&mut self, member: Member) {
        self.members[member].discard();
    }

    pub(crate) fn freeze(&mut self, member: Member) {
        self.members[member].pause();
    }

    /// Starts a killed member again.
    pub(crate) fn restart(&mut self, member: Member) -> Result<()> {
        Ok(self.members[member].try_serve()?)
    }

    /// The same in a thread, without waiting until it is ready. The caller keeps the process.
    pub(crate) fn start_again(&self, member: Member) -> JoinHandle<Result<testkit::Member>> {
        let setup = self.members[member].setup.clone();
        std::thread::spawn(move || Ok(setup.try_start()?))
    }

    /// The last entry that a member has applied.
    pub(crate) async fn applied(&self, member: Member) -> Result<u64> {
        let answer = timeout(STATUS_TIMEOUT, status(self.address(member))).await;
        Ok(answer.context("the member does not answer")??.raft_applied_index)
    }

    /// Waits until all members have the same leader and the same data, and returns the leader.
    pub(crate) async fn healthy(&self) -> Result<Leader> {
        let begin = Instant::now();
        loop {
            let mut answers = Vec::new();
            for member in self.running() {
                let answer = timeout(STATUS_TIMEOUT, status(self.address(member))).await;
                answers.extend(answer.ok().and_then(Result::ok));
            }
            if let Some(leader) = agreed(&answers) {
                return Ok(leader);
            }
            ensure!(begin.elapsed() < PATIENCE, "the members are not healthy after {PATIENCE:?}");
            sleep(POLL).await;
        }
    }
}

impl Deref for Cluster {
    type Target = testkit::Cluster;

    fn deref(&self) -> &testkit::Cluster {
        &self.members
    }
}

async fn status(address: SocketAddr) -> Result<StatusResponse> {
    let connection = Connection::open(address).await?;
    connection.call(method::STATUS, &StatusRequest::default()).await
}

/// The leader, if these are the answers of all members and all agree.
fn agreed(answers: &[StatusResponse]) -> Option<Leader> {
    let id = |answer: &StatusResponse| answer.header.as_ref().map_or(0, |header| header.member_id);
    let first = answers.first()?;
    let ids: [u64; 3] = answers.iter().map(id).collect::<Vec<_>>().try_into().ok()?;
    let agrees = |answer: &StatusResponse| {
        (answer.leader, answer.raft_term, answer.raft_applied_index)
            == (first.leader, first.raft_term, first.raft_applied_index)
    };
    let member = ids.iter().position(|id| *id == first.leader)?;
    answers.iter().all(agrees).then_some(Leader { member, ids })
}

/// One connection to each of these members.
pub(crate) async fn connect(
    cluster: &Cluster,
    members: impl Iterator<Item = Member>,
) -> Result<Vec<Connection>> {
    let mut connections = Vec::new();
    for member in members {
        let connection = Connection::open(cluster.address(member)).await;
        connections.push(connection.context("connect to a member")?);
    }
    Ok(connections)
}

#[cfg(test)]
mod tests {
    use metastore_proto::etcdserverpb::ResponseHeader;

    use super::*;

    #[test]
    fn members_agree_if_all_answer_the_same() {
        let answer = |member_id, leader, raft_applied_index| StatusResponse {
            header: Some(ResponseHeader { member_id, ..ResponseHeader::default() }),
            leader,
            raft_applied_index,
            ..StatusResponse::default()
        };
        let healthy = [answer(7, 8, 5), answer(8, 8, 5), answer(9, 8, 5)];
        assert_eq!(agreed(&healthy), Some(Leader { member: 1, ids: [7, 8, 9] }));
        assert_eq!(agreed(&healthy[1..]), None, "one has not answered");
        assert_eq!(agreed(&[answer(7, 8, 5), answer(8, 8, 6), answer(9, 8, 5)]), None);
        assert_eq!(agreed(&[answer(7, 0, 5), answer(8, 0, 5), answer(9, 0, 5)]), None);
    }
}
