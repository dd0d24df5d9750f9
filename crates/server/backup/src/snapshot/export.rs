//! `metastore snapshot export`: one keyspace of a snapshot or of scheduled backups, as a file of etcd.

use std::path::Path;

use anyhow::Result;
use serde_json::json;
use state::ClusterId;
use state::catalog::DEFAULT_NAME;
use state::checkpoint::CheckpointHeader;
use state::schema::{Table, meta};
use storage::etcd::{EtcdImage, with_cluster_version};
use storage::restore::Progress;

use super::progress::Reporter;
use super::source::Source;
use super::write_out::Report;
use super::{keyspaces, snapshot_file};
use crate::arguments::{Arguments, BadArguments};
use crate::stopped::master_keys;

pub(crate) fn run(arguments: &Arguments) -> Result<String> {
    let [source, target] = arguments.files() else {
        let message = "snapshot export requires exactly two arguments: FILE or STORE, and OUT";
        return Err(BadArguments(message.to_owned()).into());
    };
    let (source, target) = (Source::at(source, arguments)?, Path::new(target));
    let name = arguments.get("keyspace").unwrap_or(DEFAULT_NAME);
    // Before the backup is read, which may take long.
    snapshot_file::reject_existing(target)?;
    let master = master_keys(arguments)?;
    let mut reporter = Reporter::to_stderr();
    let mut report = |progress| reporter.report(progress);
    let (opened, name_in_backup) =
        source.open_for_keyspace(arguments, master.as_ref(), target, &mut report)?;
    let view = keyspaces::select(opened.view(), name_in_backup)?;
    let version = opened.view().get(Table::Meta, meta::CLUSTER_VERSION)?;
    let view = with_cluster_version(view, version.as_deref())?;
    let revision = CheckpointHeader::of(&*view, ClusterId::default())?.revision.0;
    let owner = keyspaces::cluster_id(&opened, name_in_backup)?.filter(|_| name != DEFAULT_NAME);
    let mut image = EtcdImage::in_steps(view, owner, || Ok(()))?;
    let (mut done_bytes, total_bytes) = (0, image.total_bytes());
    snapshot_file::write(target, &mut || {
        let chunk = image.next_chunk()?;
        done_bytes += chunk.as_ref().map_or(0, |chunk| chunk.len() as u64);
        report(Progress { step: "write", done_bytes, total_bytes });
        Ok(chunk)
    })?;
    let (target, as_of, warnings) = (target.display(), opened.as_of_text(), opened.warning_lines());
    let text = format!("saved keyspace {name} in {target}: revision {revision}{as_of}\n{warnings}");
    let json = json!({
        "file": target.to_string(),
        "keyspace": name,
        "revision": revision,
        "as_of": opened.as_of_time(),
        "warnings": opened.warnings(),
    });
    Ok(Report { text, json }.output(arguments))
}
