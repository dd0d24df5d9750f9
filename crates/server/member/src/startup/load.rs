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

use anyhow::{Context as _, Result, anyhow, ensure};
use config::Config;
use replication::consensus::{self, Consensus, EngineState, LostTables, OpenError, Restart};
use replication::messages::{ConsensusInput, EntryId};
use replication::replay::ReplayedState;
use replication::wal::{CheckedLog, SnapshotMark};
use start_plan::{Replay, Replayed};
use state::State;
use state::alarms::Quota;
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
use crate::applier::engines;
use crate::applier::state_saver::StateSaver;
use crate::applier::volumes::Volumes;
use crate::capacity::{Capacity, DataSize};
use crate::cluster::catch_up::log_installation;
use crate::requests::inbox::CoreSender;
use crate::requests::messages::CoreInput;

/// How long a sole voter waits after its startup before it leads, in milliseconds. If its data directory is older than its cluster,
/// the other members tell it meanwhile.
const SOLE_VOTER_WAIT_MS: u64 = 200;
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
    let (SavedState { state, save_method, older, damaged, mut missing, .. }, log) =
        open_data(config, data_dir, log)?;
    // With the size of the saved data: the replay adds to it.
    let saved_bytes = state.reader().published().size.in_use_bytes;
    let volumes = Volumes::new(
        data_dir.snapshots(),
        data_dir.log(),
        config.log.segment_bytes,
        save_method.reserve_bytes(),
    );
    let mut state_saver = StateSaver::new(core.clone(), save_method, saved_bytes, volumes);
    adopt_log(data_dir, &log)?;
    // A snapshot that was damaged on its way here is sent again without a repair.
    let was_installed = |mark: &SnapshotMark| {
        data_dir.damaged_rocksdb().is_some() || damaged.iter().any(|name| name.index.0 > mark.index)
    };
    if state.applied().0 > 0 {
        data_dir.marks().note_new_state()?;
    }
    let cause =
        if data_dir.marks().has_given_up_state() { Cause::NoRoom } else { Cause::DataDamaged };
    let is_state_lost = cause == Cause::NoRoom
        || options.replay == Replay::StateLost
        || missing.as_ref().is_some_and(was_installed) && options.may_repair;
    let mut settings = consensus_config(config, data_dir)?;
    if is_state_lost {
        missing = Some(lost_state(config, data_dir, &mut settings)?);
    }
    let (missing_snapshot, lost_tables) = (
        missing.as_ref().map(SnapshotMark::entry),
        settings.lost_tables.as_ref().map(LostTables::tables),
    );
    let (state, mut consensus, replayed) = match missing {
        None => {
            let restart = Restart::new(settings, log, engine_state(&state)?, older);
            replay(config, data_dir, state, (restart, options.replay), &mut state_saver)?
        }
        Some(mark) => {
            let consensus = start_without_snapshot(config, data_dir, settings, &state, log, mark)?;
            (state, consensus, Replayed::default())
        }
    };
    state_saver.outlast_full_disk();
    consensus.set_tables(Arc::clone(state.tables()));
    // They were not needed. Under their names they would count among the snapshots to keep, and sound ones
    // would be removed in their place.
    damaged.into_iter().try_for_each(|name| SnapshotFiles::of(data_dir)?.set_aside(name))?;
    // A snapshot and the log have just proved to contain everything.
    if config.engine == config::Engine::Memory && missing_snapshot.is_none() {
        data_dir.remove_rocksdb()?;
    }
    if is_state_lost {
        // The caller holds the receiver.
        let _ = core.send(CoreInput::Consensus([ConsensusInput::ReplaceState(cause)].into()));
    }
    Ok((Machines { state, consensus, state_saver, missing_snapshot, lost_tables }, replayed))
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
    if data_dir.marks().has_given_up_state() && known.is_replaced_by(&peers) {
        // The log is about to release those changes.
        data_dir.save_peers(&peers)?;
    }

    Ok(mark)
}

/// Opens the saved state, and finishes the installation of a snapshot that a stop has interrupted.
fn open_data(
    config: &Config,
    data_dir: &Arc<DataDir>,
    log: Option<CheckedLog<Segments>>,
) -> Result<(SavedState, CheckedLog<Segments>)> {
    let log = log.map_or_else(|| log::check(config, data_dir), |log| Ok(Some(log)))?;
    let mut log = log.ok_or_else(|| log_error(LogStartError::Lost, data_dir))?;
    log::confirm_large_tail(config, data_dir, &mut log);
    let mark = log.snapshot().map_err(|error| log_error(error.into(), data_dir))?;
    let quota = Quota(config.limits.quota_bytes);
    let mut saved = SavedState::open(config, data_dir, quota, mark, &mut log_installation())?;
    if let Some(replaced) = saved.replaced.take() {
        replaced.discard();
    }
    SnapshotFiles::of(data_dir)?.discard_received()?;
    Ok((saved, log))
}

/// The data that a startup would begin to serve, for another engine.
#[cfg(feature = "rocksdb")]
pub(super) fn newest_data(
    config: &Config,
    data_dir: &Arc<DataDir>,
) -> Result<Arc<dyn state::engine::EngineView>> {
    let (SavedState { mut state, save_method, missing, .. }, log) =
        open_data(config, data_dir, None)?;
    if missing.is_none() {
        let saved = engine_state(&state)?;
        let mut restart = Restart::new(consensus_config(config, data_dir)?, log, saved, None);
        state = apply_committed(config, data_dir, state, &mut restart, |_| {})?;
    }
    save_method.close();
    Ok(state.reader().engine_view())
}

/// Applies what the log holds as committed after the saved state, and starts consensus on the rest.
fn replay(
    config: &Config,
    data_dir: &DataDir,
    mut state: State,
    (mut restart, replay): (Restart<Segments>, Replay),
    state_saver: &mut StateSaver,
) -> Result<(State, Consensus, Replayed)> {
    if config.engine != config::Engine::Memory {
        // The replay could fill the disk, and a member does nothing before its first write to the log.
        log::folder(config, data_dir).allocate_spares()?;
    }
    let (begun, saved_index) = (Instant::now(), state.applied());
    if replay == Replay::Deferred {
        tracing::warn!(
            "no room on the disk to replay the log: this member applies it when there is some"
        );
    } else {
        let count = |entry: &CommittedEntry| state_saver.count(std::slice::from_ref(entry));
        state = apply_committed(config, data_dir, state, &mut restart, count)?;
    }
    let entries = state.applied().0 - saved_index.0;
    if entries > 0 {
        tracing::info!(entries, took = format!("{:?}", begun.elapsed()), "replayed the log");
    }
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
        let consensus = restart.finish().map_err(|error| replay_error(error, config, data_dir))?;
        let last = consensus.last_entry();
        (consensus, last)
    };
    // An operator who has lost a majority needs to know which member has the newest data.
    tracing::info!(term = last.term.0, index = last.index.0, "last entry of the log");
    state_saver.count_segments(consensus.log_bytes_after(saved_index));
    let (members, terms) =
        (state.tables().members.iter().cloned().collect(), Arc::clone(&state.tables().terms));
    let replayed =
        Replayed { members, terms, applied: state.applied(), last, term: consensus.status().term };
    Ok((state, consensus, replayed))
}

/// Stops if the data outgrows the memory.
fn apply_committed(
    config: &Config,
    data_dir: &DataDir,
    state: State,
    restart: &mut Restart<Segments>,
    mut count: impl FnMut(&CommittedEntry),
) -> Result<State> {
    let (mut capacity, data) = (Capacity::new(config), state.reader().clone());
    let mut replayed = ReplayedState::new(state);
    let failed = |error| replay_error(error, config, data_dir);
    while let Some(entry) = restart.next_committed().map_err(failed)? {
        count(&entry);
        replayed.apply(entry).context("replay the log")?;
        capacity.check_growing(data.inspect(|it| it.size.total_bytes), || data.engine_view())?;
    }
    let state = replayed.finish().context("replay the log")?;
    capacity.check(DataSize::of(&*data.engine_view()))?;
    Ok(state)
}

/// Starts the consensus of a member that needs the data of the leader.
fn start_without_snapshot(
    config: &Config,
    data_dir: &DataDir,
    settings: consensus::Config,
    state: &State,
    log: CheckedLog<Segments>,
    mark: SnapshotMark,
) -> Result<Consensus> {
    ensure!(
        !config.force_new_cluster,
        "--force-new-cluster: this member cannot load its newest snapshot: continue with another member, or restore a backup"
    );
    let consensus = Consensus::without_snapshot(settings, log, mark, &engine_state(state)?);
    let consensus = consensus.map_err(|error| replay_error(error, config, data_dir))?;
    tracing::warn!("asking the leader for another snapshot");
    Ok(consensus)
}

fn replay_error(error: OpenError, config: &Config, data_dir: &DataDir) -> anyhow::Error {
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

/// What the log must know about the saved data.
///
/// # Errors
/// The members cannot be read.
pub fn engine_state(state: &State) -> Result<EngineState> {
    let (index, term) = (state.applied(), state.applied_term());
    let conf_state = engines::conf_state(&*state.reader().engine_view())?;
    Ok(EngineState { index, term, time: state.time(), conf_state })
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

    // Entries wait in memory for a slow disk or applier. A follower takes more than a leader adds.
    let waiting_bytes = admission::Shares::new(&config.limits).commands;
    consensus.backlog_bytes_max = consensus.backlog_bytes_max.min(waiting_bytes);
    consensus.queues.unapplied_bytes = consensus.queues.unapplied_bytes.min(waiting_bytes / 2);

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
