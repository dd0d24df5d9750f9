//! `metastore repair`: a backup of everything that can still be read.
//!
//! ```text
//! saved state ─▶ entries of the log, up to the first damaged one ─▶ backup in the format of etcd
//! ```
//!
//! That format has no place for keyspaces, so a cluster that has used them is saved as a checkpoint.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Result, ensure};
use config::Engine;
use replication::wal::replay::Place;
use serde_json::json;

use start_plan::Fault;
use state::checkpoint::CheckpointWriter;
use state::engine::EngineView;
use state::schema::Table;
use state::{ClusterId, LogIndex, State};
use storage::etcd::EtcdImage;

use crate::arguments::Arguments;
use crate::snapshot::write_out::Report;
use crate::snapshot::{home, snapshot_file};
use crate::stopped::StoppedMember;
use crate::stopped::newest_state::newest_state;

pub(super) fn run(arguments: &Arguments) -> Result<String> {
    let file = Path::new(arguments.only_file("repair")?);
    let member = StoppedMember::open(arguments)?;

    // An engine with files of its own must not get the last entries: the member could start again, and get others.
    let mut copies = Vec::new();
    let read = |member: &StoppedMember| {
        if member.config.engine == Engine::Memory {
            return newest_state(member, member);
        }
        let directory = home::create_directory(file)?;
        let copy = member.copy_state_to(&directory.0)?;
        copies.push(directory);
        newest_state(member, &copy)
    };

    let (state, damage, source) = newest_copy(arguments, &member, read)?;
    let revision = state.reader().revision();
    write(state.reader().engine_view(), member.stamp().cluster, file)?;
    let damage = damage.map(|place| place.to_string());
    let json = json!({"file": file.to_string_lossy(), "revision": revision.0, "damage": damage, "set_aside": source});
    let loss =
        damage.map(|place| format!("The log is damaged: {place}. Later changes are lost.\n"));
    let (loss, revision, file) = (loss.unwrap_or_default(), revision.0, file.display());
    let source = source
        .map(|path| format!("The newest data is in {path}, which the member has set aside.\n"))
        .unwrap_or_default();
    let text = format!(
        "{source}{loss}saved revision {revision} in {file}\n\
         Create a new cluster with it: metastore snapshot restore {file} --data-dir NEW\n"
    );
    Ok(Report { text, json }.output(arguments))
}

/// A member that waits for a repair may have more in the files that it has set aside. The text is their path.
fn newest_copy(
    arguments: &Arguments,
    member: &StoppedMember,
    mut read: impl FnMut(&StoppedMember) -> Result<(State, Option<Place>)>,
) -> Result<(State, Option<Place>, Option<String>)> {
    let mut newest = read(member).map(|(state, damage)| (state, damage, None));
    let is_fenced = member.data_dir.directory().fence.is_some();
    let is_cut_off = |error: &anyhow::Error| {
        error
            .chain()
            .filter_map(|it| it.downcast_ref())
            .any(|it| Fault::of(it) == Some(Fault::StateLost))
    };
    if let (Err(error), Some(old)) =
        (&newest, member.data_dir.set_aside_directories().iter().max().filter(|_| is_fenced))
    {
        // An older release has set the state aside while the log was not mounted.
        ensure!(
            !is_cut_off(error),
            "the log has later writes than the state in {0}: copy `snap` and any `rocksdb` from {0}/member/snap/db to {1}/member/snap/db, \
             and start the member or run this command again. To do without these writes, give it --data-dir {0}",
            old.display(),
            member.data_dir.path().display()
        );
    }
    for path in member.data_dir.set_aside_directories().iter().filter(|_| is_fenced) {
        let path = path.display().to_string();
        let applied = newest.as_ref().map_or(LogIndex(0), |(state, ..)| state.applied());
        match StoppedMember::open_at(arguments, &path).and_then(|old| read(&old)) {
            Ok((state, damage)) if state.applied() > applied => {
                newest = Ok((state, damage, Some(path)))
            }
            // A backup without these files would look complete.
            Err(error) if applied == LogIndex(0) => {
                newest = Err(error.context(format!("read {path}")))
            }
            _ => {}
        }
    }
    let newest = newest?;
    ensure!(
        newest.0.applied() > LogIndex(0),
        "no data can be read in {}: use another member, or restore a backup",
        member.data_dir.path().display()
    );
    Ok(newest)
}

fn write(view: Arc<dyn EngineView>, cluster: ClusterId, path: &Path) -> Result<()> {
    if view.content_size().tables[Table::Keyspace.position()].entries > 0 {
        let mut checkpoint = CheckpointWriter::new(view, cluster)?;
        return snapshot_file::write(path, &mut || checkpoint.next_chunk());
    }
    let mut image = EtcdImage::new(view)?;
    snapshot_file::write(path, &mut || image.next_chunk())
}
