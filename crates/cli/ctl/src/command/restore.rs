//! `restore` and `undo`: give keys an earlier state, by ordinary writes.
//!
//! The whole plan is in memory before the first write, so a compaction cannot take its values away halfway.

mod backup;
mod report;
mod undo;

use std::ffi::OsString;
use std::time::SystemTime;

use clap::{ArgGroup, Args};
use ctl_core::cluster::{Cluster, Context};
use ctl_core::failure::Failure;
use ctl_core::input::bytes;
use ctl_core::options::integer;
use ctl_core::output::{Progress, Unit, shown};
use futures_util::{StreamExt as _, TryStreamExt as _};
use key_tools::changes::missing_at;
use key_tools::deletions::LateDeletions;
use key_tools::readable::Readable;
use key_tools::restore::{self, Counts, Step};
use key_tools::store::{Selection, Store as _, is_compacted, newest_revision};
use key_tools::undo::Revisions;
use key_tools::writes::{Order, Outcome};

use crate::interrupts::{Interrupts, interrupted};
use crate::revision_times::{boundary, parse_time};
use backup::{Backup, Earlier, Origin};
pub(crate) use undo::Undo;

/// Gives a key, or all keys with a prefix, the state of an earlier revision or time.
///
/// With --prefix, it also deletes the keys that did not exist then. It shows what would change, and asks. Keys that somebody changes
/// after that are left alone. If the command is interrupted, run it again. To take back one change, use `undo`.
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
    /// An age such as 5m, or a time such as 2030-01-31T12:00:00Z. The state includes what `changes` prints with an earlier time.
    #[arg(long, value_parser = parse_time, conflicts_with = "rev")]
    time: Option<SystemTime>,
    /// Also restore keys whose lease has ended. They become permanent.
    #[arg(long)]
    allow_permanent: bool,
    /// Also take keys from the leases that they have now, and bring back the keys of locks.
    #[arg(long)]
    include_leased: bool,
    /// Change nothing, and print all changes.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    backup: Backup,
}

/// What a restore or an undo would do.
struct Preview {
    keys: Selection,
    /// The parts of `keys` that the steps cover.
    readable: Readable,
    /// That of the earlier state.
    revision: i64,
    preview_revision: i64,
    origin: Origin,
    /// What an undo takes back.
    undone: Option<Revisions>,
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
        let is_doubtful = match preview.origin {
            Origin::Own => false,
            Origin::Other => true,
            // No snapshot of etcd names its cluster, and scripts restore single keys from those.
            Origin::Unknown => context.asks(),
        };
        if self.prefix || is_doubtful {
            preview.confirm(context)?;
        }
        preview.write(context, &cluster).await
    }

    async fn preview(&self, context: &Context, cluster: &Cluster) -> Result<Preview, Failure> {
        let key = bytes(self.key.clone()).into();
        let keys = if self.prefix { Selection::Prefix(key) } else { Selection::Key(key) };
        let Earlier { revision, kvs, origin } = self.earlier(context, cluster, &keys).await?;

        // This line starts late, because the program that opens a backup shows its own.
        let cluster = &cluster.with_progress();
        let kvs = kvs.inspect_ok(|kv| cluster.count(kv)).boxed();

        let preview_revision = newest_revision(cluster, &keys).await?;
        let restore = restore::Restore {
            keys: keys.clone(),
            preview_revision,
            allows_permanent: self.allow_permanent,
            includes_leased: self.include_leased,
        };
        let mut plan = restore.plan(cluster, kvs);
        let mut preview = Preview { origin, ..Preview::new(keys, revision, preview_revision) };
        while let Some(steps) = plan.next().await? {
            preview.add(steps);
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

    async fn earlier<'a>(
        &self,
        context: &Context,
        cluster: &'a Cluster,
        keys: &Selection,
    ) -> Result<Earlier<'a>, Failure> {
        let found = match self.time {
            Some(time) => {
                Some(boundary(context, time, newest_revision(cluster, keys).await?).await)
            }
            None => None,
        };
        let earlier: Earlier<'a> = if self.backup.is_given() {
            self.backup.read(context, cluster, keys, self.rev, self.time).await?
        } else {
            let revision =
                found.clone().transpose()?.map_or(self.rev.unwrap_or(0), |it| it.surely_earlier);
            Earlier { revision, kvs: cluster.list(keys, revision, true), origin: Origin::Own }
        };
        let revision = earlier.revision;
        // A backup store also has times that the members have forgotten.
        if let (Some(Ok(found)), Origin::Own) = (found, earlier.origin)
            && let Some(change) =
                missing_at(cluster, keys, revision, found.possibly_earlier).await?
        {
            let message = format!(
                "that time selects revision {revision}, but the change {} may have begun before that time",
                change.revisions()
            );
            return Err(Failure::error(message).advise(
                "Nothing was changed. `changes` prints revisions, for `--rev` or `undo`.",
            ));
        }
        Ok(earlier)
    }
}

impl Preview {
    fn new(keys: Selection, revision: i64, preview_revision: i64) -> Preview {
        Preview {
            readable: keys.clone().into(),
            keys,
            revision,
            preview_revision,
            origin: Origin::Own,
            undone: None,
            steps: Vec::new(),
            counts: Counts::default(),
        }
    }

    fn add(&mut self, steps: Vec<Step>) {
        steps.iter().for_each(|step| self.counts.add(step));
        self.steps.extend(steps);
    }

    /// Makes the changes. After an error or a signal, it says how far it came.
    async fn write(&self, context: &Context, cluster: &Cluster) -> Result<(), Failure> {
        let mut writes: Vec<_> = self.steps.iter().filter_map(Step::write).collect();
        let mut outcome = Outcome::default();
        LateDeletions::find(cluster, &self.readable, self.preview_revision, |_| Ok(()))
            .await?
            .reject(&mut writes, &mut outcome);

        let mut interrupts = Interrupts::catch()?;
        let progress = Progress::new("write", Unit::Items("keys"), writes.len() as u64);
        let writing = outcome.write(cluster, &writes, Order::Any, |done| progress.add(done as u64));
        let written = tokio::select! {
            written = writing => written,
            _ = interrupts.next() => Err(interrupted()),
        };
        drop(progress);
        let Err(failure) = written else { return self.print_outcome(context, &outcome) };
        let (done, all) = (outcome.written, writes.len());
        let failure =
            failure.map_message(|why| format!("{why}; at least {done} of {all} keys are restored"));
        let flag = match self.undone {
            Some(_) => String::new(),
            None => format!(" with `--rev {}`", self.revision),
        };
        Err(failure.advise(format!(
            "Fix the cause, and run the command again{flag}. Do not compact before that, because the other keys are only in the \
             history: if space is short, raise the quota, or save a snapshot for `restore --from`."
        )))
    }

    /// The key or the prefix.
    fn name(&self) -> String {
        shown(self.keys.name()).into_owned()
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
