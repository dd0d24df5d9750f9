//! The members of a cluster as child processes. `cluster[at]` is one [`Member`].

mod calls;

use std::net::SocketAddr;
use std::ops::{Deref, DerefMut};

use crate::programs::{SUBJECT, subject};
use crate::{Member, Setup};

/// Dropping it kills the members, and prints their logs if the test has failed.
#[derive(Debug)]
pub struct Cluster(pub Vec<Member>);

impl Cluster {
    /// Short times, so that a test takes seconds.
    pub const SHORT_TIMES: [&'static str; 4] = [
        "--heartbeat-interval=20",
        "--election-timeout=200",
        "--corrupt-check-time=300ms",
        "--log-segment-bytes=1048576",
    ];

    pub fn single(flags: &[&str]) -> Cluster {
        Cluster(Cluster::setup().flags(flags).start_cluster(1))
    }

    pub fn three() -> Cluster {
        Cluster(Cluster::setup().start_cluster(3))
    }

    /// Three members of this build with [`Cluster::SHORT_TIMES`], and these flags for all runs.
    pub fn with_short_times(flags: &[&str]) -> Cluster {
        Cluster(Setup::new().flags(Cluster::SHORT_TIMES).flags(flags).start_cluster(3))
    }

    /// For members of the [`subject`].
    pub fn setup() -> Setup {
        // A member fills four segments with zeros when it starts. etcd has no such flag.
        let small = std::env::var_os(SUBJECT).is_none().then_some("--log-segment-bytes=1048576");
        // The tests end processes, and not the machine: what was written is there again.
        Setup::of(subject()).flags(["--unsafe-no-fsync"]).flags(small)
    }

    pub fn endpoint(&self, index: usize) -> String {
        self[index].client.to_string()
    }

    /// The client address of a member.
    pub fn address(&self, at: usize) -> SocketAddr {
        self[at].client
    }

    /// The members that run and are not paused.
    pub fn running(&self) -> impl Iterator<Item = usize> {
        (0..self.len()).filter(|at| self[*at].is_serving())
    }

    /// The flag with these members.
    pub fn initial_cluster(&self, members: &[usize]) -> String {
        let members: Vec<String> = members.iter().map(|at| self[*at].cluster_entry()).collect();
        format!("--initial-cluster={}", members.join(","))
    }

    /// Starts a member with further flags for this run, and does not wait for it.
    pub fn spawn(&mut self, at: usize, flags: &[&str]) {
        let member = &mut self[at];
        let kept_count = member.setup.flags.len();
        member.setup.flags.extend(flags.iter().map(|&flag| flag.to_owned()));
        member.spawn();
        member.setup.flags.truncate(kept_count);
    }

    /// The same, but waits until it is ready.
    pub fn serve(&mut self, at: usize, flags: &[&str]) {
        self.spawn(at, flags);
        self[at].wait_until_ready();
    }

    /// Starts a member that must end with an error if it may not repair itself, and returns its log.
    pub fn refused(&mut self, at: usize, flags: &[&str]) -> String {
        self.spawn(at, &[flags, &["--auto-repair=false"]].concat());
        let member = &mut self[at];
        assert_eq!(member.wait_for_end(), Some(1), "{}", member.log());
        member.log()
    }

    /// See [`Member::stopped`].
    pub async fn stop(&mut self, at: usize) {
        let stopped = self.0.remove(at).stopped().await;
        self.0.insert(at, stopped);
    }
}

impl Deref for Cluster {
    type Target = [Member];

    fn deref(&self) -> &[Member] {
        &self.0
    }
}

impl DerefMut for Cluster {
    fn deref_mut(&mut self) -> &mut [Member] {
        &mut self.0
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for (at, member) in self.0.iter().enumerate().filter(|_| std::thread::panicking()) {
            eprintln!("the log of m{at}:\n{}", member.log());
        }
    }
}
