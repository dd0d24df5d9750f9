//! `metastore snapshot list`: what can be restored, keyspace by keyspace.

use std::fmt::Write as _;

use anyhow::Result;
use serde_json::{Value, json};
use state::ClusterId;
use state::catalog::DEFAULT_NAME;
use storage::archive::{BackupName, branches, restorable};
use thread_group::task;

use super::contents::Contents;
use super::{cluster, runtime, time, timeouts};
use crate::archive::label::KeyspaceLabel;
use crate::archive::store::BackupStore;
use crate::arguments::Arguments;
use crate::snapshot::write_out::Report;

pub(crate) fn run(arguments: &Arguments) -> Result<String> {
    let store = BackupStore::open(arguments.only_file("snapshot list")?, timeouts(arguments)?)?;
    let runtime = runtime()?;
    let contents = task::block_on(&runtime, Contents::read(&store))?;
    let (mut text, mut keyspaces) = (String::new(), Vec::new());
    for (directory, label) in contents.directories(cluster(arguments)?) {
        let backups = task::block_on(&runtime, store.folder(directory).list())?;
        keyspaces.push(list_keyspace(directory, label, &backups, &mut text)?);
    }
    Ok(Report { text, json: json!({"keyspaces": keyspaces}) }.output(arguments))
}

/// Appends the lines about one directory, and returns the same as JSON.
fn list_keyspace(
    directory: ClusterId,
    label: Option<&KeyspaceLabel>,
    backups: &[BackupName],
    text: &mut String,
) -> Result<Value> {
    let [id, cluster] = [directory, label.map_or(directory, |label| label.cluster)]
        .map(|id| format!("{:016x}", id.0));
    if let Some(label) = label {
        write!(text, "keyspace {} ({id}) of ", label.name)?;
    }
    let fulls = backups.iter().filter(|name| name.is_full()).count();
    let increments = backups.len() - fulls;
    writeln!(text, "cluster {cluster}: {fulls} full backups, {increments} increments")?;
    let (ends, mut listed) = (branches(backups), Vec::new());
    for end in ends.iter().rev() {
        if ends.len() > 1 {
            writeln!(text, "  branch {}:", end.branch.0)?;
        }
        listed.push(list_branch(end, backups, text)?);
    }
    Ok(json!({
        "keyspace": label.map_or(DEFAULT_NAME, |label| &label.name),
        "id": id,
        "cluster_id": cluster,
        "full_backups": fulls,
        "increments": increments,
        "branches": listed,
    }))
}

/// The same for the branch that ends with `end`.
fn list_branch(end: &BackupName, backups: &[BackupName], text: &mut String) -> Result<Value> {
    let (backups, mut revisions) = (end.branch.select(backups), Vec::new());
    for range in restorable(&backups) {
        writeln!(text, "  revisions {range}")?;
        revisions.push(json!({"first": range.first.0, "last": range.last.0}));
    }
    let times = backups.iter().map(|name| name.time_ms);
    let [from, to] = [times.clone().fold(end.time_ms, u64::min), times.fold(end.time_ms, u64::max)]
        .map(|ms| humantime::format_rfc3339_seconds(time(ms)).to_string());
    writeln!(text, "  from {from} to {to}")?;
    Ok(json!({"branch": end.branch.0, "revisions": revisions, "from": from, "to": to}))
}
