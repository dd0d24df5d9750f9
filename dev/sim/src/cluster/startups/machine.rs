//! A machine with its flags, its volume and its process.

use std::collections::BTreeSet;
use std::fmt;

use replication::known_peers::KnownPeers;
use replication::repair::Wait;
use replication::roster::ClusterReport;
use replication::wal::CheckedLog;
use start_plan::{
    Files, Flags, Found, Founder, InitialState, Listed, Log, Reason, Remedy, Replayed, Round,
    Waiting,
};
use state::command::Range;
use state::mvcc::range::range;
use state::recovery::Recovery;
use state::repair::{Cause, DirectoryId};
use state::{ClusterId, EntryId, FormatLevel, LogIndex, MemberId};

use super::ledger::{Accepted, Keys, SideId};
use crate::cluster::clients::read_key;
use crate::cluster::member::{Member, Running};
use crate::cluster::settings::CLUSTER;
use crate::disk::Disk;

pub(super) const READ_ONLY: &str = "the file system is read-only";

pub(super) struct Machine {
    /// It gives the name and the peer URL. A clone has the slot of its original, and nobody reaches it.
    pub(super) slot: usize,
    pub(super) state: InitialState,
    /// The slots in `--initial-cluster`.
    pub(super) listed: Vec<usize>,
    pub(super) is_forced: bool,
    pub(super) rejoins: bool,
    pub(super) volume: Option<Volume>,
    /// It is not mounted, and the process finds only the mount point.
    pub(super) absent_volume: Option<Volume>,
    pub(super) is_read_only: bool,
    pub(super) objections: BTreeSet<String>,
    pub(super) room: Room,
    /// Its log says so. That may have been during a recovery, while it had a leader.
    pub(super) has_asked_for_room: bool,
    pub(super) process: Process,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Room {
    Plenty,
    /// The leader's state fits only in place of its own.
    OneState,
    TooLittle,
}

pub(super) struct Volume {
    pub(super) member: Member,
    /// The marks, and what is wrong with the log.
    pub(super) files: Files,
    /// Why the files are being set aside, and the id of the next directory.
    pub(super) moving: Option<(Cause, DirectoryId)>,
    /// The log on a disk that is not mounted, and whether the directory has had another one since.
    pub(super) unmounted: Option<(Disk, bool)>,
    pub(super) was_forced: bool,
    /// Its state fails a checksum.
    pub(super) is_rotten: bool,
    /// Its state loads and applies, and only the running member finds the damage.
    pub(super) has_damaged_value: bool,
    /// What it would have reported in the evening, with a sound state.
    pub(super) last_report: Option<ClusterReport>,
    /// The saved state with which it has last recorded the progress of the members.
    pub(super) recorded_index: LogIndex,
    /// What its state has, and what the damaged one has that is out of use.
    pub(super) keys: Keys,
    pub(super) old_keys: Option<Keys>,
    pub(super) side: SideId,
    /// Why it may vote for a log that lacks writes.
    pub(super) excuse: Option<Accepted>,
}

pub(super) enum Process {
    Off,
    /// Its supervisor starts it in the next tick.
    Restarting,
    Starting(Box<Startup>),
    Running,
    /// Its supervisor starts it again later.
    Stopped(Reason),
}

pub(super) struct Startup {
    pub(super) found: Found,
    pub(super) flags: Flags,
    pub(super) round: Option<Round>,
    /// A process with data has responded in that round.
    pub(super) has_met_data: bool,
    pub(super) waiting: Option<Waiting>,
    pub(super) plan: Option<Recovery>,
}

pub(super) fn url(slot: usize) -> String {
    format!("http://{}", slot + 1)
}

pub(super) fn name(slot: usize) -> String {
    format!("m{}", slot + 1)
}

pub(super) fn founder_id(slot: usize) -> MemberId {
    MemberId(slot as u64 + 1)
}

impl Machine {
    pub(super) fn new(slot: usize, state: InitialState, listed: Vec<usize>) -> Machine {
        let (objections, room, process) = (BTreeSet::new(), Room::Plenty, Process::Off);
        Machine {
            slot,
            state,
            listed,
            is_forced: false,
            rejoins: false,
            volume: None,
            absent_volume: None,
            is_read_only: false,
            objections,
            room,
            has_asked_for_room: false,
            process,
        }
    }

    /// `founders` is the length of the list with which the cluster was created.
    pub(super) fn flags(&self, founders: usize, new_directory: DirectoryId) -> Flags {
        let others = self.listed.iter().copied().filter(|slot| *slot != self.slot);
        let is_first_list = self.listed.iter().copied().eq(0..founders);
        let founder = Founder {
            cluster: ClusterId(CLUSTER.0 + u64::from(!is_first_list)),
            member: founder_id(self.slot),
        };
        Flags {
            state: self.state,
            peer_urls: vec![url(self.slot)],
            others: others
                .clone()
                .map(|slot| (url(slot), Listed { name: name(slot), member: founder_id(slot) }))
                .collect(),
            rejoin: others.filter(|_| self.rejoins).map(url).collect(),
            force_new_cluster: self.is_forced,
            learners_max: usize::MAX,
            ..Flags::new(founder, new_directory)
        }
    }

    pub(super) fn inspect(&self) -> Found {
        Found {
            has_etcd_data: false,
            lack_of_room: self.is_read_only.then(|| READ_ONLY.to_owned()),
            files: self.volume.as_ref().map(Volume::inspect),
            objections: self.objections.clone(),
        }
    }

    pub(super) fn end(&mut self, next: Process) {
        self.volume.iter_mut().for_each(|volume| volume.member.running = None);
        self.process = next;
    }

    pub(super) fn restart(&mut self) {
        self.end(Process::Restarting);
    }

    /// Moves the data directory away.
    pub(super) fn wipe(&mut self) {
        (self.volume, self.objections) = Default::default();
        self.absent_volume = None;
        self.is_read_only = false;
        self.restart();
    }

    /// Whether a mount would give it more than it has.
    pub(super) fn lacks_mount(&self) -> bool {
        self.is_read_only || self.volume.as_ref().is_some_and(|it| it.unmounted.is_some())
    }

    /// Its files, while its member runs.
    pub(super) fn active(&self) -> Option<&Volume> {
        self.volume.as_ref().filter(|_| matches!(self.process, Process::Running))
    }

    pub(super) fn running(&self) -> Option<&Running> {
        self.active()?.member.running.as_ref()
    }

    pub(super) fn leads(&self) -> bool {
        self.running().is_some_and(|it| it.status.is_leader)
    }

    pub(super) fn waiting(&self) -> Option<(&Startup, &Waiting)> {
        let Process::Starting(startup) = &self.process else { return None };
        Some((startup, startup.waiting.as_ref()?))
    }

    /// What its log and its probes tell the operator.
    pub(super) fn remedy(&self) -> Option<Remedy> {
        if self.has_asked_for_room && self.room != Room::Plenty {
            return Some(Remedy::AddSpace);
        }
        if let Some(running) = self.running() {
            let leaderless = running.status.leader.is_none().then_some(Wait::Quorum);
            return running.consensus.repair_status().wait.or(leaderless).map(Remedy::of);
        }
        match &self.process {
            Process::Stopped(reason) => Some(reason.remedy()),
            _ => Some(self.waiting()?.1.reason.remedy()),
        }
    }
}

impl Volume {
    pub(super) fn new(member: Member, log: Log) -> Volume {
        Volume {
            files: Files { log, ..Files::new(member.cluster, member.id) },
            member,
            moving: None,
            unmounted: None,
            was_forced: false,
            is_rotten: false,
            has_damaged_value: false,
            last_report: None,
            recorded_index: LogIndex(0),
            keys: Keys::new(),
            old_keys: None,
            side: SideId::default(),
            excuse: None,
        }
    }

    fn inspect(&self) -> Files {
        let Member { directory, disk, cluster, id, .. } = &self.member;
        let is_blank = || {
            CheckedLog::open(disk, *cluster, *id).ok().flatten().is_some_and(CheckedLog::is_blank)
        };
        let log = match &self.files.log {
            _ if self.moving.is_some() => Log::Unborn,
            Log::Sound if directory.fence.is_some() && is_blank() => Log::Blank,
            log => log.clone(),
        };
        Files { log, directory: *directory, is_moving: self.moving.is_some(), ..self.files.clone() }
    }

    /// Keeps the members beside the log, as a server does after each change and each saved state.
    pub(super) fn record_peers(&mut self) {
        let Some(running) =
            self.member.running.as_ref().filter(|it| !it.applier.state().is_unloaded())
        else {
            return;
        };
        let level = running.applier.state().tables().format_level;
        self.files.level = self.files.level.max(level);
        let new: KnownPeers = running.known_peers();
        let saved = self.member.saved_index();
        let has_saved = std::mem::replace(&mut self.recorded_index, saved) != saved;
        let is_due = self.files.peers.is_replaced_by(&new)
            || has_saved && self.files.peers.lacks_progress_of(&new);
        if level >= FormatLevel::REPAIR && is_due {
            self.files.peers = new;
        }
    }

    /// Whether it has a log and a state, of a cluster that has run.
    pub(super) fn is_sound(&self) -> bool {
        !self.is_rotten
            && !self.files.is_giving_up_state
            && self.files.log != Log::Other
            && !matches!(self.files.log, Log::Damaged(_) | Log::Unmounted(_) if self.unmounted.is_none())
            && !self.keys.is_empty()
    }
}

impl Running {
    /// What its startup has found.
    pub(super) fn replayed(&self, forced_at: Option<EntryId>) -> Replayed {
        let state = self.applier.state();
        Replayed {
            members: state.tables().members.iter().cloned().collect(),
            terms: state.tables().terms.clone(),
            applied: state.applied(),
            last: forced_at.unwrap_or(self.consensus.last_entry()),
            term: self.consensus.status().term,
        }
    }

    /// What a read returns now.
    pub(super) fn keys(&self) -> Keys {
        let all = Range { key: vec![0].into(), range_end: vec![0].into(), ..Range::default() };
        let found = range(self.applier.state().reader(), &all).map(|it| it.kvs).unwrap_or_default();
        found
            .iter()
            .filter_map(|it| Some(u64::from_be_bytes(read_key(it).0[..].try_into().ok()?)))
            .collect()
    }
}

impl fmt::Display for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", name(self.slot))?;
        if let Some(Volume { member, keys, side, .. }) = &self.volume {
            write!(f, " ({} of {}, {} keys, {side:?})", member.id, member.cluster, keys.len())?;
        }
        match (&self.process, self.running(), self.waiting()) {
            (_, Some(it), _) => write!(f, " {}; {:?}", it.consensus.repair_status(), it.status),
            (_, _, Some((_, waiting))) => write!(f, " waits: {}", waiting.reason),
            (Process::Stopped(reason), ..) => write!(f, " has stopped: {reason}"),
            (Process::Off, ..) => write!(f, " is off"),
            _ => write!(f, " starts"),
        }
    }
}
