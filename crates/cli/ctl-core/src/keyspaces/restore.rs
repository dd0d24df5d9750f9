//! Sends a database of etcd to a running cluster, as the data of a keyspace.
//!
//! ```text
//! check the file ─▶ begin ─▶ part 0 ─▶ part 1 ─▶ … ─▶ finish: clients reach the new keyspace instead of the old one
//!                     └─────── a failure ───────▶ delete the unfinished restore
//! ```

use std::time::Duration;

use metastore_client::{Client, Error, Reason};
use metastore_proto::metastore::v1 as own_pb;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use super::etcd_file::EtcdFile;
use super::{delete, keyspace_of, rejected};
use crate::calls::Call as _;
use crate::failure::Failure;
use crate::output::{Progress, Unit, say};

/// How long a request is repeated: enough for an election, or for the restart of a single member.
const OUTAGE_MAX: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// How a restored keyspace replaces the old one; see [`own_pb::KeyspaceRestoreFinishRequest`].
#[derive(Clone, Copy)]
pub struct Ending {
    pub follow: bool,
    pub only_if_unused: bool,
}

/// A keyspace that no client reaches yet.
pub struct UnfinishedRestore<'a> {
    client: &'a Client,
    name: &'a str,
    id: u32,
    parts_count: u64,
}

impl<'a> UnfinishedRestore<'a> {
    /// Without `replace`, it fails if the keyspace exists.
    pub async fn begin(
        client: &'a Client,
        name: &'a str,
        settings: own_pb::KeyspaceSettings,
        replace: bool,
    ) -> Result<UnfinishedRestore<'a>, Failure> {
        let (name_sent, settings) = (name.to_owned(), Some(settings));
        let request = own_pb::KeyspaceRestoreBeginRequest { name: name_sent, settings, replace };
        let id = keyspace_of(retry(|| request.clone().send_to(client)).await)?.id;
        Ok(UnfinishedRestore { client, name, id, parts_count: 0 })
    }

    /// Sends all parts. The next one is read while the cluster applies one.
    pub async fn send(&mut self, file: EtcdFile) -> Result<(), Failure> {
        let progress = Progress::new("write", Unit::Items("entries"), file.entries_count());
        let (sender, mut parts) = mpsc::channel(1);
        let read = move || file.read_parts(&mut |part| sender.blocking_send(part).is_ok());
        let reader = tokio::task::spawn_blocking(read);
        while let Some(entries) = parts.recv().await {
            let entries_count = entries.len() as u64;
            let (client, id, number) = (self.client, self.id, self.parts_count);
            let request = own_pb::KeyspaceRestorePartRequest { id, number, entries };
            retry(|| request.clone().send_to(client)).await.map_err(failed_step)?;
            self.parts_count += 1;
            progress.add(entries_count);
        }
        reader.await.expect("reading does not panic")
    }

    /// Lets clients reach the keyspace if `sent` is a success. After a failure, it deletes the parts.
    pub async fn end(
        self,
        sent: Result<(), Failure>,
        ending: Ending,
    ) -> Result<own_pb::Keyspace, Failure> {
        let finished = match sent {
            Ok(()) => self.finish(ending).await,
            Err(failure) => Err(failure),
        };
        // After `DISCARDED`, an unfinished restore of this name belongs to another program.
        if finished.as_ref().is_err_and(|failure| failure.message() != DISCARDED)
            && let Err(error) = delete(self.client, self.name, true).await
            && error.reason() != Some(Reason::KeyspaceNotFound)
        {
            let name = self.name;
            say(format_args!(
                "Warning: an unfinished restore may be left: run `keyspace delete {name} --unfinished-restore`"
            ));
        }
        finished
    }

    async fn finish(&self, ending: Ending) -> Result<own_pb::Keyspace, Failure> {
        let _progress = Progress::new("finish", Unit::Bytes, 0);
        let (id, parts, Ending { follow, only_if_unused }) = (self.id, self.parts_count, ending);
        let request = own_pb::KeyspaceRestoreFinishRequest { id, parts, follow, only_if_unused };
        match retry(|| request.send_to(self.client)).await {
            Ok(response) => keyspace_of(Ok(response)),
            Err(error) if error.is_temporary() => Err(Failure::from(error)
                .advise("The restore may have finished: see the revision in `keyspace list`.")),
            Err(error) if error.reason() == Some(Reason::KeyspaceExists) => {
                Err(Failure::error(format!("a client has written to the keyspace {}", self.name)))
            }
            Err(error) => Err(failed_step(error)),
        }
    }
}

const DISCARDED: &str = "the restore was deleted, or another restore of this name has begun";

fn failed_step(error: Error) -> Failure {
    match error.reason() {
        Some(Reason::KeyspaceNotFound) => Failure::error(DISCARDED),
        _ => rejected(error),
    }
}

/// Repeats a request that may be executed twice, as long as its failures may pass.
async fn retry<R, A>(call: impl Fn() -> A) -> Result<R, Error>
where
    A: Future<Output = Result<R, Error>>,
{
    let mut failing_since = None;
    loop {
        match call().await {
            Err(error)
                if error.is_temporary()
                    && failing_since.get_or_insert_with(Instant::now).elapsed() < OUTAGE_MAX =>
            {
                sleep(RETRY_PAUSE).await;
            }
            result => return result,
        }
    }
}
