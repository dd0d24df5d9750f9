//! `metastore snapshot status`: describes a snapshot, as `etcdutl snapshot status` does.

use std::collections::HashSet;
use std::ops::ControlFlow;

use anyhow::Result;
use conventions::size;
use serde::Serialize;
use state::checkpoint::CheckpointHeader;
use state::mvcc::hash::hash_all;
use state::view::ReadBudget;
use state::{ClusterId, Revision, Version};
use storage::etcd::EtcdStatus;
use storage::restore::Backup;

use super::keyspaces;
use super::source::inspect;
use super::write_out::{Column, Format};
use crate::arguments::Arguments;
use crate::stopped::master_keys;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Status {
    hash: u32,
    revision: i64,
    total_key: u64,
    total_size: u64,
    version: String,
}

pub(crate) fn run(arguments: &Arguments) -> Result<String> {
    let file = arguments.only_file("snapshot status")?;
    let format = Format::of(arguments)?;
    let master = master_keys(arguments)?;
    let mut opened = inspect(file.as_ref(), master.as_ref())?;
    opened.backup.view = keyspaces::described(opened.view(), arguments)?;
    let status = status(&opened.backup)?;
    let columns = [
        Column::new("HASH", "Hash", status.hash).shown_as(format!("{:x}", status.hash)),
        Column::new("REVISION", "Revision", status.revision),
        Column::new("TOTAL KEYS", "Keys", status.total_key),
        Column::new("TOTAL SIZE", "Size", status.total_size).shown_as(size(status.total_size)),
        Column::new("VERSION", "Version", &status.version),
    ];
    Ok(format.text(columns, &status))
}

fn status(backup: &Backup) -> Result<Status> {
    if let Some(database) = &backup.etcd {
        let EtcdStatus { hash, revision, live_keys, size_bytes, version } =
            EtcdStatus::of(database)?;
        let (total_key, total_size) = (live_keys, size_bytes);
        return Ok(Status { hash, revision, total_key, total_size, version });
    }
    let mut live_keys = HashSet::new();
    let end = Version::first_of(Revision::MAX);
    backup.view.scan_history(Version::default(), end, &mut |record| {
        match record.is_put() {
            true => live_keys.insert(record.key().to_vec()),
            false => live_keys.remove(record.key()),
        };
        ControlFlow::Continue(())
    })?;
    Ok(Status {
        hash: hash_all(&*backup.view, &ReadBudget::until_cancelled())?,
        revision: CheckpointHeader::of(&*backup.view, ClusterId::default())?.revision.0,
        total_key: live_keys.len() as u64,
        total_size: backup.size_bytes,
        version: "metastore".to_owned(),
    })
}
