//! Creates the directory and the log of a member, or gives it those of an earlier one.

use std::sync::Arc;

use anyhow::Result;
use bytes::Bytes;
use config::Config;
use replication::consensus;
use replication::known_peers::KnownPeers;
use replication::repair::Directory;
use replication::wal::LogEnd;
use start_plan::{Entry, Files, Log};
use state::repair::{Cause, DirectoryId};
use state::{ClusterId, FormatLevel, LogIndex, MemberId};
use storage::data_dir::{DataDir, Stamp};

use super::load::consensus_config;
use super::log::{self, with_log};
use super::repair::{self, old_files};
use super::saved_state::SavedState;
use super::steps::Startup;
use super::{disk_room, engine_choice, exclusive, inspection, location};
use crate::applier::engines;

impl Startup {
    /// Carries out [`Step::Enter`](start_plan::Step::Enter). After a crash at any point the directory is fenced or unused, and asks again.
    pub(super) async fn enter(&mut self, entry: Entry) -> Result<()> {
        let Entry { cluster, member, admission, members } = entry;
        match self.found.files.clone() {
            Some(files) if files.is_superseded => self.leave_epoch()?,
            Some(files) if !files.is_unused() => {
                if files.member != member && files.emptied().is_some() {
                    tracing::info!(%member, "the cluster has another id for this member, whose data directory is empty");
                }
                self.set_aside(&files)?;
                old_files::make_room(&self.config, self.locked()).await;
            }
            _ => {}
        }
        if self.flags.waits_for_place() {
            tracing::info!(%member, "the cluster has a place for this process");
        }
        self.claim(cluster, member)?;
        let Some((cause, id)) = admission else {
            self.lift_fence()?;
            return self.create_log(&[], Log::Sound);
        };
        self.report_repair();
        // Before the log exists: with one, the next startup would not ask who it is.
        self.locked().save_peers(&KnownPeers::new(&members))?;
        self.locked().raise_level(FormatLevel::REPAIR)?;
        self.locked().save_directory(Directory { id, ..Directory::fenced(cause) })?;
        self.create_log(&[], Log::Blank)
    }

    /// For a member that has never run, in a directory that another one has left.
    pub(super) fn lift_fence(&self) -> Result<()> {
        if self.locked().directory() != Directory::default() {
            self.locked().save_directory(Directory::default())?;
        }
        Ok(())
    }

    fn set_aside(&self, files: &Files) -> Result<()> {
        let (cause, end) =
            match (files.emptied(), files.left_over.filter(|_| files.log == Log::Sound)) {
                (Some(cause), _) => (cause, Some(LogEnd::EMPTY)),
                (None, Some(left_over)) => (Cause::Outdated, Some(left_over.last)),
                // The terms of the state say nothing about that log.
                (None, None) if files.log == Log::Other => (Cause::LogDamaged, None),
                (None, None) => (Cause::LogDamaged, end_of_log(&self.config, self.locked())),
            };
        self.locked().plan_set_aside(cause, end, DirectoryId::MISSING)?;
        repair::finish_set_aside(self.locked())
    }

    /// Creates the directory for this member, or gives it one without data.
    pub(super) fn claim(&mut self, cluster: ClusterId, member: MemberId) -> Result<()> {
        let master = self.master.as_ref();
        let Some(data_dir) = self.data_dir.as_mut().map(exclusive) else {
            let engine =
                engine_choice::for_new_member(&self.config, self.former_engine, self.cluster_data)?;
            let stamp = Stamp::new(engine.name(), cluster, member);
            self.data_dir =
                Some(Arc::new(DataDir::open_at(location(&self.config), &stamp, master)?));
            return Ok(());
        };
        let stamp = Stamp { cluster, member, ..data_dir.stamp().clone() };
        if stamp != *data_dir.stamp() || master.is_some() != data_dir.keys().is_some() {
            data_dir.reassign(stamp, master)?;
            data_dir.save_peers(&KnownPeers::default())?;
        }
        Ok(())
    }

    /// Without `founders`, the leader fills the log.
    pub(super) fn create_log(&mut self, founders: &[(MemberId, Bytes)], found: Log) -> Result<()> {
        let data_dir = self.locked();
        let config = disk_room::prepare(&self.config, data_dir);
        let consensus = consensus_config(&config, data_dir)?;
        let salt =
            getrandom::u32().map_err(|error| anyhow::anyhow!("get a random number: {error}"))?;
        let first = match founders {
            [] => consensus::join(&consensus, salt),
            founders => consensus::bootstrap(&consensus, salt, founders),
        };
        let log = with_log(&config, data_dir, |log| {
            log.open_or_create(None, LogIndex(0), || anyhow::Ok(first))
        })?;
        data_dir.name_log(salt)?;
        (self.found.files, self.log) = (Some(inspection::describe(data_dir, found)?), Some(log));
        Ok(())
    }
}

/// `None` if the damage hides it.
fn end_of_log(config: &Config, data_dir: &Arc<DataDir>) -> Option<LogEnd> {
    let config =
        engines::configure(config, engine_choice::recorded(config, data_dir.stamp()).ok()?);
    if let Ok(Some(log)) = log::check(&config, data_dir) {
        log::check_recorded(data_dir, &log).ok()?;
    }

    let search = log::folder(&config, data_dir).search_end()?;
    let state = SavedState::read(&config, data_dir).ok()?.state;
    search.finish(&state.tables().terms, state.applied())
}
