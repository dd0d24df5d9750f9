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
mod lockout;
mod logins;
mod migration;
mod report;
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
use metastore_client::{Client, Get, Reason};
use metastore_proto::etcdserverpb::AlarmType;
use serde_json::json;

pub use alarm::{FOLLOWING, has_alarm};
pub use change::{request_of, revision_of};
pub use changes::Changes;
pub use comparison::compare;
use comparison::{Keys, check_origin, compare_hashes};
use ends::{check_ends, check_no_other_keyspaces, check_snapshot_source};
use lockout::check_clients_are_served;
use logins::{Logins, TargetLogins, connect, is_of_login};
use migration::Migration;
use report::Report;
use seed::Seed;
pub use target::Target;
use to_keyspace::{Fill, ToKeyspace};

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
    /// After the cut-over, renew leases in the new cluster as long as the source does. The default if the source is etcd, and on a
    /// terminal unless --yes is given. With false, stop etcd at once, or a lock could get two holders.
    #[arg(long = "keep-leases", value_name = "BOOL", num_args = 0..=1)]
    #[arg(require_equals = true, default_missing_value = "true")]
    keeps_leases: Option<bool>,
    /// Check both clusters, print what would be done, and change nothing.
    #[arg(long = "dry-run")]
    is_dry_run: bool,
    #[command(flatten)]
    to_keyspace: ToKeyspace,
    #[command(flatten)]
    logins: Logins,
    #[command(flatten)]
    seed: Seed,
}

impl Migrate {
    pub async fn run(self, context: &Context) -> Result<(), Failure> {
        self.migrate(context).await.map_err(|failure| {
            let message = failure.message();
            if message.starts_with(to_keyspace::ADMIN_FAILED) {
                return failure;
            }
            if self.to_keyspace.name.is_some() && is_of_login(&failure) {
                return failure.advise(
                    "A keyspace accepts its own root, and that of `default` if `default` has authentication. Check --user and --cert \
                     for the source, and --to-user, --to-cert and --to-admin for the new cluster.",
                );
            }
            if failure.is(Reason::AuthFailed) {
                return failure.advise("If the password has changed, pass the new one with --user, and the old one with --to-user.");
            }
            if self.to_keyspace.name.is_some() { failure.in_keyspace() } else { failure }
        })
    }

    async fn migrate(&self, context: &Context) -> Result<(), Failure> {
        let report = Report { is_json: context.wants_json() };
        let context = &context.with_password_asked()?;
        let logins = self.logins.of_target(context, self.to_keyspace.name.as_ref(), &self.to)?;
        // The question comes first: later, waiting for the answer would delay the renewals of the leases in the target.
        if self.cutover && !self.is_dry_run {
            let mut of_source = context.clone();
            of_source.options.endpoints.clone_from(&self.from);
            let to = logins.context.describe(&self.to);
            of_source
                .confirm(&format!("This stops all writes, and lets {to} take them instead"))?;
        }
        let source = connect(context, &self.from).await?;
        if self.seed.missing_dir().is_some() {
            check_snapshot_source(&source.client, true).await?;
        }
        if self.keeps_leases == Some(true) && !self.cutover && !self.is_dry_run {
            let target = context.open(logins.choose().await).await?.client;
            return keep_leases(&source.client, &target, report).await;
        }
        check_no_other_keyspaces(&source.client).await?;
        let fill = self.to_keyspace.plan(&logins, &source.client, &self.to).await?;
        if self.is_dry_run {
            let steps = self.dry_run(&logins, &source.client, fill).await?;
            return report.result(steps.join("\n"), &json!({"dry_run": true, "steps": steps}));
        }
        // Before the snapshot, so that the source may compact while the new member is created.
        let changes = Changes::from_now(&source.client).await?;
        let snapshot_dir = self.seed.snapshot_dir()?;
        if let Some(fill) = fill {
            fill.run(&source.client, &self.to, &snapshot_dir, report).await?;
        }
        let config = logins.choose().await;
        let target = self.seed.start(context, config, &source, &self.to, report).await?;
        check_ends(&source.client, &target).await?;
        let target = Target::open(target).await?;
        let mut migration =
            Migration::start(source.client, target, changes, snapshot_dir, report).await?;
        if logins.has_own_user {
            self.change_login(&mut migration, &logins.context).await?;
        }
        migration.copy_users().await?;
        match self.cutover {
            true => migration.cut_over(self.keeps_leases.or(context.asks().then_some(true))).await,
            false => migration.follow().await,
        }
    }

    /// Copies the users with `--to-user`, and goes on with `--user` if the target accepts that now.
    async fn change_login(
        &self,
        migration: &mut Migration,
        of_target: &Context,
    ) -> Result<(), Failure> {
        let is_locked_out = match migration.copy_users().await {
            // The new password has arrived.
            Err(failure) if failure.is(Reason::AuthFailed) => true,
            copied => copied.map(|()| false)?,
        };
        let changed =
            async { migration.reconnect(connect(of_target, &self.to).await?.client).await };
        match changed.await {
            Err(failure) if is_of_login(&failure) && !is_locked_out => Ok(()),
            changed => changed,
        }
    }

    /// Makes the checks that change nothing, and returns what a real run would do.
    async fn dry_run(
        &self,
        logins: &TargetLogins,
        source: &Client,
        fill: Option<Fill<'_>>,
    ) -> Result<Vec<String>, Failure> {
        let mut steps = Vec::new();
        if let Some(data_dir) = self.seed.missing_dir() {
            let (data_dir, newest) = (data_dir.display(), newest_revision(source).await?);
            steps.push(format!("would create {data_dir} from a snapshot at revision {newest}"));
        } else if let Some(Fill { name, .. }) = fill {
            let newest = newest_revision(source).await?;
            steps.push(format!(
                "would fill the keyspace {name} from a snapshot at revision {newest}"
            ));
        } else {
            let target = logins.context.open(logins.choose().await).await?.client;
            let copied = check_ends(source, &target).await?;
            steps.push(match compare_hashes(source, &target, copied).await? {
                Keys::Equal { hash } => format!("both have the hash {hash}"),
                Keys::NeedCompaction { revision } => format!(
                    "would compact the new cluster at revision {revision}, to compare the hashes"
                ),
                Keys::SourceCompacted | Keys::TargetCompacted => {
                    check_origin(source, &target, copied).await?;
                    "would compare both later: they are compacted at different revisions".to_owned()
                }
            });
            if let Some(what) = users::difference(source, &target).await? {
                steps.push(format!("would copy the change of {what}"));
            }
            let newest = newest_revision(source).await?;
            steps.push(format!("would follow from revision {copied} of {newest}"));
        }
        if self.cutover {
            if self.seed.missing_dir().is_none() {
                let target = Client::connect(logins.choose().await).await?;
                check_clients_are_served(source, &target).await?;
            }
            steps.push(
                "would stop the writes of the source, and let the new cluster take them".to_owned(),
            );
        }
        Ok(steps)
    }
}

/// Continues after the cut-over of an earlier run.
async fn keep_leases(source: &Client, target: &Client, report: Report) -> Result<(), Failure> {
    if !has_alarm(source, AlarmType::Corrupt.into()).await? || has_alarm(target, FOLLOWING).await? {
        return Err(Failure::arguments("--keep-leases needs --cutover, now or in an earlier run"));
    }
    let end = handover::keep_leases(source, target, report).await?;
    report.result(end, &json!({"source_renews_leases": end == handover::STOP_THE_SOURCE}))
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
