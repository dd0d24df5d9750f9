//! `keyspace restore`: loads a database of etcd into a running cluster.
//!
//! ```text
//! check the file ─▶ begin ─▶ part 0 ─▶ part 1 ─▶ … ─▶ finish: clients reach the new keyspace instead of the old one
//!                     └─────── a failure ───────▶ delete the unfinished restore
//! ```

use std::num::NonZeroU32;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use metastore_client::{Client, Error, Reason, Rpc};
use metastore_proto::metastore::v1 as own_pb;
use metastore_proto::metastore::v1::keyspaces_client::KeyspacesClient;
use tokio::signal;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use super::etcd_file::{Digest, EtcdFile};
use super::settings::Settings;
use super::{delete, find, keyspace_of, rejected};
use crate::calls::send;
use crate::cluster::Context;
use crate::complete;
use crate::failure::Failure;
use crate::output::{Progress, say};

/// How long a request is repeated: enough for an election, or for the restart of a single member.
const OUTAGE_MAX: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Creates a keyspace from a snapshot in etcd's format, or replaces one.
///
/// A keyspace that is replaced serves its clients until the last step, and keeps the settings that are not given.
#[derive(Args, Debug)]
pub(crate) struct Restore {
    #[arg(add = complete::keyspaces())]
    name: String,
    /// A file of `snapshot save` or of `metastore snapshot export`.
    file: PathBuf,
    #[command(flatten)]
    settings: Settings,
    /// Add this number to the revision, and compact the history, so that watchers list their keys again.
    #[arg(long, value_name = "N")]
    bump_revision: Option<u32>,
    /// Take only the changes of `migrate`, until its cut-over.
    #[arg(long, conflicts_with = "bump_revision")]
    follow: bool,
    /// Accept a file without a matching SHA-256 at its end, such as member/snap/db of a stopped etcd.
    #[arg(long)]
    skip_hash_check: bool,
}

impl Restore {
    pub(super) async fn run(self, context: &Context) -> Result<own_pb::Keyspace, Failure> {
        let digest = if self.skip_hash_check { Digest::Ignored } else { Digest::Required };
        let mut file = EtcdFile::open(&self.file, digest).await?;
        if let Some(amount) = self.bump_revision.and_then(NonZeroU32::new) {
            file.bump_revision(amount)?;
        }
        let (client, name) = (context.connect().await?.client, &self.name);
        let replace = find(&client, name).await?.is_some();
        if replace {
            context.confirm(&format!("This replaces all data of the keyspace {name}"))?;
        }
        let settings = self.settings.into();
        let mut restore = UnfinishedRestore::begin(&client, name, settings, replace).await?;
        let sent = tokio::select! {
            sent = restore.send(file) => sent,
            _ = signal::ctrl_c() => Err(Failure::error("interrupted")),
        };
        restore.end(sent, Ending { follow: self.follow, only_if_unused: false }).await
    }
}

/// How a restored keyspace replaces the old one; see [`own_pb::KeyspaceRestoreFinishRequest`].
#[derive(Clone, Copy)]
pub(in crate::command) struct Ending {
    pub(in crate::command) follow: bool,
    pub(in crate::command) only_if_unused: bool,
}

/// A keyspace that no client reaches yet.
pub(in crate::command) struct UnfinishedRestore<'a> {
    client: &'a Client,
    name: &'a str,
    id: u32,
    parts_count: u64,
}

impl<'a> UnfinishedRestore<'a> {
    /// Without `replace`, it fails if the keyspace exists.
    pub(in crate::command) async fn begin(
        client: &'a Client,
        name: &'a str,
        settings: own_pb::KeyspaceSettings,
        replace: bool,
    ) -> Result<UnfinishedRestore<'a>, Failure> {
        let (name_sent, settings) = (name.to_owned(), Some(settings));
        let request = own_pb::KeyspaceRestoreBeginRequest { name: name_sent, settings, replace };
        let rpc = Rpc::repeatable("RestoreBegin");
        let send = send!(KeyspacesClient.keyspace_restore_begin);
        let id = keyspace_of(retry(|| client.call(rpc, request.clone(), send)).await)?.id;
        Ok(UnfinishedRestore { client, name, id, parts_count: 0 })
    }

    /// Sends all parts. The next one is read while the cluster applies one.
    pub(in crate::command) async fn send(&mut self, file: EtcdFile) -> Result<(), Failure> {
        let progress = Progress::new(file.entries_count());
        let (sender, mut parts) = mpsc::channel(1);
        let read = move || file.read_parts(&mut |part| sender.blocking_send(part).is_ok());
        let reader = tokio::task::spawn_blocking(read);
        while let Some(entries) = parts.recv().await {
            let entries_count = entries.len() as u64;
            let (client, id, number) = (self.client, self.id, self.parts_count);
            let request = own_pb::KeyspaceRestorePartRequest { id, number, entries };
            let rpc = Rpc::repeatable("RestorePart");
            let send = send!(KeyspacesClient.keyspace_restore_part);
            retry(|| client.call(rpc, request.clone(), send)).await.map_err(failed_step)?;
            self.parts_count += 1;
            progress.add(entries_count);
        }
        reader.await.expect("reading does not panic")
    }

    /// Lets clients reach the keyspace if `sent` is a success. After a failure, it deletes the parts.
    pub(in crate::command) async fn end(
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
        let (id, parts, Ending { follow, only_if_unused }) = (self.id, self.parts_count, ending);
        let request = own_pb::KeyspaceRestoreFinishRequest { id, parts, follow, only_if_unused };
        let rpc = Rpc::repeatable("RestoreFinish");
        let send = send!(KeyspacesClient.keyspace_restore_finish);
        match retry(|| self.client.call(rpc, request, send)).await {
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
