//! `migrate`: follows a cluster with a copy of it, until the copy takes its place.
//!
//! ```text
//! --data-dir: source ── snapshot ──▶ the directory of the target
//! --to-keyspace: source ── snapshot ──▶ a keyspace of the running target
//! source ── watch ──▶ one transaction for each revision ──▶ target, which was restored from a snapshot of the source
//!                                                           the same revisions, leases, users and hashes
//! --cutover: caught up ─▶ the source refuses writes ─▶ last revisions ─▶ leases, hashes, users ─▶ the target takes writes
//! ```
//!
//! Nothing is remembered between two runs: the revision of the target says where to continue. It works with etcd and
//! MetaStore on both sides.

mod alarm;
mod change;
mod changes;
mod comparison;
mod ends;
mod gap;
mod handover;
mod migration;
mod seed;
mod snapshot;
mod target;
mod to_keyspace;
mod user_copy;
mod user_steps;
mod users;

use clap::Args;
use ctl_core::cluster::Context;
use ctl_core::failure::Failure;
use ctl_core::output::print_line;
use metastore_client::{Client, Config, Get};
use metastore_proto::etcdserverpb::AlarmType;

pub use alarm::{FOLLOWING, has_alarm};
pub use change::{request_of, revision_of};
pub use changes::Changes;
pub use comparison::compare;
use comparison::{Keys, check_origin, compare_hashes};
use ends::{check_ends, check_no_other_keyspaces, check_snapshot_source};
use migration::Migration;
use seed::Seed;
pub use target::Target;
use to_keyspace::{Fill, ToKeyspace};

/// A part of the error of a failed login.
const WRONG_PASSWORD: &str = "authentication failed";

/// Copies a cluster to a new one and follows it, until it is interrupted or the new one takes its place.
#[derive(Args, Debug)]
pub struct Migrate {
    /// The addresses of the members that have the data.
    #[arg(long, value_name = "ENDPOINTS", value_delimiter = ',', required = true)]
    from: Vec<String>,
    /// The addresses of the new members.
    #[arg(long, value_name = "ENDPOINTS", value_delimiter = ',', required = true)]
    to: Vec<String>,
    /// Stop writes at the source, copy the last ones, compare both, and let the new cluster take writes.
    #[arg(long)]
    cutover: bool,
    /// After the cut-over, renew leases in the new cluster as long as the source does. The default on a terminal, unless --yes is given.
    #[arg(long = "keep-leases")]
    keeps_leases: bool,
    /// The login for the new cluster, if the password of --user has changed since it was copied.
    #[arg(long, value_name = "NAME[:PASSWORD]")]
    to_user: Option<String>,
    /// Check both clusters, print what would be done, and change nothing.
    #[arg(long = "dry-run")]
    is_dry_run: bool,
    #[command(flatten)]
    to_keyspace: ToKeyspace,
    #[command(flatten)]
    seed: Seed,
}

impl Migrate {
    pub async fn run(self, context: &Context) -> Result<(), Failure> {
        self.migrate(context).await.map_err(|failure| {
            let message = failure.message();
            if message.contains(WRONG_PASSWORD) && !message.starts_with(to_keyspace::ADMIN_FAILED) {
                return failure.advise("If the password has changed, pass the new one with --user, and the old one with --to-user.");
            }
            if self.to_keyspace.name.is_some() { failure.in_keyspace() } else { failure }
        })
    }

    async fn migrate(&self, context: &Context) -> Result<(), Failure> {
        let mut of_target = context.clone();
        of_target.options.keyspace.clone_from(&self.to_keyspace.name);
        // The question comes first: later, waiting for the answer would delay the renewals of the leases in the target.
        if self.cutover && !self.is_dry_run {
            let mut of_source = context.clone();
            of_source.options.endpoints.clone_from(&self.from);
            let to = of_target.describe(&self.to);
            of_source
                .confirm(&format!("This stops all writes, and lets {to} take them instead"))?;
        }
        let source = context.connect_to(&self.from).await?;
        if self.seed.missing_dir().is_some() {
            check_snapshot_source(&source.client).await?;
        }
        if self.keeps_leases && !self.cutover && !self.is_dry_run {
            return self.keep_leases(&of_target, &source.client).await;
        }
        check_no_other_keyspaces(&source.client).await?;
        let first_login = self.to_user.as_deref().map(|user| of_target.with_login(user));
        let config = first_login.as_ref().unwrap_or(&of_target).config(&self.to)?;
        let fill = self.to_keyspace.plan(context, &config, &source.client, &self.to).await?;
        if self.is_dry_run {
            return self.dry_run(context, config, &source.client, fill).await;
        }
        // Before the snapshot, so that the source may compact while the new member is created.
        let changes = Changes::from_now(&source.client).await?;
        let snapshot_dir = self.seed.snapshot_dir()?;
        if let Some(fill) = fill {
            fill.run(&source.client, &self.to, &snapshot_dir).await?;
        }
        let target = self.seed.start(context, config, &source, &self.to).await?;
        check_ends(&source.client, &target).await?;
        let target = Target::open(target).await?;
        let mut migration = Migration::start(source.client, target, changes, snapshot_dir).await?;
        if self.to_user.is_some() {
            match migration.copy_users().await {
                // The new password has arrived.
                Err(failure) if failure.message().contains(WRONG_PASSWORD) => {}
                copied => copied?,
            }
            migration.reconnect(of_target.connect_to(&self.to).await?.client).await?;
        }
        migration.copy_users().await?;
        match self.cutover {
            true => migration.cut_over(self.keeps_leases || context.asks()).await,
            false => migration.follow().await,
        }
    }

    /// Continues after the cut-over of an earlier run.
    async fn keep_leases(&self, of_target: &Context, source: &Client) -> Result<(), Failure> {
        let target = of_target.connect_to(&self.to).await?.client;
        if !has_alarm(source, AlarmType::Corrupt.into()).await?
            || has_alarm(&target, FOLLOWING).await?
        {
            return Err(Failure::arguments(
                "--keep-leases needs --cutover, now or in an earlier run",
            ));
        }
        handover::keep_leases(source, &target).await
    }

    /// Makes the checks that change nothing, and prints what a real run would do.
    async fn dry_run(
        &self,
        context: &Context,
        target: Config,
        source: &Client,
        fill: Option<Fill<'_>>,
    ) -> Result<(), Failure> {
        if let Some(data_dir) = self.seed.missing_dir() {
            let (data_dir, newest) = (data_dir.display(), newest_revision(source).await?);
            print_line(format_args!(
                "would create {data_dir} from a snapshot at revision {newest}"
            ))?;
        } else if let Some(Fill { name, .. }) = fill {
            let newest = newest_revision(source).await?;
            print_line(format_args!(
                "would fill the keyspace {name} from a snapshot at revision {newest}"
            ))?;
        } else {
            let target = context.open(target).await?.client;
            let copied = check_ends(source, &target).await?;
            match compare_hashes(source, &target, copied).await? {
                Keys::Equal { hash } => print_line(format_args!("both have the hash {hash}"))?,
                Keys::NeedCompaction { revision } => print_line(format_args!(
                    "would compact the new cluster at revision {revision}, to compare the hashes"
                ))?,
                Keys::SourceCompacted | Keys::TargetCompacted => {
                    check_origin(source, &target, copied).await?;
                    print_line(
                        "would compare both later: they are compacted at different revisions",
                    )?;
                }
            }
            if let Some(what) = users::difference(source, &target).await? {
                print_line(format_args!("would copy the change of {what}"))?;
            }
            let newest = newest_revision(source).await?;
            print_line(format_args!("would follow from revision {copied} of {newest}"))?;
        }
        match self.cutover {
            true => {
                print_line("would stop the writes of the source, and let the new cluster take them")
            }
            false => Ok(()),
        }
    }
}

/// The revision after all acknowledged writes.
async fn newest_revision(client: &Client) -> Result<i64, Failure> {
    // Any key will do: the answer has the revision of the store.
    Ok(client.get(Get::key("\0")).await?.revision)
}

/// What to do if the target cannot become a copy.
const NEW_SNAPSHOT: &str = "Restore the new cluster from a new snapshot of the source.";

fn not_a_copy(message: impl Into<String>) -> Failure {
    Failure::error(message).advise(NEW_SNAPSHOT)
}
