//! `metastore repair`: a backup of everything that can still be read.
//!
//! ```text
//! saved state ─▶ entries of the log, up to the first damaged one ─▶ backup in the format of etcd
//! ```
//!
//! That format has no place for keyspaces, so a cluster that has used them is saved as a checkpoint.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use config::Engine;
use member::engines::{self, Installer, OpenEngine};
use member::open::engine_state;
use node::consensus::{self, Restart};
use node::messages::EntryId;
use node::replay::ReplayedState;
use node::snapshots::due_at_startup;
use node::wal::CheckedLog;
use node::wal::replay::Place;
use state::alarms::Quota;
use state::checkpoint::CheckpointWriter;
use state::engine::EngineView;
use state::schema::Table;
use state::{ClusterId, State};
use storage::data_dir::Stamp;
use storage::etcd::EtcdImage;

use super::StoppedMember;
use super::log_files::{LogFiles, damaged_place};
use crate::arguments::Arguments;
use crate::snapshot_file;

pub(super) fn run(arguments: &Arguments) -> Result<String> {
    let file = Path::new(arguments.only_file("repair")?);
    let member = StoppedMember::open(arguments)?;
    let OpenEngine { engine, mut older, .. } = engines::open(&member.config, &member.data_dir)?;
    let mut state = State::open(engine, Quota(None)).context("open the saved state")?;
    let (log, damage) = readable_log(&member)?;
    let mark = log.as_ref().map_or(Ok(None), CheckedLog::snapshot).context("read the log")?;
    if let Some(mark) = due_at_startup(mark, state.applied()) {
        // As at a start: the member was restored and never started, or stopped while it installed this snapshot.
        let installer = Installer::new(member.config.clone(), Arc::clone(&member.data_dir));
        let opened = installer.install(mark.entry()).context("install the snapshot in the log")?;
        let opened =
            opened.context("the snapshot that the log continues after is missing or damaged")?;
        older = opened.older;
        state = State::open(opened.engine, Quota(None)).context("open the snapshot")?;
    }
    if let Some(log) = log {
        state = replay(&member, log, state, older)?;
    }
    let revision = state.reader().revision();
    write(state.reader().engine_view(), member.stamp().cluster, file)?;
    let loss =
        damage.map(|place| format!("The log is damaged: {place}. Later changes are lost.\n"));
    let (loss, revision, file) = (loss.unwrap_or_default(), revision.0, file.display());
    Ok(format!(
        "{loss}saved revision {revision} in {file}\n\
         Create a new cluster with it: metastore snapshot restore {file} --data-dir NEW\n"
    ))
}

/// The log up to the first damage, and where that is.
fn readable_log(member: &StoppedMember) -> Result<(Option<CheckedLog<LogFiles>>, Option<Place>)> {
    let mut end: Option<Place> = None;
    loop {
        let files = member.log_files();
        let files = match end {
            Some(end) => files.until(end),
            None => files,
        };
        let error = match member.check_log(files) {
            Ok(log) => return Ok((log, end)),
            Err(error) => error,
        };
        // Each attempt reads less, so that they come to an end.
        let order = |place: Place| (place.segment.0, place.offset);
        match damaged_place(&error) {
            Some(place) if end.is_none_or(|end| order(place) < order(end)) => end = Some(place),
            _ => return Err(error).context("read the log"),
        }
    }
}

/// Applies what the state lacks.
fn replay(
    member: &StoppedMember,
    log: CheckedLog<LogFiles>,
    state: State,
    older: Option<EntryId>,
) -> Result<State> {
    let Stamp { cluster, member: id, .. } = *member.stamp();
    let config = consensus::Config::new(cluster, id, 0);
    let mut restart = Restart::new(config, log, engine_state(&state)?, older);
    let mut replayed = ReplayedState::new(state);
    while let Some(entry) = restart.next_committed().context("replay the log")? {
        replayed.apply(entry).context("replay the log")?;
    }
    // The last entries were perhaps acknowledged. An engine with files of its own must not get them: the member could start
    // again, and get others.
    if member.config.engine == Engine::Memory {
        for entry in restart.rest().context("replay the log")? {
            replayed.apply(entry).context("replay the log")?;
        }
    }
    replayed.finish().context("replay the log")
}

fn write(view: Arc<dyn EngineView>, cluster: ClusterId, path: &Path) -> Result<()> {
    if view.content_size().tables[Table::Keyspace.position()].entries > 0 {
        let mut checkpoint = CheckpointWriter::new(view, cluster)?;
        return snapshot_file::write(path, &mut || checkpoint.next_chunk());
    }
    let mut image = EtcdImage::new(view)?;
    snapshot_file::write(path, &mut || image.next_chunk())
}
