//! Members for the tests of `metastore-client`.

use std::ops::{Deref, DerefMut};

use metastore_client::{Client, Config};

use crate::programs::{SUBJECT, subject};
use crate::{Member, PATIENCE, Setup};

/// Members of the [`subject`], and a client for all of them.
#[derive(Debug)]
pub struct Cluster(pub Vec<Member>);

impl Cluster {
    pub fn single(flags: &[&str]) -> Cluster {
        Cluster(Cluster::setup().flags(flags).start_cluster(1))
    }

    pub fn three() -> Cluster {
        Cluster(Cluster::setup().start_cluster(3))
    }

    pub fn setup() -> Setup {
        // A member fills four segments with zeros when it starts. etcd has no such flag.
        let small = std::env::var_os(SUBJECT).is_none().then_some("--log-segment-bytes=1048576");
        // The tests end processes, and not the machine: what was written is there again.
        Setup::of(subject()).flags(["--unsafe-no-fsync"]).flags(small)
    }

    /// Kills a single member, and starts it again. A read then finds that the connection is broken, and is repeated; a write
    /// would be interrupted.
    pub async fn restart(&mut self, client: &Client) {
        self[0].kill();
        self[0].serve();
        client.maintenance().status().await.expect("the member is ready again");
    }

    pub fn endpoint(&self, index: usize) -> String {
        self[index].client.to_string()
    }

    /// For all members.
    pub fn config(&self) -> Config {
        Config::new(self.iter().map(|member| member.client.to_string())).request_timeout(PATIENCE)
    }

    pub async fn client(&self) -> Client {
        Client::connect(self.config()).await.expect("the members are ready")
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
