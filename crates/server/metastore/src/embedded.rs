//! A member inside another program. [`Member`] is only a handle: the [`supervisor`] owns the threads.

mod flags;
mod supervisor;

use std::path::{Path, PathBuf};

use config::{Listeners, Loaded, Url};
use metastore_client::{Client, Config};
use tempfile::TempDir;

use self::supervisor::{Outcome, Supervisor};

/// A running member.
///
/// Dropping it stops the member without waiting for clients, and blocks until its threads have ended.
#[derive(Debug)]
#[must_use = "a member stops when it is dropped"]
pub struct Member {
    supervisor: Supervisor,
    urls: Listeners,
    data_dir: PathBuf,
}

/// Why a member does not serve, or has no client.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The flags are invalid, or do not allow the call.
    #[error("{0}")]
    Flags(String),
    /// The member could not start, go on or stop. The text has all causes.
    #[error("{0}")]
    Failed(String),
    /// The member was removed from its cluster.
    #[error("the member was removed from its cluster")]
    Removed,
    /// A call of a client has failed.
    #[error(transparent)]
    Client(#[from] metastore_client::Error),
}

impl Member {
    /// Starts a member with the flags of the binary, and returns when it serves.
    ///
    /// That needs a quorum, so the members of a cluster must start concurrently. Dropping the future stops the member.
    ///
    /// # Errors
    /// The flags are invalid, or the member ends before it serves.
    pub async fn start(flags: impl IntoIterator<Item = impl AsRef<str>>) -> Result<Member, Error> {
        let flags = flags.into_iter().map(|flag| flag.as_ref().to_owned()).collect();
        Member::launch(flags::load(flags).map_err(Error::Flags)?, None).await
    }

    /// Starts a member for a test, on free loopback ports and without syncs. Its directory is removed when it ends.
    ///
    /// # Errors
    /// The directory cannot be created, or the member ends before it serves.
    pub async fn temporary() -> Result<Member, Error> {
        Member::temporary_with(Vec::<String>::new()).await
    }

    /// [`Member::temporary`] with further flags, which override its own.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), metastore::Error> {
    /// let member = metastore::Member::temporary_with(["--max-request-bytes=1024"]).await?;
    /// assert!(member.client().await?.put("large", [0; 2048]).await.is_err());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Member::temporary`], or the flags are invalid or name a data directory.
    pub async fn temporary_with(
        flags: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Result<Member, Error> {
        let flags = flags.into_iter().map(|flag| flag.as_ref().to_owned()).collect();
        let folder = TempDir::with_prefix("metastore-");
        let folder = folder
            .map_err(|error| Error::Failed(format!("create a temporary directory: {error}")))?;

        let loaded = flags::temporary(folder.path(), flags).map_err(Error::Flags)?;
        Member::launch(loaded, Some(folder)).await
    }

    async fn launch(loaded: Box<Loaded>, folder: Option<TempDir>) -> Result<Member, Error> {
        let data_dir = loaded.config.data_dir.clone();
        let supervisor = Supervisor::start(loaded, folder);
        let supervisor =
            supervisor.map_err(|error| Error::Failed(format!("start a thread: {error}")))?;
        match supervisor.ready().await {
            Some(urls) => Ok(Member { supervisor, urls, data_dir }),
            None => Err(reason(supervisor.ended().await)),
        }
    }

    /// Connects to this member, without TLS and without a user. For those, give [`Member::client_urls`] to [`Client::connect`].
    ///
    /// The client does not keep the member alive.
    ///
    /// # Errors
    /// All client URLs need TLS, or the member does not respond.
    pub async fn client(&self) -> Result<Client, Error> {
        let Some(url) = self.urls.client.iter().find(|url| !url.is_tls()) else {
            let text =
                "all of --listen-client-urls need TLS: use Client::connect with certificates";
            return Err(Error::Flags(text.to_owned()));
        };
        tokio::select! {
            // After the end, another program may have the port.
            biased;
            reason = self.ended() => Err(reason),
            client = Client::connect(Config::new([url.as_str()])) => Ok(client?),
        }
    }

    /// The URLs on which it listens for clients, with the real port instead of port 0.
    pub fn client_urls(&self) -> Vec<String> {
        self.urls.client.iter().map(Url::to_string).collect()
    }

    /// The URLs on which it listens for peers. Others can join only a member that advertises a fixed port.
    pub fn peer_urls(&self) -> Vec<String> {
        self.urls.peer.iter().map(Url::to_string).collect()
    }

    /// The absolute path of its data directory.
    pub fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    /// Waits until the member has ended by itself, and returns why. It keeps waiting during a restart for a repair. This is cancel safe.
    pub async fn ended(&self) -> Error {
        reason(self.supervisor.ended().await)
    }

    /// Hands over the leadership, finishes the running requests, and waits until the directory and the ports are free.
    ///
    /// # Errors
    /// The member has failed, or its threads do not end within `--stop-timeout`.
    pub async fn stop(self) -> Result<(), Error> {
        self.supervisor.request_stop();
        self.supervisor.ended().await.map_err(Error::Failed)
    }
}

/// Only a removal ends a member without a request and without a failure.
fn reason(outcome: Outcome) -> Error {
    outcome.map_or_else(Error::Failed, |()| Error::Removed)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use config::CompactionBatches;
    use metastore_proto::etcdserverpb::kv_client::KvClient;
    use testkit::client::supersede_versions;
    use tonic::transport::Channel;

    use super::*;

    #[tokio::test]
    async fn the_panic_of_one_member_stops_no_other() {
        let (other, folder) =
            (Member::temporary().await.expect("it starts"), TempDir::new().expect("a folder"));
        let healthy = flags::temporary(folder.path(), Vec::new()).expect("good flags");
        let mut defective = healthy.clone();
        // No flag can set it, and no clock can add it.
        defective.config.compaction_batches =
            Some(CompactionBatches { versions: 1, pause: Duration::MAX });
        let member = Member::launch(defective, None).await.expect("it starts");
        let channel =
            Channel::from_shared(member.client_urls().remove(0)).expect("a URL").connect_lazy();
        let compaction = supersede_versions(channel.clone()).await;
        KvClient::new(channel).compact(compaction).await.expect_err("it is never complete");

        let reason = member.ended().await.to_string();
        assert!(reason.ends_with("the applier panicked"), "{reason}");
        assert_eq!(member.stop().await.expect_err("it has failed").to_string(), reason);
        for member in [other, Member::launch(healthy, None).await.expect("the directory is free")] {
            member.client().await.expect("it serves").put("a", "1").await.expect("it writes");
            member.stop().await.expect("it has not failed");
        }
    }
}
