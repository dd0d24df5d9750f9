//! `keyspace restore`: loads a database of etcd into a running cluster.

use std::num::NonZeroU32;
use std::path::PathBuf;

use clap::Args;
use ctl_core::cluster::Context;
use ctl_core::failure::Failure;
use ctl_core::keyspaces::{Digest, Ending, EtcdFile, UnfinishedRestore, find};
use ctl_core::output::say;
use metastore_proto::metastore::v1 as own_pb;

use super::note_first_tenant;
use super::settings::Settings;
use crate::complete;
use crate::interrupts::Interrupts;

/// The clients of a keyspace that is replaced stay, and have seen revisions that the snapshot lacks.
const REPLACEMENT_BUMP: u32 = 1_000_000_000;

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
    /// Add this number to the revision, and compact the history, so that no client takes a new revision for an old one.
    ///
    /// If the keyspace exists, the default is 1000000000, and it is added to the higher of the two revisions.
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
        let (client, name) = (context.connect().await?.client, &self.name);
        let old = find(&client, name).await?;
        let replace = old.is_some();
        if replace {
            context.confirm(&format!("This replaces all data of the keyspace {name}"))?;
        }

        let saved = file.revision();
        let default_bump = if replace && !self.follow { REPLACEMENT_BUMP } else { 0 };
        let bump = NonZeroU32::new(self.bump_revision.unwrap_or(default_bump));
        if let Some(amount) = bump {
            file.bump_revision(amount, old.map_or(0, |old| old.revision))?;
        }

        let settings = self.settings.into();
        let mut interrupts = Interrupts::catch()?;
        let mut restore = UnfinishedRestore::begin(&client, name, settings, replace).await?;
        let sent = tokio::select! {
            sent = restore.send(file) => sent,
            _ = interrupts.next() => Err(Failure::error("interrupted")),
        };
        let ending = Ending { follow: self.follow, only_if_unused: false };
        let restored = restore.end(sent, ending).await?;

        if !replace {
            note_first_tenant(&client).await;
        }
        if bump.is_some() {
            say(format_args!(
                "Note: the snapshot has revision {saved}. Revisions were skipped and the history is \
                 compacted, so that clients list their keys again."
            ));
        }
        Ok(restored)
    }
}
