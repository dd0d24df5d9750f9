//! `export` and `import`: keys as [lines of JSON](key_tools::json_line).

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::File;
use std::os::fd::AsFd as _;
use std::os::unix::fs::FileTypeExt as _;

use clap::Args;
use conventions::progress;
use ctl_core::cluster::{Cluster, Context};
use ctl_core::failure::{Exit, Failure};
use ctl_core::input::{self, bytes};
use ctl_core::join::try_join_all;
use ctl_core::output::{
    Change, Progress, Text, Unit, print_json, print_line, say, shown, shown_json,
};
use futures_util::{StreamExt as _, TryStreamExt as _};
use key_tools::backoff::admitted;
use key_tools::json_line::JsonLine;
use key_tools::restore::Leases;
use key_tools::store::{Selection, Store as _, newest_revision};
use key_tools::writes::{Action, BATCH_WRITES_MAX, Guard, Order, Outcome, Rejection, Write};
use metastore_client::Reason;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::mvccpb::KeyValue;
use serde_json::json;

/// The lines of one write to standard output.
const PRINTED_LINES_MAX: usize = 1000;

/// A key may get or lose a lease between the attempts to write it.
const ATTEMPTS_MAX: usize = 6;

/// Prints keys with their values and leases as lines of JSON, all of the same revision.
#[derive(Args, Debug)]
pub(crate) struct Export {
    /// The prefix of the keys.
    #[arg(default_value = "", hide_default_value = true, add = crate::complete::keys())]
    prefix: OsString,
}

/// Writes the keys that `export` has printed, from standard input. It checks all lines first.
#[derive(Args, Debug)]
pub(crate) struct Import {
    /// Write nothing, and print which keys are new (`+`) or have another value (`~`).
    #[arg(long)]
    dry_run: bool,
    /// Also import keys whose lease does not exist. New ones become permanent.
    #[arg(long)]
    allow_permanent: bool,
}

impl Export {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let cluster = context.connect().await?;
        let keys = Selection::Prefix(bytes(self.prefix).into());
        let progress = export_progress(&cluster, &keys).await;

        let mut pages = cluster.list(&keys, 0, true).ready_chunks(PRINTED_LINES_MAX);
        while let Some(page) = pages.next().await {
            if let Some(progress) = &progress {
                progress.add(page.len() as u64);
            }

            let mut text = Text::default();
            for kv in page {
                text.line(shown_json(JsonLine::of(&kv?).to_string()));
            }
            text.print()?;
        }
        Ok(())
    }
}

/// `None` in a pipeline, whose next program may write to the terminal at any moment.
async fn export_progress(cluster: &Cluster, keys: &Selection) -> Option<Progress> {
    let output = File::from(std::io::stdout().as_fd().try_clone_to_owned().ok()?);
    let kind = output.metadata().ok()?.file_type();
    if !progress::is_shown() || kind.is_fifo() || kind.is_socket() {
        return None;
    }

    let progress = Progress::new("read", Unit::Items("keys"), 0);
    // The export does not depend on the total.
    if let Ok(all) = cluster.range(pb::RangeRequest { count_only: true, ..keys.range() }).await {
        progress.set(0, all.count.unsigned_abs());
    }
    Some(progress)
}

impl Import {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let cluster = context.connect().await?;
        let file = input::read_all().map_err(|error| Failure::io("read the input", &error))?;

        let progress = Progress::new("check", Unit::Items("lines"), 0);
        let mut kvs = parse(file, &progress)?;
        let read = kvs.len();
        let mut leases = Leases::new(&cluster);
        leases.look_up(kvs.iter().map(|kv| kv.lease).collect()).await?;
        let has_ended = |kv: &KeyValue| kv.lease != 0 && !leases.lives(kv.lease);
        let ended = kvs.iter().filter(|kv| has_ended(kv)).count();
        match self.allow_permanent {
            _ if ended == 0 => {}
            true => kvs.iter_mut().filter(|kv| has_ended(kv)).for_each(|kv| kv.lease = 0),
            false => {
                say(format_args!(
                    "Warning: {ended} keys are left out, because their leases do not exist. `--allow-permanent` imports them."
                ));
                kvs.retain(|kv| !has_ended(kv));
            }
        }
        let skipped = read - kvs.len();
        if self.dry_run {
            return compare(context, &cluster, &kvs, read, progress).await;
        }
        let mut outcome = Outcome::default();
        let result = write(&cluster, kvs, &mut outcome, progress).await;
        let written = outcome.written;
        if context.wants_json() {
            print_json(&json!({"read": read, "written": written, "skipped": skipped}))?;
        }
        result.map_err(|failure| {
            failure
                .map_message(|why| format!("{why}; at least {written} of {read} keys were written"))
        })?;
        if !context.wants_json() {
            print_line(format_args!("{written} keys imported"))?;
        }
        report_rejected(&outcome)
    }
}

fn parse(file: Vec<u8>, progress: &Progress) -> Result<Vec<KeyValue>, Failure> {
    let invalid =
        |why: String| Failure::new(Exit::InvalidInput, why).advise("Nothing was written.");
    let text = conventions::text_file::decode(&file).map_err(|error| invalid(error.to_string()))?;
    let lines = text.lines().zip(1..).filter(|(line, _)| !line.trim().is_empty());
    let parse = |(line, number): (&str, u64)| {
        JsonLine::parse(line).map_err(|why| invalid(format!("line {number}: {why}")))
    };
    lines.inspect(|_| progress.add(1)).map(parse).collect()
}

/// A key keeps its lease, unless its line names one.
async fn write(
    cluster: &Cluster,
    kvs: Vec<KeyValue>,
    outcome: &mut Outcome,
    progress: Progress,
) -> Result<(), Failure> {
    let (lines, mut seen) = (kvs.len(), BTreeSet::new());
    let first_attempt = |KeyValue { key, value, lease, .. }| {
        let guard = if lease == 0 { Guard::NoLease } else { Guard::None };
        Write { key, guard, action: Action::Put { value, lease } }
    };
    // The last line of a key wins, also if it is an earlier one that needs a second attempt.
    let last_lines = kvs.into_iter().rev().filter(|kv| seen.insert(kv.key.clone()));
    let mut writes: Vec<Write> = last_lines.map(first_attempt).collect();
    writes.reverse();

    progress.begin("write", Unit::Items("keys"), writes.len() as u64);
    let mut has_warned = false;
    for batch in writes.chunks_mut(BATCH_WRITES_MAX) {
        let (written, rejected) = (outcome.written, outcome.rejected.len());
        let mut result = write_batch(cluster, batch, outcome).await;
        if result.as_ref().is_err_and(is_denied) && remove_unreadable_guards(cluster, batch).await?
        {
            outcome.written = written;
            outcome.rejected.truncate(rejected);
            result = write_batch(cluster, batch, outcome).await;
            if outcome.written > written && !std::mem::replace(&mut has_warned, true) {
                say(
                    "Warning: this user may not read some of the keys. If those had a lease, they have lost it.",
                );
            }
        }
        result?;
        progress.add(batch.len() as u64);
    }
    outcome.written += lines - writes.len();
    Ok(())
}

async fn write_batch(
    cluster: &Cluster,
    batch: &[Write],
    outcome: &mut Outcome,
) -> Result<(), Failure> {
    let earlier = outcome.rejected.len();
    outcome.write(cluster, batch, Order::AsGiven, |_| ()).await?;
    for _ in 1..ATTEMPTS_MAX {
        let conflicts = outcome.rejected.extract_if(earlier.., |(_, why)| *why == Rejection::Guard);
        let again: Vec<Write> = conflicts.map(|(write, _)| next_attempt(write)).collect();
        outcome.write(cluster, &again, Order::AsGiven, |_| ()).await?;
    }
    Ok(())
}

/// A condition needs the permission to read its key. Returns whether one was removed.
async fn remove_unreadable_guards(cluster: &Cluster, batch: &mut [Write]) -> Result<bool, Failure> {
    let checks = batch.iter_mut().filter(|write| write.guard != Guard::None).map(async |write| {
        let keys = Selection::Key(write.key.clone());
        match admitted::<Cluster, _, _>(|| newest_revision(cluster, &keys)).await {
            Err(failure) if is_denied(&failure) => write.guard = Guard::None,
            read => drop(read?),
        }
        Ok::<_, Failure>(write.guard == Guard::None)
    });
    Ok(try_join_all(checks).await?.contains(&true))
}

fn is_denied(failure: &Failure) -> bool {
    failure.is(Reason::PermissionDenied)
}

fn next_attempt(Write { key, action, .. }: Write) -> Write {
    match action {
        Action::Put { value, .. } => {
            Write { key, guard: Guard::Exists, action: Action::PutKeepingLease { value } }
        }
        Action::PutKeepingLease { value } => {
            Write { key, guard: Guard::NoLease, action: Action::Put { value, lease: 0 } }
        }
        Action::Delete => unreachable!("an import deletes nothing"),
    }
}

fn report_rejected(outcome: &Outcome) -> Result<(), Failure> {
    for (write, why) in &outcome.rejected {
        let why = match why {
            Rejection::Guard => "keeps getting and losing a lease",
            Rejection::LeaseEnded => "has lost its lease in the meantime",
            Rejection::TooLarge => "is larger than the members accept",
        };
        say(format_args!("{} {why}", shown(&write.key)));
    }
    match outcome.rejected.len() {
        0 => Ok(()),
        count => Err(Failure::error(format!("{count} keys were not written"))),
    }
}

/// Prints which of the keys would change.
async fn compare(
    context: &Context,
    cluster: &Cluster,
    kvs: &[KeyValue],
    read: usize,
    progress: Progress,
) -> Result<(), Failure> {
    progress.begin("compare", Unit::Items("keys"), kvs.len() as u64);
    let (mut text, mut new, mut changed) = (Text::default(), BTreeSet::new(), BTreeSet::new());
    for batch in kvs.chunks(BATCH_WRITES_MAX) {
        let gets = batch.iter().map(|kv| async {
            cluster.list(&Selection::Key(kv.key.clone()), 0, true).try_next().await
        });
        for (kv, current) in batch.iter().zip(try_join_all(gets).await?) {
            let (change, keys) = match current {
                None => (Change::New, &mut new),
                Some(current) if current.value != kv.value => (Change::Changed, &mut changed),
                Some(_) => continue,
            };
            keys.insert(&kv.key);
            text.change(change, shown(&kv.key));
        }
        progress.add(batch.len() as u64);
    }
    drop(progress);

    if context.wants_json() {
        let [new, changed] = [new, changed]
            .map(|keys| keys.iter().map(|key| JsonLine::new(key, None)).collect::<Vec<_>>());
        return print_json(
            &json!({"read": read, "skipped": read - kvs.len(), "new": new, "changed": changed}),
        );
    }
    text.line(format_args!("{read} keys read"));
    text.print()
}
