//! `metastore check`: reads everything in a data directory, as a start does, and repairs nothing. RocksDB writes new files when it is opened.

use std::fmt::Write as _;

use anyhow::{Context as _, Result, bail};
use config::chain;
use member::applier::engines;
use replication::snapshots::due_at_startup;
use replication::wal::CheckedLog;
use serde_json::json;
use state::State;
use state::alarms::Quota;
use storage::snapshots::SnapshotFiles;

use crate::arguments::Arguments;
use crate::snapshot::write_out::Report;
use crate::stopped::StoppedMember;
use crate::stopped::log_files::LogFiles;

/// What a start needs, and what to do without it.
const ADVICE: &str = "\
Other members have the data: start this one, and they repair it.
If it stops again, remove this one from the cluster, and add it again.
Without others, restore a backup, or save what can be read with `metastore repair`.";

pub(super) fn run(arguments: &Arguments) -> Result<String> {
    arguments.refuse_files()?;
    let member = StoppedMember::open(arguments)?;
    let stamp = member.stamp();
    let (id, cluster, engine) = (stamp.member.0, stamp.cluster.0, &stamp.engine);
    let mut report = Report {
        text: format!("member {id:x} of cluster {cluster:x}, engine {engine}\n"),
        json: json!({"member_id": format!("{id:x}"), "cluster_id": format!("{cluster:x}"), "engine": engine}),
    };
    let mut problems = Vec::new();
    let applied = match check_state(&member, &mut report) {
        Ok(applied) => Some(applied),
        Err(error) => {
            problems.push(format!("the saved state: {error:#}"));
            None
        }
    };
    match member.check_log(member.log_files()) {
        Ok(None) => problems.push("the log is missing".to_owned()),
        Ok(Some(log)) => {
            let applied = applied.map(|applied| check_pending(&member, &log, applied)).transpose();
            let applied = applied.unwrap_or_else(|error| {
                problems.push(format!("the snapshot that the log continues after: {error:#}"));
                None
            });
            problems.extend(
                check_entries(log, applied, &mut report).err().map(|why| format!("{why:#}")),
            );
        }
        Err(error) => problems.push(format!("the log: {}", chain(&error))),
    }
    if let Some(reason) = member.data_dir.marks().outdated()? {
        problems.push(format!("an earlier run has found that {reason}"));
    }
    if let Some(cause) = member.data_dir.directory().fence {
        let old = member.data_dir.set_aside_directories();
        let old: String = old
            .iter()
            .map(|path| format!("; its earlier files are in {}", path.display()))
            .collect();
        problems.push(format!("the member waits for a repair, because {cause}{old}"));
    }
    if problems.is_empty() {
        report.text += "No file is damaged.\n";
        return Ok(report.output(arguments));
    }
    // Its data may be the only copy of lost writes, and the reason above has the remedy.
    let advice = if member.data_dir.marks().superseded_by()?.is_some() { "" } else { ADVICE };
    bail!("{}\n{}{advice}", problems.join("\n"), report.text)
}

/// Returns the last entry that the state contains.
fn check_state(member: &StoppedMember, Report { text, json }: &mut Report) -> Result<u64> {
    let opened = engines::open(&member.config, &member.data_dir)?;
    let damaged = opened.damaged.len();
    let state = State::open(opened.engine, Quota(None)).context("open it")?;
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
    Ok(applied)
}

/// Reads the snapshot that the next startup installs, if there is one. Returns the last entry that the state contains after that.
fn check_pending(member: &StoppedMember, log: &CheckedLog<LogFiles>, applied: u64) -> Result<u64> {
    let Some(mark) = due_at_startup(log.snapshot()?, state::LogIndex(applied)) else {
        return Ok(applied);
    };
    SnapshotFiles::of(&member.data_dir)?.check_pending(mark.entry().into())?;
    Ok(mark.index)
}

/// Reads all entries, and checks that none is missing between them and the state.
fn check_entries(
    log: CheckedLog<LogFiles>,
    applied: Option<u64>,
    Report { text, json }: &mut Report,
) -> Result<()> {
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
    if let Some(applied) = applied {
        if first > applied + 1 {
            bail!("the log begins at entry {first}, but the saved state ends at entry {applied}");
        }
        if last < applied {
            bail!("the log ends at entry {last}, but the saved state has entry {applied}");
        }
    }
    Ok(())
}
