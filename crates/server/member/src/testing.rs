//! The real member in a temporary directory, for tests of the crates that use it.
//!
//! ```text
//! handle ─▶ relay ─▶ core thread
//! ```
//!
//! The relay is the test's place between requests and the core thread: it counts watch streams, and
//! it lets linearizable reads time out after [`TestMember::lose_leader`], which cannot happen to the
//! only voter of a cluster.

#![allow(clippy::disallowed_methods, reason = "tests have threads of their own")]

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;

use config::Config;
use replication::messages::RaftStatus;
use state::command::Operation;
use state::repair::Cause;
use state::{ClusterId, LogIndex, MemberId, Term};
use storage::data_dir::DataDir;
use telemetry::shutdown::Shutdown;
use tempfile::TempDir;
use watch::HubInput;

use crate::handle::{HandleParts, MemberHandle};
use crate::requests::inbox::{CoreReceiver, CoreSender};
use crate::requests::messages::{ApplierMessage, CoreInput};
use crate::requests::replies::{ReplyBatcher, RequestError};
use crate::startup::Startup;
use crate::startup::open::Running;
use crate::status::SharedStatus;

/// The id that etcd computes for a member with default flags.
pub const MEMBER: MemberId = MemberId(0x8e9e_05c5_2164_694d);

/// A running member. Dropping it stops it.
pub struct TestMember {
    pub handle: MemberHandle,
    pub shutdown: Shutdown,
    status: Arc<SharedStatus>,
    relayed: Arc<Relayed>,
    relay: Option<JoinHandle<()>>,
    running: Option<Running>,
    _directory: TempDir,
}

impl TestMember {
    pub async fn start() -> TestMember {
        TestMember::with(|_| {}).await
    }

    /// Starts a member with default flags but for what `change` does.
    pub async fn with(change: impl FnOnce(&mut Config)) -> TestMember {
        let directory = tempfile::tempdir().expect("a directory");
        let data_dir = format!("--data-dir={}", directory.path().join("member").display());
        let flags = [data_dir.as_str(), "--unsafe-no-fsync", "--log-segment-bytes=4194304"];
        let mut config = Config::from_flags(&flags).expect("good flags").config;
        change(&mut config);
        let running = Startup::run(&config).await.expect("an empty directory can be opened");
        running.become_ready(&config).await.expect("the member is ready");

        let status = Arc::new(SharedStatus::default());
        status.set(&RaftStatus {
            term: Term(running.handle.status().term),
            leader: Some(MEMBER),
            is_leader: true,
            sole_member: true,
            returned_members: 0,
            committed: LogIndex(0),
        });
        // The core thread of the member tells its own status, and not this one.
        status.set_cluster_time(running.handle.cluster_time());
        let relayed = Arc::new(Relayed::default());
        let (core, inbox) = crate::requests::inbox::channel();
        let handle = MemberHandle::new(HandleParts {
            core,
            reader: running.handle.reader().clone(),
            status: Arc::clone(&status),
            peers: running.peers.clone(),
            config: config.clone(),
            admission: Arc::clone(running.handle.admission()),
            cluster: ClusterId(running.handle.header().cluster_id),
            member: running.handle.member_id(),
            started_ms: 1,
        });
        let relay = std::thread::spawn({
            let (relayed, core) = (Arc::clone(&relayed), running.handle.core().clone());
            move || relayed.run(&inbox, &core)
        });

        TestMember {
            handle,
            shutdown: Shutdown::default(),
            status,
            relayed,
            relay: Some(relay),
            running: Some(running),
            _directory: directory,
        }
    }

    /// The number of open watch streams.
    pub fn watch_streams(&self) -> usize {
        self.relayed.watch_streams.load(Ordering::Acquire)
    }

    /// From now on the member knows no leader, and linearizable reads time out.
    pub fn lose_leader(&self) {
        self.relayed.no_leader.store(true, Ordering::Release);
        self.status.set(&RaftStatus::default());
    }

    /// The next command is refused, as by an overloaded member.
    pub fn refuse_next_command(&self) {
        self.relayed.refuses_next.store(true, Ordering::Release);
    }

    /// From now on the member has no vote.
    pub fn become_learner(&self) {
        self.status.is_plain_learner.store(true, Ordering::Release);
    }

    /// From now on the member reports that it needs a repair.
    pub fn need_repair(&self, cause: Cause) {
        self.status.repair.send_modify(|status| status.cause = Some(cause));
    }

    pub fn data_dir(&self) -> Arc<DataDir> {
        Arc::clone(&self.running.as_ref().expect("it runs until it is dropped").data_dir)
    }

    pub async fn propose(&self, operation: Operation) {
        let reply = self.handle.propose(operation).await.expect("served");
        reply.result.expect("not refused");
    }
}

impl Drop for TestMember {
    fn drop(&mut self) {
        self.shutdown.draining.cancel();
        self.shutdown.closed.cancel();
        let _ = self.handle.send(CoreInput::Stop);
        if let Some(relay) = self.relay.take() {
            relay.join().expect("the relay does not panic");
        }
        if let Some(running) = self.running.take() {
            let ended = running.core.join().expect("the core thread does not panic");
            ended.expect("the member does not fail");
        }
    }
}

/// What the relay sees and changes.
#[derive(Default)]
struct Relayed {
    watch_streams: AtomicUsize,
    no_leader: AtomicBool,
    refuses_next: AtomicBool,
}

impl Relayed {
    /// Hands inputs on until the member is told to stop.
    fn run(&self, inbox: &CoreReceiver, core: &CoreSender) {
        let mut streams = BTreeSet::new();
        let single = |input| match input {
            CoreInput::Requests(requests) => requests,
            input => vec![input],
        };
        for input in inbox.iter().flat_map(single) {
            // A stream may leave twice.
            match &input {
                CoreInput::Applier(ApplierMessage::OpenWatch { stream, .. }) => {
                    streams.insert(*stream);
                }
                CoreInput::Applier(ApplierMessage::Watch(_, HubInput::Leave { stream })) => {
                    streams.remove(stream);
                }
                _ => {}
            }
            self.watch_streams.store(streams.len(), Ordering::Release);
            match input {
                CoreInput::ReadBarrier { reply } if self.no_leader.load(Ordering::Acquire) => {
                    let mut batcher = ReplyBatcher::default();
                    batcher.reply(reply, Err(RequestError::Timeout));
                    batcher.send();
                }
                CoreInput::Propose { reply, .. }
                    if self.refuses_next.swap(false, Ordering::AcqRel) =>
                {
                    let mut batcher = ReplyBatcher::default();
                    batcher.reply(reply, Err(RequestError::TooManyRequests));
                    batcher.send();
                }
                CoreInput::Stop => {
                    // A member that has failed takes no messages; `drop` reports why it did.
                    let _ = core.send(CoreInput::Stop);
                    return;
                }
                input => core.send(input).unwrap_or(()),
            }
        }
    }
}
