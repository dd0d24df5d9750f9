//! `metastore defrag`: gives the space of deleted data back to the disk.
//!
//! RocksDB keeps deleted data in its files until it rewrites them, which it does by itself, but not at once. The files of the
//! memory engine have no unused space.

use anyhow::{Context as _, Result};
use conventions::size;
use member::applier::engines;
use serde_json::json;
use storage::data_dir::DataDirError;

use crate::arguments::Arguments;
use crate::snapshot::write_out::Report;
use crate::stopped::StoppedMember;

pub(super) fn run(arguments: &Arguments) -> Result<String> {
    arguments.refuse_files()?;
    let member = match StoppedMember::open(arguments) {
        // A script that defragments before each startup must not prevent the takeover.
        Err(error) if matches!(error.downcast_ref(), Some(DataDirError::Etcd { .. })) => {
            let text =
                "the files of etcd were not changed: the takeover leaves out their unused space\n";
            let json = json!({"defragmented": false});
            return Ok(Report { text: text.to_owned(), json }.output(arguments));
        }
        opened => opened?,
    };
    let opened = engines::open(&member.config, &member.data_dir)?;
    let before = opened.engine.size().total_bytes;
    opened.save_method.compact().context("rewrite the files")?;
    let after = opened.engine.size().total_bytes;
    let text = format!("{} before, {} after\n", size(before), size(after));
    let json = json!({"defragmented": true, "bytes_before": before, "bytes_after": after});
    Ok(Report { text, json }.output(arguments))
}
