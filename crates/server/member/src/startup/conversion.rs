//! Converts a data directory to another engine, before its member starts.
//!
//! ```text
//! check the disk ─▶ copy the saved state ─▶ MANIFEST names the new engine ─▶ the startup removes the old files
//! └── a kill leaves the old engine ───────┘└── a kill leaves the new one ───────────────────────────────────┘
//! ```
//!
//! The log stays as it is, so the member keeps all that it has acknowledged. Nothing records a conversion that is under way: a copy that
//! the manifest does not name is removed, whichever engine the next startup asks for.

#[cfg(feature = "rocksdb")]
mod copy;

use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context as _, Result};
use config::{Config, Engine};
use start_plan::Fault;
use storage::data_dir::DataDir;
use storage::restore::Progress;

use super::{engine_choice, exclusive, inspection};
use crate::applier::engines;
#[cfg(feature = "rocksdb")]
use copy::copy_state;

/// Returns the configuration with the engine that the directory has afterwards.
///
/// # Errors
/// The engine that `--engine` names does not fit the disk or the memory, or a file cannot be read or written.
pub(super) fn convert(
    config: &Config,
    data_dir: &mut Arc<DataDir>,
    wanted: Engine,
    may_repair: bool,
    report: &mut dyn FnMut(Progress),
) -> Result<Config> {
    let found = engine_choice::recorded(config, data_dir.stamp())?;
    let (mut old, new) = (engines::configure(config, found), engines::configure(config, wanted));
    let (from, to, begun) = (found.name(), wanted.name(), Instant::now());
    tracing::info!(from, to, "converting the data to another engine");

    match copy_state(&old, &new, data_dir, report) {
        Ok(()) => {
            exclusive(data_dir).set_engine(to)?;
            let took = format!("{:?}", begun.elapsed());
            tracing::info!(from, to, took, "converted the data to another engine");
            Ok(new)
        }
        // Only a member that runs can repair itself, or delete data.
        Err(error)
            if config.is_engine_automatic
                || may_repair && inspection::fault_of(&error) > Some(Fault::Outgrown) =>
        {
            tracing::warn!("keeping the engine {from} until the next startup: {error:#}");
            old.is_engine_automatic = false;
            Ok(old)
        }
        Err(error) => Err(error).with_context(|| {
            format!("convert the data to the engine {to} (it still starts with --engine={from})")
        }),
    }
}

#[cfg(not(feature = "rocksdb"))]
fn copy_state(_: &Config, _: &Config, _: &Arc<DataDir>, _: &mut dyn FnMut(Progress)) -> Result<()> {
    anyhow::bail!("this binary has only one engine")
}
