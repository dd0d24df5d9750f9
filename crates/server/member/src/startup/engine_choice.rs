//! Decides which engine a member starts with.
//!
//! | `--engine` | a new directory | an existing one |
//! |---|---|---|
//! | `auto` | RocksDB if the quota or the data does not fit the memory | keeps its engine, until the data is [too large](crate::capacity::TooLarge) |
//! | an engine | that one | is converted to it |

use anyhow::{Context as _, Result};
use config::{Config, Engine};
use storage::data_dir::Stamp;

use crate::applier::engines;
use crate::capacity::{Capacity, DataSize, choose_engine};

/// The engine of an existing directory.
pub(super) fn recorded(config: &Config, stamp: &Stamp) -> Result<Engine> {
    Engine::named(&stamp.engine).with_context(|| {
        format!(
            "data directory {} has the engine {:?}, which this binary was built without: `make build` builds one with RocksDB, \
             which can also convert the data with --engine=memory",
            config.data_dir.display(),
            stamp.engine
        )
    })
}

/// The engine of a new directory. `former` is the engine of a directory that was moved away.
pub(super) fn for_new_member(
    config: &Config,
    former: Option<Engine>,
    data: DataSize,
) -> Result<Engine> {
    let config = engines::configure(
        config,
        former.filter(|_| config.is_engine_automatic).unwrap_or(config.engine),
    );
    let warn = |excess| tracing::warn!("{excess}");
    let chosen = match former {
        Some(_) => Capacity::new(&config).choose(data, warn),
        None => choose_engine(&config, data, warn),
    };

    let engine = chosen.context("join the cluster")?;
    if engine != config.engine {
        tracing::info!("the data may outgrow the memory: this member takes the engine rocksdb");
    }
    Ok(engine)
}
