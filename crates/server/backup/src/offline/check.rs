//! `metastore check`: reads a data directory as a startup does, and also the values that a startup
//! leaves on the disk. It changes no file.

use std::fmt::Write as _;
use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow};
use config::Config;
use conventions::progress::{Progress, Unit};
use member::applier::engines;
use member::startup::{SavedState, log, read_log};
use replication::snapshots::due_at_startup;
use replication::wal::CheckedLog;
use serde_json::json;
use storage::data_dir::{CopyPurpose, DataDir, Location};
use storage::log_start::{LogStartError, Segments};
use storage::snapshots::SnapshotFiles;

use crate::arguments::Arguments;
use crate::snapshot::write_out::Report;
use crate::stopped::{StoppedMember, consensus_config, data_dir_of, name_original};

/// What a start needs, and what to do without it.
const ADVICE: &str = "\
Other members have the data: start this one, and they repair it.
If it stops again, remove this one from the cluster, and add it again.
Without others, restore a backup, or save what can be read with `metastore repair`.";

pub(super) fn run(arguments: &Arguments) -> Result<String> {
    arguments.refuse_files()?;
    let progress = Progress::new("open", Unit::Bytes, 0);
    let mut member = StoppedMember::open(arguments, CopyPurpose::Check)?;
    let stamp = member.stamp();
    let (id, cluster, engine) = (stamp.member.0, stamp.cluster.0, &stamp.engine);
    let mut report = Report {
        text: format!("member {id:x} of cluster {cluster:x}, engine {engine}\n"),
        json: json!({"member_id": format!("{id:x}"), "cluster_id": format!("{cluster:x}"), "engine": engine}),
    };

    let begin = |step| progress.begin(step, Unit::Bytes, 0);
    let errors = read(&member.config, &mut member.data_dir, &mut report, &begin);
    let mut problems: Vec<String> = errors.iter().map(|error| format!("{error:#}")).collect();
    begin("check the values");
    let damaged = engines::verify(&member.config, &member.data_dir).unwrap_or_else(|error| {
        problems.push(format!("the saved state: {error:#}"));
        problems.dedup();
        Vec::new()
    });
    if let floor @ 1.. = member.data_dir.log_floor().0 {
        problems.push(format!(
            "the log is damaged before segment {floor}, where the saved state replaces it"
        ));
    }
    let records = member.data_dir.damaged_records();
    problems.extend(records.iter().map(|path| format!("{} is damaged", path.display())));

    if let Some(reason) = member.data_dir.marks().outdated()? {
        problems.push(format!("an earlier run has found that {reason}"));
    }
    if let Some(cause) = member.data_dir.directory().fence {
        let old = Location::new(data_dir_of(arguments)?).set_aside_directories();
        let old: String = old
            .iter()
            .map(|path| format!("; its earlier files are in {}", path.display()))
            .collect();
        problems.push(format!("the member waits for a repair, because {cause}{old}"));
    }

    if problems.is_empty() && member.copy.unreadable.is_empty() {
        for damage in &damaged {
            let file = member.copy.name_original(&damage.path.to_string_lossy());
            writeln!(report.text, "{file} is damaged, and the member does not need it.")?;
        }
        report.text += if damaged.is_empty() { "No file is damaged.\n" } else { "" };
        return Ok(report.output(arguments));
    }
    // Its data may be the only copy of lost writes, and the reason above has the remedy.
    let advice = if member.data_dir.marks().superseded_by()?.is_some() { "" } else { ADVICE };
    Err(name_original(&member.copy, &anyhow!("{}\n{}{advice}", problems.join("\n"), report.text)))
}

/// Whether a member could read the log and all of the saved state.
pub(super) fn is_readable(config: &Config, data_dir: &mut Arc<DataDir>) -> bool {
    read(config, data_dir, &mut Report { text: String::new(), json: json!({}) }, &|_| ()).is_empty()
        && engines::verify(config, data_dir).is_ok()
}

/// Returns the errors that a startup would meet. `begin` gets the name of each step.
fn read(
    config: &Config,
    data_dir: &mut Arc<DataDir>,
    report: &mut Report,
    begin: &dyn Fn(&'static str),
) -> Vec<anyhow::Error> {
    begin("read the log");
    let log = match read_log(config, data_dir).map_err(|fault| fault.error) {
        Ok(log) => log.context("the log is missing"),
        Err(LogStartError::Read(error)) => Err(error).context("the log"),
        Err(error) => Err(error.into()),
    };

    begin("read the saved state");
    let saved = SavedState::read(config, data_dir).context("the saved state");

    begin("check the log");
    let saved = saved.and_then(|saved| describe_state(&saved, report).map(|()| saved));
    let errors = match (log.and_then(|log| describe_log(log, report)), saved) {
        (Ok(()), Ok(saved)) => [check_fit(config, data_dir, &saved).err(), None],
        (log, saved) => [log.err(), saved.err()],
    };
    errors.into_iter().flatten().collect()
}

fn describe_state(saved: &SavedState, Report { text, json }: &mut Report) -> Result<()> {
    let state = &saved.state;
    let damaged = saved.damaged.len();
    let (revision, applied) = (state.reader().revision().0, state.applied().0);
    writeln!(text, "saved state: revision {revision}, entry {applied}")?;
    let tenant_count = state.reader().tenants().len();
    if tenant_count > 0 {
        writeln!(text, "keyspaces besides default: {tenant_count}")?;
    }
    if damaged > 0 {
        writeln!(text, "{damaged} newer snapshots are damaged; the log replaces them")?;
    }
    json["state"] = json!({
        "revision": revision,
        "entry": applied,
        "tenants": tenant_count,
        "damaged_snapshots": damaged,
    });
    Ok(())
}

/// Replays the log without applying it, or reads the snapshot that the next startup installs.
fn check_fit(config: &Config, data_dir: &DataDir, saved: &SavedState) -> Result<()> {
    let log = log::check(config, data_dir)?.context("the log is missing")?;
    if let Some(mark) = due_at_startup(log.snapshot()?, saved.state.applied()) {
        let checked = SnapshotFiles::of(data_dir)?.check_pending(mark.entry().into());
        return checked.context("the snapshot that the log continues after");
    }

    let mut restart = saved.restart(consensus_config(data_dir), log)?;
    while restart.next_committed()?.is_some() {}
    Ok(restart.finish().map(drop)?)
}

/// Reads all entries.
fn describe_log(log: CheckedLog<Segments>, Report { text, json }: &mut Report) -> Result<()> {
    let cut = log.cut().map(|place| place.to_string());
    if let Some(place) = &cut {
        writeln!(text, "unfinished writes at the end of the log are ignored: {place}")?;
    }
    let mut replay = log.replay(state::LogIndex(0), 0);
    while replay.next_committed().context("read the log")?.is_some() {}
    let log = replay.finish().context("read the log")?;
    let (first, last) = (log.begins_at, log.last_index());
    json["log"] = json!({"first_entry": first, "last_entry": last, "unfinished_writes": cut});
    match last < first {
        true => writeln!(text, "log: no entries after {last}")?,
        false => writeln!(text, "log: entries {first} to {last}")?,
    }
    Ok(())
}
