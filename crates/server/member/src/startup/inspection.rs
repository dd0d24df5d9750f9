//! Reads the flags and the files for [`start_plan`]. It locks the directory, and moves and deletes no file of the member.

use std::collections::BTreeSet;
use std::error::Error;
use std::io;
use std::sync::Arc;

use anyhow::{Result, anyhow};
use config::{Config, InitialCluster};

use replication::messages::{Fatal, SegmentId};
use replication::wal::replay::Place;
use replication::wal::{CheckedLog, ReplayError};
use start_plan::{Fault, Files, Flags, Founder, InitialState, Listed, Log};
use state::engine::EngineError;
use state::repair::DirectoryId;
use state::{FormatLevel, LogIndex};
use storage::data_dir::{DataDir, DataDirError};
use storage::encryption::MasterKeys;
use storage::files::is_unreadable;
use storage::log_start::{LogMarker as _, LogStartError, Segments};

use super::log::{self, log_error, with_log};
use super::saved_state::SavedState;
use super::{engine_choice, exclusive, location};
use crate::applier::engines;
use crate::capacity::TooLarge;
use crate::cluster::ask::texts;

/// `listed` is `--initial-cluster`, or what a discovery has found. Only a process that `may_bootstrap` waits for the names in it.
pub(super) fn flags(
    config: &Config,
    listed: &InitialCluster,
    may_bootstrap: bool,
) -> Result<Flags> {
    let own = own_urls(config, listed);
    let unchecked = InitialCluster { advertised: own.to_vec(), ..listed.clone() };
    let founder = if may_bootstrap { listed } else { &unchecked }.bootstrap();
    let others = listed.initial_members.iter().filter(|(name, _)| **name != listed.name).flat_map(
        |(name, urls)| {
            let other =
                Listed { name: name.clone(), member: config::member_id(urls, &listed.token) };
            texts(urls).into_iter().map(move |url| (url, other.clone()))
        },
    );
    let id = getrandom::u64().map_err(|error| anyhow!("get a random number: {error}"))?;
    Ok(Flags {
        state: match listed.state {
            config::InitialState::New => InitialState::New,
            config::InitialState::Existing => InitialState::Existing,
            config::InitialState::Auto => InitialState::Auto,
        },
        data_dir: config.data_dir.display().to_string(),
        peer_urls: texts(own),
        others: others.collect(),
        needs_discovery: listed.discovery.is_some(),
        founder: founder
            .map(|it| Founder { cluster: it.cluster_id, member: it.member_id })
            .map_err(|it| it.to_string()),
        joining: listed.check_joining().map_err(|it| it.to_string()),
        rejoin: texts(&config.rejoin),
        force_new_cluster: config.force_new_cluster,
        auto_repair: config.auto_repair,
        has_key: config.encryption_key.is_some(),
        engine: (!config.is_engine_automatic).then(|| config.engine.name().to_owned()),
        learners_max: config.max_learners,
        highest_level: FormatLevel::HIGHEST,
        new_directory: DirectoryId(id.max(1)),
    })
}

/// A member that joins need not advertise its URLs, and one that rejoins need not list them.
pub(super) fn own_urls<'a>(config: &Config, listed: &'a InitialCluster) -> &'a [config::Url] {
    listed
        .initial_members
        .get(&listed.name)
        .filter(|_| config.rejoin.is_empty())
        .unwrap_or(&listed.advertised)
}

pub(super) fn objections(config: &Config, flags: &Flags) -> Result<BTreeSet<String>> {
    let cluster = flags.founder.as_ref().map(|it| it.cluster).unwrap_or_default();
    Ok(location(config)
        .objections(cluster)?
        .unwrap_or_else(|| flags.others.keys().cloned().collect()))
}

/// Locks the directory of a member, if there is one.
pub(super) fn lock(config: &Config, master: Option<&MasterKeys>) -> Result<Option<Arc<DataDir>>> {
    let Some(stamp) = DataDir::stamp_of(&config.data_dir)? else {
        // The disk of the data directory may not be mounted. To report no data would let the others bootstrap.
        return match DataDir::refuse_content(location(config)) {
            Err(error @ DataDirError::OtherLog { .. }) => Err(error.into()),
            _ => Ok(None),
        };
    };
    engine_choice::recorded(config, &stamp)?;
    DataDir::reject_shared_log(location(config))?;
    let open = |master| DataDir::open_at(location(config), &stamp, master).map(Arc::new);
    let error = match open(master) {
        Err(error @ DataDirError::NotEncrypted { .. }) => error,
        opened => return Ok(Some(opened?)),
    };
    // A startup without the key may have left it empty. It is encrypted when it is admitted.
    let mut data_dir = open(None)?;
    let (files, _) = inspect(config, &mut data_dir)?;
    if files.is_moving || files.emptied().is_some() {
        Ok(Some(data_dir))
    } else {
        Err(error.into())
    }
}

/// Also returns the log, if it was read and can be used.
pub(super) fn inspect(
    config: &Config,
    data_dir: &mut Arc<DataDir>,
) -> Result<(Files, Option<CheckedLog<Segments>>)> {
    data_dir.clean_mirror()?;
    if data_dir.is_setting_aside() {
        return Ok((describe(data_dir, Log::Unborn)?, None));
    }
    let config = &engines::configure(config, engine_choice::recorded(config, data_dir.stamp())?);
    let (found, log) = match read_log(config, data_dir).map_err(|fault| fault.error) {
        Err(LogStartError::Other) => (Log::Other, None),
        Ok(Some(log)) if data_dir.directory().fence.is_some() => {
            (if log.is_blank() { Log::Blank } else { Log::Sound }, None)
        }
        Ok(Some(log)) => (Log::Sound, Some(log)),
        Ok(None)
            if !data_dir.was_log_created()?
                && saved_index(config, data_dir) == Some(LogIndex(0)) =>
        {
            (Log::Unborn, None)
        }
        Ok(None) if data_dir.lacks_log_disk() => {
            (Log::Unmounted(format!("{:#}", log_error(LogStartError::Lost, data_dir))), None)
        }
        Ok(None) => (Log::Damaged(log::finding(&log_error(LogStartError::Lost, data_dir))), None),
        Err(error) if damaged_place(&error).is_some() => {
            (Log::Damaged(log::finding(&log_error(error, data_dir))), None)
        }
        Err(error) => return Err(log_error(error, data_dir)),
    };
    Ok((describe(data_dir, found)?, log))
}

pub(super) fn describe(data_dir: &DataDir, log: Log) -> Result<Files> {
    let stamp = data_dir.stamp();
    let marks = data_dir.marks();
    Ok(Files {
        level: data_dir.level(),
        engine: stamp.engine.clone(),
        is_encrypted: data_dir.keys().is_some(),
        directory: data_dir.directory(),
        peers: data_dir.known_peers(),
        log,
        is_moving: data_dir.is_setting_aside(),
        outdated: marks.outdated()?,
        is_superseded: marks.superseded_by()?.is_some(),
        left_over: marks.left_over(),
        is_state_damaged: marks.is_state_damaged(),
        is_giving_up_state: marks.is_giving_up_state(),
        was_restored: marks.was_restored(),
        ..Files::new(stamp.cluster, stamp.member)
    })
}

/// Why a log cannot be used.
#[derive(Debug)]
pub struct LogFault {
    /// The first error.
    pub error: LogStartError,
    /// The last damage, if the error is one. The log may be usable up to there.
    pub last: Option<Place>,
}

/// Reads the log as far back as it is needed. Returns `None` if there is none.
///
/// It does without damaged segments whose entries the saved state has, and raises the
/// [floor](DataDir::log_floor) for that. They were kept only for other members.
///
/// # Errors
/// The log is damaged, is another one, or cannot be read.
pub fn read_log(
    config: &Config,
    data_dir: &mut Arc<DataDir>,
) -> Result<Option<CheckedLog<Segments>>, LogFault> {
    let check = |data_dir: &mut Arc<DataDir>, floor| {
        exclusive(data_dir).set_log_floor(floor);
        let log = with_log(config, data_dir, |log| log.check());
        log.and_then(|log| {
            log.map(|it| log::check_recorded(data_dir, &it).map(|()| it)).transpose()
        })
        .map_err(|error| LogFault { last: damaged_place(&error), error })
    };
    let mut fault = match check(data_dir, SegmentId::default()) {
        Err(fault) => fault,
        checked => return checked,
    };

    for floor in log::folder(config, data_dir).segments().unwrap_or_default() {
        if fault.last.is_none_or(|damaged| floor <= damaged.segment) {
            continue;
        }
        match check(data_dir, floor) {
            Err(later) => fault.last = later.last.or(fault.last),
            Ok(rest) => {
                let first = rest.and_then(CheckedLog::first_entry);
                if first.is_none_or(|first| {
                    saved_index(config, data_dir).is_none_or(|saved| first.0 > saved.0 + 1)
                }) {
                    break;
                }
                tracing::warn!(
                    "the saved state has the entries of a damaged file, which is removed: {:#}",
                    anyhow::Error::new(fault.error)
                );
                return check(data_dir, floor);
            }
        }
    }

    exclusive(data_dir).set_log_floor(SegmentId::default());
    Err(fault)
}

fn damaged_place(error: &LogStartError) -> Option<Place> {
    match *error {
        LogStartError::Read(ReplayError::Rot(place))
        | LogStartError::Short(place)
        | LogStartError::Unreadable { place, .. } => Some(place),
        LogStartError::Read(ReplayError::Missing(segment)) => Some(Place { segment, offset: 0 }),
        _ => None,
    }
}

/// The last entry of the saved state; `None` if that cannot be read.
fn saved_index(config: &Config, data_dir: &Arc<DataDir>) -> Option<LogIndex> {
    Some(SavedState::read(config, data_dir).ok()?.state.applied())
}

/// What an error of loading says about the files; `None` if it is no damage. The manifest and the key have opened by then, so a failed
/// checksum is no wrong key.
pub(super) fn fault_of(error: &anyhow::Error) -> Option<Fault> {
    if TooLarge::asks_for_rocksdb(error) {
        Some(Fault::Outgrown)
    } else if matches!(error.downcast_ref(), Some(Fatal::Engine(error)) if error.is_lack_of_room())
    {
        // Only a replay fails like that.
        Some(Fault::DiskFull)
    } else {
        error.chain().find_map(damage_of)
    }
}

fn damage_of(error: &(dyn Error + 'static)) -> Option<Fault> {
    #[cfg(feature = "rocksdb")]
    if error.downcast_ref().is_some_and(storage::rocks::OpenError::is_damage) {
        return Some(Fault::StateDamaged);
    }
    if error.downcast_ref().is_some_and(is_damage_of_engine) {
        return Some(Fault::StateDamaged);
    }
    if error.downcast_ref().is_some_and(is_damage_of_log)
        || error.downcast_ref().and_then(damaged_place).is_some()
    {
        return Some(Fault::LogDamaged);
    }
    error.downcast_ref().and_then(Fault::of)
}

fn is_damage_of_log(error: &ReplayError) -> bool {
    match error {
        ReplayError::Rot(_) | ReplayError::Missing(_) => true,
        ReplayError::Read { source, .. } => is_unreadable(source),
        _ => false,
    }
}

/// Whether the engine has read other bytes than it had written.
pub(super) fn is_damage_of_engine(error: &EngineError) -> bool {
    match error {
        EngineError::Storage { source, .. } => source.kind() == io::ErrorKind::InvalidData,
        EngineError::Record(_) => true,
        _ => false,
    }
}
