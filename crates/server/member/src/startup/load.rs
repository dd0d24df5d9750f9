//! Loads the saved state of a member, and replays its log.
//!
//! ```text
//! engine with its saved state ─▶ State ─┬▶ replay the log ─┬▶ State
//! the checked log ──────────────────────┘                  └▶ Consensus
//! ```
//!
//! Damaged or unsuitable files are found here, before any client is served.

use std::sync::Arc;
use std::time::Instant;
use std::{iter, slice};

use anyhow::{Context as _, Result, anyhow, ensure};
use config::Config;
use replication::consensus::{self, Consensus, LostTables, OpenError, Restart};
use replication::messages::{ConsensusInput, EntryId};
use replication::wal::{CheckedLog, SnapshotMark};
use start_plan::{Replay, Replayed};
use state::State;
use state::apply::CommittedEntry;
use state::repair::Cause;
use state::view::Tables;
use storage::data_dir::DataDir;
use storage::etcd::EtcdDir;
use storage::log_disk::segment_path;
use storage::log_start::{LogMarker as _, LogStartError, Segments};
use storage::snapshots::SnapshotFiles;

use super::location;
use super::log::{self, AdvisedError, log_error};
use super::saved_state::SavedState;
use crate::applier::disk_meter::DiskMeter;
use crate::applier::state_saver::StateSaver;
use crate::capacity::{Capacity, DataSize};
use crate::cluster::catch_up::log_installation;
use crate::requests::inbox::CoreSender;
use crate::requests::messages::CoreInput;

/// How long a sole voter waits after its startup before it leads, in milliseconds. If its data directory is older than its cluster,
/// the other members tell it meanwhile.
pub const SOLE_VOTER_WAIT_MS: u64 = 200;
const _: () = assert!(
    crate::peer::outgoing::PEER_RECONNECT_DOWN_MAX.as_millis() < SOLE_VOTER_WAIT_MS as u128
);

/// See [`Step::Load`](start_plan::Step::Load).
#[derive(Clone, Copy, Debug)]
pub(super) struct LoadOptions {
    pub(super) replay: Replay,
    pub(super) may_repair: bool,
}

/// The machines' state after the replay.
pub(super) struct Machines {
    pub(super) state: State,
    pub(super) consensus: Consensus,
    pub(super) state_saver: StateSaver,
    pub(super) missing_snapshot: Option<EntryId>,
    /// What stands in for the tables of a state that is lost.
    pub(super) lost_tables: Option<Arc<Tables>>,
}

/// `log` is `None` if it must be read again.
pub(super) fn load(
    config: &Config,
    data_dir: &Arc<DataDir>,
    core: &CoreSender,
    log: Option<CheckedLog<Segments>>,
    options: LoadOptions,
) -> Result<(Machines, Replayed)> {
    let mut is_state_lost = options.replay == Replay::StateLost;
    if is_state_lost && config.engine != config::Engine::Memory && log::is_whole(config, data_dir) {
        tracing::warn!("the log has all entries: building the data again from them");
        data_dir.remove_rocksdb()?;
        is_state_lost = false;
    }

    let open = if is_state_lost { SavedState::empty } else { SavedState::read };
    let (saved, log) = open_data(config, data_dir, open(config, data_dir)?, log)?;
    adopt_log(data_dir, &log)?;
    if saved.state.applied().0 > 0 {
        data_dir.marks().note_new_state()?;
        is_state_lost = false;
    }

    // A snapshot that was damaged on its way here is sent again without a repair.
    let was_installed = |mark: &SnapshotMark| {
        data_dir.known_peers().index >= mark.index
            || saved.damaged.iter().any(|name| name.index.0 > mark.index)
    };
    is_state_lost |= options.may_repair && saved.missing.as_ref().is_some_and(was_installed);
    let cause = match data_dir.marks().has_given_up_state() {
        true => Some(Cause::NoRoom),
        false => is_state_lost.then_some(Cause::DataDamaged),
    };

    let loader = Loader { config, data_dir, core };
    let (mut machines, replayed) = match cause.is_some() || saved.missing.is_some() {
        true => (loader.without_state(saved, log, cause)?, Replayed::default()),
        false => loader.replay(saved, log, options.replay)?,
    };
    machines.state_saver.outlast_full_disk();
    machines.consensus.set_tables(Arc::clone(machines.state.tables()));
    Ok((machines, replayed))
}

/// From now on the directory and its marks belong to this log.
fn adopt_log(data_dir: &DataDir, log: &CheckedLog<Segments>) -> Result<()> {
    data_dir.mark_log_created()?;
    if let Err(error) = data_dir.name_log(log.salt()).and_then(|()| data_dir.marks().gather()) {
        // The disk may be full, and the member can still serve reads.
        tracing::warn!(
            "failed to record which log this member uses: {:#}",
            anyhow::Error::new(error)
        );
    }
    if let Some(place) = log.cut() {
        let file = segment_path(&data_dir.log(), place.segment).display().to_string();
        tracing::warn!(file, %place, "cut off what was not acknowledged at the end of the log");
    }
    Ok(())
}

/// See [`consensus::lost_state`].
fn lost_state(
    config: &Config,
    data_dir: &DataDir,
    settings: &mut consensus::Config,
) -> Result<SnapshotMark> {
    let log = log::check(config, data_dir)?.context("the log has disappeared")?;
    let known = data_dir.known_peers();
    let mut peers = known.clone();
    let mark = consensus::lost_state(settings, log, &mut peers)?;
    if data_dir.marks().has_given_up_state() && known.lacks_progress_of(&peers) {
        // The log is about to release those changes.
        data_dir.save_peers(&peers)?;
    }

    Ok(mark)
}

/// Finishes the installation of a snapshot that a stop has interrupted.
fn open_data(
    config: &Config,
    data_dir: &Arc<DataDir>,
    saved: SavedState,
    log: Option<CheckedLog<Segments>>,
) -> Result<(SavedState, CheckedLog<Segments>)> {
    let log = log.map_or_else(|| log::check(config, data_dir), |log| Ok(Some(log)))?;
    let mut log = log.ok_or_else(|| log_error(LogStartError::Lost, data_dir))?;
    log::confirm_large_tail(config, data_dir, &mut log);

    let mark = log.snapshot().map_err(|error| log_error(error.into(), data_dir))?;
    let saved = saved.install(config, data_dir, mark, &mut log_installation())?;
    SnapshotFiles::of(data_dir)?.discard_received()?;
    Ok((saved, log))
}

/// The data that a startup would begin to serve, for another engine.
#[cfg(feature = "rocksdb")]
pub(super) fn newest_data(
    config: &Config,
    data_dir: &Arc<DataDir>,
) -> Result<Arc<dyn state::engine::EngineView>> {
    let (saved, log) = open_data(config, data_dir, SavedState::read(config, data_dir)?, None)?;
    if saved.missing.is_some() {
        return Ok(saved.state.reader().engine_view());
    }

    let mut restart = saved.restart(consensus_config(config, data_dir)?, log)?;
    let mut entries = committed(config, data_dir, &mut restart);
    let Some(first) = entries.next().transpose()? else {
        return Ok(saved.state.reader().engine_view());
    };

    let saved = saved.open_for_writing(config, data_dir)?;
    let saving = Arc::clone(&saved.controls.saving);
    let state = apply(config, saved, &mut iter::once(Ok(first)).chain(entries))?;
    saving.close();
    Ok(state.reader().engine_view())
}

#[derive(Clone, Copy)]
struct Loader<'a> {
    config: &'a Config,
    data_dir: &'a Arc<DataDir>,
    core: &'a CoreSender,
}

impl Loader<'_> {
    /// Applies what the log holds as committed after the saved state, and starts the consensus on
    /// the rest.
    fn replay(
        self,
        mut saved: SavedState,
        log: CheckedLog<Segments>,
        replay: Replay,
    ) -> Result<(Machines, Replayed)> {
        let Loader { config, data_dir, .. } = self;
        let saved_index = saved.state.applied();
        let damaged = std::mem::take(&mut saved.damaged);
        let mut restart = saved.restart(consensus_config(config, data_dir)?, log)?;

        // Either the first entry or the end of the log shows that the two fit together.
        let first = match replay {
            Replay::Deferred => None,
            _ => committed(config, data_dir, &mut restart).next().transpose()?,
        };
        let (applied, started);
        if let Some(first) = first {
            let rest = committed(config, data_dir, &mut restart);
            applied = self.apply(saved, &mut iter::once(Ok(first)).chain(rest), replay)?;
            started = self.start_consensus(restart)?;
        } else {
            started = self.start_consensus(restart)?;
            applied = self.apply(saved, &mut iter::empty(), replay)?;
        }
        let (state, mut state_saver) = applied;
        let (consensus, last) = started;
        state_saver.count_segments(consensus.log_bytes_after(saved_index));

        // The damaged snapshots were not needed. Under their names they would count among those to
        // keep, and sound ones would be removed in their place.
        damaged.into_iter().try_for_each(|name| SnapshotFiles::of(data_dir)?.set_aside(name))?;
        if config.engine == config::Engine::Memory {
            // A snapshot and the log have just proved to contain everything.
            data_dir.remove_rocksdb()?;
        }

        let replayed = Replayed {
            members: state.tables().members.iter().cloned().collect(),
            terms: Arc::clone(&state.tables().terms),
            applied: state.applied(),
            last,
            term: consensus.status().term,
        };
        let machines =
            Machines { state, consensus, state_saver, missing_snapshot: None, lost_tables: None };
        Ok((machines, replayed))
    }

    fn apply(
        self,
        saved: SavedState,
        entries: &mut dyn Iterator<Item = Result<CommittedEntry>>,
        replay: Replay,
    ) -> Result<(State, StateSaver)> {
        let Loader { config, data_dir, .. } = self;
        let saved = saved.open_for_writing(config, data_dir)?;
        let mut state_saver = self.state_saver(&saved);
        if config.engine != config::Engine::Memory {
            // The replay could fill the disk, and a member does nothing before its first write to
            // the log.
            log::folder(config, data_dir).allocate_spares()?;
        }
        if replay == Replay::Deferred {
            tracing::warn!(
                "no room on the disk to replay the log: this member applies it when there is some"
            );
            return Ok((saved.state, state_saver));
        }

        let begun = Instant::now();
        let saved_index = saved.state.applied();
        let count = |entry: Result<_>| entry.inspect(|it| state_saver.count(slice::from_ref(it)));
        let state = apply(config, saved, &mut entries.map(count))?;

        let entries = state.applied().0 - saved_index.0;
        if entries > 0 {
            tracing::info!(entries, took = format!("{:?}", begun.elapsed()), "replayed the log");
        }
        Ok((state, state_saver))
    }

    /// Also returns the last entry of the log.
    fn start_consensus(self, restart: Restart<Segments>) -> Result<(Consensus, EntryId)> {
        let Loader { config, data_dir, .. } = self;
        let (consensus, last) = if config.force_new_cluster {
            let original = EtcdDir(location(config)).original();
            restart.finish_alone().with_context(|| match original.exists() {
                true => format!(
                    "--force-new-cluster (the data that etcd had is still in {})",
                    original.display()
                ),
                false => "--force-new-cluster".to_owned(),
            })?
        } else {
            let consensus = restart.finish().map_err(|it| replay_error(it, config, data_dir))?;
            let last = consensus.last_entry();
            (consensus, last)
        };

        // An operator who has lost a majority needs to know which member has the newest data.
        tracing::info!(term = last.term.0, index = last.index.0, "last entry of the log");
        Ok((consensus, last))
    }

    /// For a member that needs the data of the leader. With a `cause`, that is a repair.
    fn without_state(
        self,
        mut saved: SavedState,
        log: CheckedLog<Segments>,
        cause: Option<Cause>,
    ) -> Result<Machines> {
        let Loader { config, data_dir, core } = self;
        ensure!(
            !config.force_new_cluster,
            "--force-new-cluster: this member cannot load its newest snapshot: continue with another member, or restore a backup"
        );

        let mut settings = consensus_config(config, data_dir)?;
        let mark = match saved.missing.take().filter(|_| cause.is_none()) {
            Some(mark) => mark,
            None => {
                saved = SavedState::empty(config, data_dir)?;
                lost_state(config, data_dir, &mut settings)?
            }
        };
        let missing_snapshot = Some(mark.entry());
        let lost_tables = settings.lost_tables.as_ref().map(LostTables::tables);
        let consensus = Consensus::without_snapshot(settings, log, mark, &saved.engine_state()?);
        let consensus = consensus.map_err(|error| replay_error(error, config, data_dir))?;
        tracing::warn!("asking the leader for another snapshot");

        if let Some(cause) = cause {
            // The caller holds the receiver.
            let _ = core.send(CoreInput::Consensus([ConsensusInput::ReplaceState(cause)].into()));
        } else if saved.state.applied().0 > 0 {
            saved = saved.open_for_writing(config, data_dir)?;
        }
        let state_saver = self.state_saver(&saved);
        Ok(Machines { state: saved.state, consensus, state_saver, missing_snapshot, lost_tables })
    }

    fn state_saver(self, saved: &SavedState) -> StateSaver {
        let disk_meter = DiskMeter::new(
            self.data_dir.snapshots(),
            self.data_dir.log(),
            self.config.log.segment_bytes,
            saved.controls.disk.reserve_bytes(),
        );
        let saved_bytes = saved.state.reader().published().size.in_use_bytes;
        StateSaver::new(self.core.clone(), saved.controls.clone(), saved_bytes, disk_meter)
    }
}

fn committed(
    config: &Config,
    data_dir: &DataDir,
    restart: &mut Restart<Segments>,
) -> impl Iterator<Item = Result<CommittedEntry>> {
    let failed = move |error| replay_error(error, config, data_dir);
    iter::from_fn(move || restart.next_committed().map_err(failed).transpose())
}

/// Stops if the data outgrows the memory.
fn apply(
    config: &Config,
    mut saved: SavedState,
    entries: &mut dyn Iterator<Item = Result<CommittedEntry>>,
) -> Result<State> {
    saved.state.limit_rings(admission::Shares::new(&config.limits).old_trees);

    let mut capacity = Capacity::new(config);
    let data = saved.state.reader().clone();
    let state = saved.apply(&mut entries.map(|entry| {
        capacity.check_growing(data.inspect(|it| it.size.total_bytes), || data.engine_view())?;
        entry
    }))?;

    capacity.check(DataSize::of(&*data.engine_view()))?;
    Ok(state)
}

pub(super) fn replay_error(error: OpenError, config: &Config, data_dir: &DataDir) -> anyhow::Error {
    match error {
        OpenError::Replay(error) => log_error(error.into(), data_dir),
        // Restoring everything from a backup is the only way back to a member that is whole.
        error => {
            let advice = format!(
                "the saved state of the {} engine and the log in {} do not fit together: restore \
                 the whole data directory",
                config.engine.name(),
                data_dir.path().display()
            );
            AdvisedError { advice, cause: error.into() }.into()
        }
    }
}

pub(super) fn consensus_config(config: &Config, data_dir: &DataDir) -> Result<consensus::Config> {
    let seed = getrandom::u64().map_err(|error| anyhow!("get a random number: {error}"))?;
    let stamp = data_dir.stamp();
    let mut consensus = consensus::Config::new(stamp.cluster, stamp.member, seed);
    consensus.tick_ms = u64::try_from(config.raft.heartbeat.as_millis()).expect("at most 10 s");
    consensus.election_ticks = config.raft.election_ticks() as usize;
    consensus.segment_bytes = config.log.segment_bytes;
    if consensus.segment_bytes < consensus.rewrite_bytes {
        // Only a full disk has such segments, and no room for a second copy of the entries.
        consensus.rewrite_bytes = 0;
    }
    consensus.has_encrypted_log = data_dir.keys().is_some();
    consensus.follower_log_bytes_max = config.log.follower_log_bytes_max;
    consensus.kept_log_bytes = config.log.kept_bytes;

    consensus.fit_queues(admission::Shares::new(&config.limits).backlog);

    if let Some(timeout) = config.raft.request {
        // A command must not be dropped while its client waits.
        let elections = timeout.as_millis().div_ceil(config.raft.election.as_millis()) + 1;
        let elections = u32::try_from(elections).unwrap_or(u32::MAX) as usize;
        consensus.proposal_elections_max = consensus.proposal_elections_max.max(elections);
    }
    let has_no_peers = config.listen.has_unknown_peer_ports()
        && super::repair::known_others(data_dir).next().is_none();
    consensus.sole_voter_wait_ms = if has_no_peers { 0 } else { SOLE_VOTER_WAIT_MS };
    consensus.was_forced = config.force_new_cluster || data_dir.marks().was_forced();
    consensus.pre_vote = config.pre_vote;
    consensus.early_election = config.initial_election_tick_advance;
    consensus.directory = data_dir.directory();
    consensus.recorded_term = data_dir.known_peers().term;
    consensus.auto_repair = config.auto_repair;
    Ok(consensus)
}
