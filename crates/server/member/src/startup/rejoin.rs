//! Keeps the data of a member that a recovery has lost, before its process returns as a new member.

use anyhow::Result;
use storage::data_dir::DataDir;

pub(super) fn set_aside(data_dir: DataDir) -> Result<()> {
    let place = data_dir.set_aside()?;
    tracing::warn!(
        "the data of the earlier epoch is kept: `metastore lost-writes --data-dir {}` prints what the cluster may lack",
        place.display()
    );
    Ok(())
}
