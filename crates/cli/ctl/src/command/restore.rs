//! `restore`: gives a key or a prefix an earlier state, by ordinary writes.
//!
//! The whole plan is in memory before the first write, so a compaction cannot take its values away halfway.

mod backup;
mod report;

use std::ffi::OsString;
use std::time::SystemTime;

use clap::{ArgGroup, Args};
use ctl_core::cluster::{Cluster, Context};
use ctl_core::failure::Failure;
use ctl_core::input::bytes;
use ctl_core::options::integer;
use ctl_core::output::{Progress, shown};
use key_tools::restore::{self, Counts, Step};
use key_tools::store::{Selection, Store as _, is_compacted, newest_revision};
use key_tools::writes::{Order, Outcome};

use crate::revision_times::{parse_time, revision_before};
use backup::Backup;

/// Gives a key, or all keys with a prefix, the state of an earlier revision or time.
///
/// With --prefix, it also deletes the keys that did not exist then. It shows what would change, and asks. Keys that somebody changes
/// after that are left alone. If the command is interrupted, run it again.
#[derive(Args, Debug)]
#[command(group = ArgGroup::new("earlier").args(["rev", "time", "from"]).required(true).multiple(true))]
pub(crate) struct Restore {
    #[arg(add = crate::complete::keys())]
    key: OsString,
    /// All keys with this prefix.
    #[arg(long)]
    prefix: bool,
    /// The revision, such as `changes` and `history` print it.
    #[arg(long, value_parser = integer)]
    rev: Option<i64>,
    /// An age such as 5m, or a time such as 2030-01-31T12:00:00Z.
    #[arg(long, value_parser = parse_time, conflicts_with = "rev")]
    time: Option<SystemTime>,
    /// Also restore keys whose lease has ended. They become permanent.
    #[arg(long)]
    allow_permanent: bool,
    /// Change nothing, and print all changes.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    backup: Backup,
}

/// What a restore would do.
struct Preview {
    keys: Selection,
    /// That of the earlier state.
    revision: i64,
    steps: Vec<Step>,
    counts: Counts,
}

impl Restore {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        if self.rev.is_some_and(|it| it <= 0) && (self.prefix || self.backup.is_given()) {
            return Err(Failure::arguments("`--rev` must be at least 1"));
        }
        let context = &context.with_password_asked()?;
        let cluster = context.connect().await?;
        let preview = self.preview(context, &cluster).await.map_err(|failure| {
            match is_compacted::<Cluster>(&failure) && !self.backup.is_given() {
                true => failure
                    .advise("`--from` takes the earlier state from a snapshot or a backup store."),
                false => failure,
            }
        })?;
        if !self.prefix {
            preview.check_single_key(context)?;
        }
        if self.dry_run || preview.counts.writes() == 0 {
            return preview.print(context);
        }
        if self.prefix {
            preview.confirm(context)?;
        }
        let writes: Vec<_> = preview.steps.iter().filter_map(Step::write).collect();
        let (mut outcome, progress) = (Outcome::default(), Progress::new(writes.len() as u64));
        let written =
            outcome.write(&cluster, &writes, Order::Any, |done| progress.add(done as u64)).await;
        drop(progress);
        if let Err(failure) = written {
            let (done, all, revision) = (outcome.written, writes.len(), preview.revision);
            let failure = failure
                .map_message(|why| format!("{why}; at least {done} of {all} keys are restored"));
            return Err(failure.advise(format!(
                "Fix the cause, and run the command again with `--rev {revision}`. Do not compact before that, because the other keys \
                 are only in the history: if space is short, raise the quota, or save a snapshot for `--from`."
            )));
        }
        preview.print_outcome(context, &outcome)
    }

    async fn preview(&self, context: &Context, cluster: &Cluster) -> Result<Preview, Failure> {
        let key = bytes(self.key.clone()).into();
        let keys = if self.prefix { Selection::Prefix(key) } else { Selection::Key(key) };
        let (revision, earlier) = match self.backup.is_given() {
            true => self.backup.read(context, cluster, &keys, self.rev, self.time).await?,
            false => {
                let revision = match self.time {
                    Some(time) => revision_before(context, time).await?,
                    None => self.rev.unwrap_or(0),
                };
                (revision, cluster.list(&keys, revision, true))
            }
        };
        let preview_revision = newest_revision(cluster, &keys).await?;
        let restore = restore::Restore {
            keys: keys.clone(),
            preview_revision,
            allows_permanent: self.allow_permanent,
        };
        let mut plan = restore.plan(cluster, earlier);
        let mut preview = Preview { keys, revision, steps: Vec::new(), counts: Counts::default() };
        while let Some(steps) = plan.next().await? {
            steps.iter().for_each(|step| preview.counts.add(step));
            preview.steps.extend(steps);
        }
        // Without a step, a single key either has the value or is missing in both states.
        if !self.prefix
            && preview.steps.is_empty()
            && cluster.range(preview.keys.range()).await?.count == 0
        {
            return Err(preview.did_not_exist(context));
        }
        Ok(preview)
    }
}

impl Preview {
    /// The key or the prefix.
    fn name(&self) -> String {
        let (Selection::Key(name) | Selection::Prefix(name)) = &self.keys;
        shown(name).into_owned()
    }

    /// The restore of a single key never deletes it, and has no other key to go on with.
    fn check_single_key(&self, context: &Context) -> Result<(), Failure> {
        if self.counts.deleted > 0 {
            return Err(self.did_not_exist(context));
        }
        if self.counts.skipped > 0 {
            let message = format!(
                "the lease that {} had at revision {} has ended",
                self.name(),
                self.revision
            );
            return Err(Failure::error(message)
                .advise("`--allow-permanent` restores the key without a lease."));
        }
        Ok(())
    }

    fn did_not_exist(&self, context: &Context) -> Failure {
        let name = self.name();
        let advice = format!(
            "`{} history {name}` prints its revisions. For a prefix, add `--prefix`.",
            context.program
        );
        Failure::error(format!("{name} did not exist at revision {}", self.revision)).advise(advice)
    }
}
