//! `metastore repair`: a backup of everything that can still be read.
//!
//! ```text
//! saved state ─▶ entries of the log, up to the first damaged one ─▶ backup in the format of etcd
//! ```
//!
//! That format has no place for keyspaces, so a cluster that has used them is saved as a checkpoint.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use replication::wal::ReplayError;
use serde_json::json;
use start_plan::Fault;
use state::checkpoint::CheckpointWriter;
use state::engine::EngineView;
use state::schema::Table;
use state::{ClusterId, LogIndex, State};
use storage::data_dir::{CopyPurpose, DataDirError, Location, WorkingCopy};
use storage::encryption::MasterKeys;
use storage::etcd::EtcdImage;

use crate::arguments::Arguments;
use crate::snapshot::snapshot_file;
use crate::snapshot::write_out::Report;
use crate::stopped::newest_state::{Loss, newest_state};
use crate::stopped::{Copies, StoppedMember, data_dir_of, master_keys, name_original, stamp_of};

/// What was read in one data directory.
struct Salvage {
    /// It comes first, so that its engine is closed before the working copy is removed.
    state: Result<(State, Option<Loss>)>,
    member: StoppedMember,
}

pub(super) fn run(arguments: &Arguments) -> Result<String> {
    let file = Path::new(arguments.only_file("repair")?);
    let path = data_dir_of(arguments)?;
    let master = master_keys(arguments)?;
    snapshot_file::reject_existing(file)?;

    let (salvage, source) = newest_copy(path, |path| read(path, master.as_ref(), file))?;
    let Salvage { state, member } = &salvage;
    let (state, loss) = state.as_ref().map_err(|error| name_original(&member.copy, error))?;
    ensure!(
        state.applied() > LogIndex(0),
        "no data can be read in {}: use another member, or restore a backup",
        path.display()
    );
    let written = write(state.reader().engine_view(), member.stamp().cluster, file);
    written.map_err(|error| name_original(&member.copy, &error))?;

    let unreadable = member.copy.unreadable.iter();
    let unreadable = unreadable.map(|it| format!("A file is left out: {}", config::chain(it)));
    let warnings: Vec<String> = unreadable.chain(loss.map(|it| it.to_string())).collect();
    let revision = state.reader().revision().0;
    let json = json!({
        "file": file.to_string_lossy(),
        "revision": revision,
        "damage": loss.map(|loss| loss.place().map_or(loss.to_string(), |it| it.to_string())),
        "set_aside": source,
        "warnings": warnings,
    });

    let file = file.display();
    let source =
        source.map(|it| format!("The newest data is in {it}, which the member has set aside."));
    let remarks: String = source.into_iter().chain(warnings).map(|line| line + "\n").collect();
    let text = format!(
        "{remarks}saved revision {revision} in {file}\n\
         Create a new cluster with it: metastore snapshot restore {file} --data-dir NEW\n"
    );
    Ok(Report { text, json }.output(arguments))
}

/// A member that waits for a repair may have more in the files that it has set aside. The text is their path.
fn newest_copy(
    path: &Path,
    read: impl Fn(&Path) -> Result<Salvage>,
) -> Result<(Salvage, Option<String>)> {
    let mut newest = read(path)?;
    if newest.member.data_dir.directory().fence.is_none() {
        return Ok((newest, None));
    }

    let set_aside = Location::new(path).set_aside_directories();
    let causes = newest.state.as_ref().err().into_iter().flat_map(anyhow::Error::chain);
    let is_cut_off =
        causes.filter_map(|it| it.downcast_ref()).any(|it| Fault::of(it) == Some(Fault::StateLost));
    if let Some(old) = set_aside.iter().max().filter(|_| is_cut_off) {
        // An older release has set the state aside while the log was not mounted.
        bail!(
            "the log has later writes than the state in {0}: copy `snap` and any `rocksdb` from {0}/member/snap/db to {1}/member/snap/db, \
             and start the member or run this command again. To do without these writes, give it --data-dir {0}",
            old.display(),
            path.display()
        );
    }

    let mut source = None;
    for path in set_aside {
        let is_empty = newest.applied() == LogIndex(0);
        match read(&path).with_context(|| format!("read {}", path.display())) {
            Ok(old) if is_empty || old.applied() > newest.applied() => {
                newest = old;
                source = Some(path.display().to_string());
            }
            // A backup without these files would look complete.
            Err(error) if is_empty => newest.state = Err(error),
            _ => {}
        }
    }
    Ok((newest, source))
}

/// The working copy is put on the disk of `file`.
fn read(path: &Path, master: Option<&MasterKeys>, file: &Path) -> Result<Salvage> {
    let attempt = |prepare: fn(&WorkingCopy) -> Result<(), DataDirError>| {
        let folder = Copies::near(file)?;
        let copy = WorkingCopy::create(path, CopyPurpose::Salvage, &folder.0)?;
        prepare(&copy)?;
        let mut member = StoppedMember::of(copy, folder, master)?;
        anyhow::Ok(Salvage { state: newest_state(&mut member), member })
    };

    let error = match stamp_of(path).and_then(|_| attempt(|_| Ok(()))) {
        // The manifest has no checksum, so only the log shows that an id in it is wrong.
        Ok(Salvage { state: Err(error), member }) if error.chain().any(is_foreign_log) => {
            name_original(&member.copy, &error)
        }
        Err(error) if may_be_of_manifest(&error) => error,
        result => return result,
    };

    let rebuilt = master.is_none().then(|| attempt(WorkingCopy::rebuild_manifest).ok()).flatten();
    rebuilt.filter(|it| it.applied() > LogIndex(0)).ok_or(error)
}

fn is_foreign_log(error: &(dyn Error + 'static)) -> bool {
    matches!(error.downcast_ref(), Some(ReplayError::Foreign { .. }))
}

fn may_be_of_manifest(error: &anyhow::Error) -> bool {
    use DataDirError::{File, ManifestDamaged, ManifestLost};
    matches!(
        error.downcast_ref(),
        None | Some(ManifestLost { .. } | ManifestDamaged { .. } | File(_))
    )
}

impl Salvage {
    fn applied(&self) -> LogIndex {
        self.state.as_ref().map_or(LogIndex(0), |(state, _)| state.applied())
    }
}

fn write(view: Arc<dyn EngineView>, cluster: ClusterId, path: &Path) -> Result<()> {
    if view.content_size().tables[Table::Keyspace.position()].entries > 0 {
        let mut checkpoint = CheckpointWriter::new(view, cluster)?;
        return snapshot_file::write(path, &mut || checkpoint.next_chunk());
    }
    let mut image = EtcdImage::new(view)?;
    snapshot_file::write(path, &mut || image.next_chunk())
}
