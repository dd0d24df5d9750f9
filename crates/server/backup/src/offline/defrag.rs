//! `metastore defrag`: gives the space of deleted data back to the disk.
//!
//! RocksDB keeps deleted data in its files until it rewrites them, which it does by itself, but not at once. The files of the
//! memory engine have no unused space.

use std::sync::Arc;

use anyhow::{Context as _, Result};
use conventions::size;
use member::applier::engines;
use serde_json::json;
use storage::data_dir::{DataDir, DataDirError};

use super::check;
use crate::arguments::Arguments;
use crate::snapshot::write_out::Report;
use crate::stopped::{config_of, data_dir_of, master_keys, stamp_of};

pub(super) fn run(arguments: &Arguments) -> Result<String> {
    arguments.refuse_files()?;
    let unchanged = |text: &str| {
        Report { text: text.to_owned(), json: json!({"defragmented": false}) }.output(arguments)
    };

    // A script that defragments before each startup must not prevent a takeover or a repair.
    let path = data_dir_of(arguments)?;
    let stamp = match stamp_of(path) {
        Err(error) if matches!(error.downcast_ref(), Some(DataDirError::Etcd { .. })) => {
            return Ok(unchanged(
                "the files of etcd were not changed: the takeover leaves out their unused space\n",
            ));
        }
        stamp => stamp?,
    };
    let mut data_dir =
        Arc::new(DataDir::open_with(path, &stamp, master_keys(arguments)?.as_ref())?);
    let config = config_of(&data_dir)?;
    if !check::is_readable(&config, &mut data_dir) {
        return Ok(unchanged("the files were not changed: `metastore check` says what is wrong\n"));
    }

    let opened = engines::open(&config, &data_dir)?;
    let before = opened.engine.size().total_bytes;
    opened.controls.upkeep.defragment().context("rewrite the files")?;
    let after = opened.engine.size().total_bytes;
    let text = format!("{} before, {} after\n", size(before), size(after));
    let json = json!({"defragmented": true, "bytes_before": before, "bytes_after": after});
    Ok(Report { text, json }.output(arguments))
}
