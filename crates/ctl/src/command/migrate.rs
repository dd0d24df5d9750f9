//! `migrate`: follows a cluster with a copy of it, until the copy takes its place.
//!
//! ```text
//! --data-dir: source ── snapshot ──▶ the directory of the target
//! source ── watch ──▶ one transaction for each revision ──▶ target, which was restored from a snapshot of the source
//!                                                           the same revisions, leases and hashes
//! --cutover: caught up ─▶ the source refuses writes ─▶ last revisions ─▶ leases, hashes ─▶ the target takes writes
//! ```
//!
//! Nothing is remembered between two runs: the revision of the target says where to continue. It works with etcd and
//! MetaStore on both sides.

mod alarm;
mod changes;
mod comparison;
mod ends;
mod seed;
mod target;
mod users;

use std::time::Duration;

use clap::Args;
use metastore_client::{Client, Get};
use metastore_proto::etcdserverpb::AlarmType;
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use tokio::signal;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

use crate::cluster::Context;
use crate::failure::Failure;
use crate::output::print_line;
use alarm::set_alarm;
pub(super) use alarm::{FOLLOWING, has_alarm};
pub(super) use changes::Changes;
pub(super) use comparison::compare;
use comparison::{Keys, compare_keys};
use ends::{check_ends, check_snapshot_source};
use seed::Seed;
pub(super) use target::{Target, request_of, revision_of};
use users::{compare_users, counts_changes};

/// The interval in which the lag is printed.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// The hashes are compared after this many reports. To compute one, a member reads all its data.
const REPORTS_PER_COMPARISON: u32 = 60;

/// With fewer revisions to copy, the source is told to refuse writes.
const CUTOVER_LAG_MAX: i64 = 1000;

/// Copies a cluster to a new one and follows it, until it is interrupted or the new one takes its place.
#[derive(Args, Debug)]
pub(crate) struct Migrate {
    /// The addresses of the members that have the data.
    #[arg(long, value_name = "ENDPOINTS", value_delimiter = ',', required = true)]
    from: Vec<String>,
    /// The addresses of the new members.
    #[arg(long, value_name = "ENDPOINTS", value_delimiter = ',', required = true)]
    to: Vec<String>,
    /// Stop writes at the source, copy the last ones, compare both, and let the new cluster take writes.
    #[arg(long)]
    cutover: bool,
    /// Check both clusters, print what would be done, and change nothing.
    #[arg(long = "dry-run")]
    is_dry_run: bool,
    #[command(flatten)]
    seed: Seed,
}

impl Migrate {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        // The question comes first: later, waiting for the answer would delay the renewals of the leases in the target.
        if self.cutover && !self.is_dry_run {
            let mut of_source = context.clone();
            of_source.options.endpoints.clone_from(&self.from);
            let to = self.to.join(",");
            of_source
                .confirm(&format!("This stops all writes, and lets {to} take them instead"))?;
        }
        let source = context.connect_to(&self.from).await?;
        if !counts_changes(&source.client).await? {
            print_line(
                "the source is older than etcd 3.5: a change of a password after the snapshot is not noticed",
            )?;
        }
        if self.seed.missing_dir().is_some() {
            check_snapshot_source(&source.client).await?;
        }
        if self.is_dry_run {
            return self.dry_run(context, &source.client).await;
        }
        let target = self.seed.start(context, &source, &self.to).await?;
        let source = source.client;
        check_ends(&source, &target).await?;
        let target = Target::open(target).await?;
        let copied = target.revision();
        compare(&source, target.client(), copied).await?;
        let changes = Changes::after(&source, copied).await?;
        let mut report = interval_at(Instant::now() + REPORT_INTERVAL, REPORT_INTERVAL);
        report.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut migration = Migration { source, target, changes, report, reports_count: 0 };
        match self.cutover {
            true => migration.cut_over().await,
            false => migration.follow(None).await,
        }
    }

    /// Makes the checks that change nothing, and prints what a real run would do.
    async fn dry_run(&self, context: &Context, source: &Client) -> Result<(), Failure> {
        if let Some(data_dir) = self.seed.missing_dir() {
            let (data_dir, newest) = (data_dir.display(), newest_revision(source).await?);
            print_line(format_args!(
                "would create {data_dir} from a snapshot at revision {newest}"
            ))?;
        } else {
            let target = context.connect_to(&self.to).await?.client;
            let copied = check_ends(source, &target).await?;
            compare_users(source, &target).await?;
            match compare_keys(source, &target, copied).await? {
                Keys::Equal { hash } => print_line(format_args!("both have the hash {hash}"))?,
                Keys::NeedCompaction { revision } => print_line(format_args!(
                    "would compact the new cluster at revision {revision}, to compare the hashes"
                ))?,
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

struct Migration {
    source: Client,
    target: Target,
    changes: Changes,
    report: Interval,
    reports_count: u32,
}

impl Migration {
    /// Copies each revision. Ends when fewer than `lag_max` are missing, or never.
    async fn follow(&mut self, lag_max: Option<i64>) -> Result<(), Failure> {
        loop {
            if let Some(lag_max) = lag_max
                && newest_revision(&self.source).await? - self.target.revision() <= lag_max
            {
                return Ok(());
            }
            tokio::select! {
                events = self.changes.next() => {
                    self.target.replay(&self.source, &events?).await?;
                }
                _ = self.report.tick() => self.report().await?,
            }
        }
    }

    async fn report(&mut self) -> Result<(), Failure> {
        let (newest, copied) = (newest_revision(&self.source).await?, self.target.revision());
        print_line(format_args!("revision {copied} of {newest}, {} behind", newest - copied))?;
        self.reports_count += 1;
        if self.reports_count.is_multiple_of(REPORTS_PER_COMPARISON) {
            self.target.match_leases(&self.source).await?;
            compare(&self.source, self.target.client(), copied).await?;
        }
        Ok(())
    }

    async fn cut_over(&mut self) -> Result<(), Failure> {
        self.follow(Some(CUTOVER_LAG_MAX)).await?;
        let was_stopped = has_alarm(&self.source, AlarmType::Corrupt.into()).await?;
        // The only state in which every version of etcd refuses all changes, also the end of a lease.
        let stopped =
            set_alarm(&self.source, AlarmAction::Activate, AlarmType::Corrupt.into()).await;
        let advice = "The source may refuse writes: see `alarm list`, and run the command again.";
        stopped.map_err(|error| Failure::from(error).advise(advice))?;
        let copied = tokio::select! {
            copied = self.copy_the_rest() => copied,
            _ = signal::ctrl_c() => Err(Failure::error("interrupted")),
        };
        match copied {
            Ok(hash) => {
                let opened = self.target.take_writes().await;
                opened.map_err(|failure| failure.advise("Run the command again."))?;
                let revision = self.target.revision();
                print_line(format!("cut over at revision {revision}: both have the hash {hash}"))?;
                print_line("the source refuses writes until `alarm disarm`")
            }
            Err(failure) => {
                let alarm = AlarmType::Corrupt.into();
                // An earlier run may have opened the target. Then both would take writes.
                let is_cleared = !was_stopped
                    && set_alarm(&self.source, AlarmAction::Deactivate, alarm).await.is_ok();
                let source = match is_cleared {
                    true => "the source takes writes again",
                    false => "the source refuses writes until `alarm disarm`",
                };
                Err(failure.map_message(|message| format!("{message}; {source}")))
            }
        }
    }

    /// Returns the hash of both.
    async fn copy_the_rest(&mut self) -> Result<u32, Failure> {
        let last = newest_revision(&self.source).await?;
        while self.target.revision() < last {
            let events = self.changes.next().await?;
            self.target.replay(&self.source, &events).await?;
        }
        self.target.match_leases(&self.source).await?;
        compare(&self.source, self.target.client(), last).await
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
