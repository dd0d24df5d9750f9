//! `metastore repair`: a backup of everything that can still be read.
//!
//! ```text
//! saved state ─▶ entries of the log, up to the first damaged one ─▶ backup in the format of etcd
//! ```
//!
//! That format has no place for keyspaces, so a cluster that has used them is saved as a checkpoint.

use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use config::Engine;
use serde_json::json;
use state::ClusterId;
use state::checkpoint::CheckpointWriter;
use state::engine::EngineView;
use state::schema::Table;
use storage::etcd::EtcdImage;

use crate::arguments::Arguments;
use crate::snapshot::snapshot_file;
use crate::snapshot::write_out::Report;
use crate::stopped::StoppedMember;
use crate::stopped::newest_state::newest_state;

pub(super) fn run(arguments: &Arguments) -> Result<String> {
    let file = Path::new(arguments.only_file("repair")?);
    let member = StoppedMember::open(arguments)?;
    // An engine with files of its own must not get the last entries: the member could start again, and get others.
    let (state, damage) = newest_state(&member, member.config.engine == Engine::Memory)?;
    let revision = state.reader().revision();
    write(state.reader().engine_view(), member.stamp().cluster, file)?;
    let damage = damage.map(|place| place.to_string());
    let json = json!({"file": file.to_string_lossy(), "revision": revision.0, "damage": damage});
    let loss =
        damage.map(|place| format!("The log is damaged: {place}. Later changes are lost.\n"));
    let (loss, revision, file) = (loss.unwrap_or_default(), revision.0, file.display());
    let text = format!(
        "{loss}saved revision {revision} in {file}\n\
         Create a new cluster with it: metastore snapshot restore {file} --data-dir NEW\n"
    );
    Ok(Report { text, json }.output(arguments))
}

fn write(view: Arc<dyn EngineView>, cluster: ClusterId, path: &Path) -> Result<()> {
    if view.content_size().tables[Table::Keyspace.position()].entries > 0 {
        let mut checkpoint = CheckpointWriter::new(view, cluster)?;
        return snapshot_file::write(path, &mut || checkpoint.next_chunk());
    }
    let mut image = EtcdImage::new(view)?;
    snapshot_file::write(path, &mut || image.next_chunk())
}
