//! Waits until a new member has decided the versions of its cluster and of its storage.
//!
//! etcd decides them in two background tasks, usually at its first commit. On a busy machine a task misses that event, and tries
//! again four seconds later. Until then etcd reports other versions, refuses downgrades, and a new member may refuse to join.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::{Member, PATIENCE, http1};

const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Member {
    /// Waits until the cluster and the storage have the version of the server. The peer port must have no TLS.
    ///
    /// # Errors
    /// If the member does not respond, or does not decide in time.
    pub fn wait_for_versions(&self) -> Result<()> {
        // etcd finds the version of its storage only after it has committed a batch.
        let delays_commits =
            self.setup.flags.iter().any(|flag| flag.starts_with("--backend-batch-interval"));
        let names: &[&str] =
            if delays_commits { &["etcdcluster"] } else { &["etcdcluster", "storage"] };
        let deadline = Instant::now() + PATIENCE;
        loop {
            let response =
                http1::try_send(self.peer_port, "GET /version", "", "").context("GET /version")?;
            let versions: Value = serde_json::from_str(&response.body).context("parse /version")?;
            let minor = |name: &str| Some(versions[name].as_str()?.rsplit_once('.')?.0);
            // Before 3.6, etcd has no field for the storage.
            if names
                .iter()
                .all(|name| versions[name].is_null() || minor(name) == minor("etcdserver"))
            {
                return Ok(());
            }
            ensure!(Instant::now() < deadline, "the versions are not decided: {versions}");
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::TcpListener;

    use serde_json::json;

    use super::*;
    use crate::Setup;

    /// How many of these responses the wait for a member with these flags reads.
    fn responses_read(flags: &[&str], responses: Vec<Value>) -> usize {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let port = listener.local_addr().expect("its address").port();
        let (sender, requests) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            for body in responses {
                let (mut socket, _) = listener.accept().expect("a connection");
                BufReader::new(&socket).lines().map_while(Result::ok).find(String::is_empty);
                sender.send(()).expect("the test runs");
                write!(socket, "HTTP/1.1 200 OK\r\n\r\n{body}").expect("the response is sent");
            }
        });
        let member = Setup::of("etcd").ports(port, port).flags(flags).build();
        member.wait_for_versions().expect("they are decided");
        requests.try_iter().count()
    }

    #[test]
    fn the_wait_ends_when_cluster_and_storage_have_the_version_of_the_server() {
        let stages = [
            ("not_decided", "unknown"),
            ("3.0.0", "3.5.0"),
            ("3.7.0", "unknown"),
            ("3.7.0", "3.5.0"),
            ("3.7.0", "3.7.0"),
        ];
        let responses = stages.map(|(cluster, storage)| {
            json!({"etcdserver": "3.7.5", "etcdcluster": cluster, "storage": storage})
        });
        assert_eq!(responses_read(&[], responses.to_vec()), 5);
        assert_eq!(responses_read(&["--backend-batch-interval=1h"], responses.to_vec()), 3);
    }

    #[test]
    fn an_older_etcd_has_only_a_cluster_version() {
        let response = |cluster| json!({"etcdserver": "3.5.21", "etcdcluster": cluster});
        assert_eq!(responses_read(&[], vec![response("not_decided"), response("3.5.0")]), 2);
    }
}
