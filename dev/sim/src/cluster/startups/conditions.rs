//! Creates a cluster with a history, and leaves each volume in its condition.

use replication::consensus;
use replication::known_peers::KnownPeers;
use start_plan::{InitialState, Log};
use state::{ClusterId, Term};

use super::Plan;
use super::ledger::Accepted;
use super::machine::{Machine, Process, Room, Volume, founder_id};
use super::site::Site;
use super::startup::founder_row;
use crate::checks::Violation;
use crate::cluster::member::{Member, RESTORED};
use crate::cluster::report::Counts;
use crate::cluster::settings::{CLUSTER, pick};
use crate::disk::Disk;

/// A restore computes the id from the flags and from the backup.
const RESTORED_CLUSTER: ClusterId = ClusterId(CLUSTER.0 + 2);

/// How a member is found in the morning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    Sound,
    /// It has stopped before the others.
    Behind,
    /// Another machine may have its address.
    Down,
    Emptied,
    OldCopy,
    /// Or its newest segment is lost, or the whole disk of `--wal-dir`. It may be read-only.
    DamagedLog,
    /// The startup or the running member finds that. The disk may lack room for a second state, and
    /// the record of the members may be damaged too.
    DamagedState,
    /// With or without `--wal-dir`.
    NoLogMount,
    /// The whole volume is missing, and its mount point is read-only.
    NoMount,
    /// It is behind, and a snapshot does not fit.
    NoRoom,
    /// A copy runs at another address.
    Cloned,
    Restored,
}

impl Condition {
    pub const ALL: [Condition; 12] = {
        use Condition as C;
        [
            C::Sound,
            C::Behind,
            C::Down,
            C::Emptied,
            C::OldCopy,
            C::DamagedLog,
            C::DamagedState,
            C::NoLogMount,
            C::NoMount,
            C::NoRoom,
            C::Cloned,
            C::Restored,
        ]
    };

    pub(super) fn can_be_undone(self) -> bool {
        use Condition as C;
        matches!(
            self,
            C::Sound | C::Behind | C::Down | C::NoLogMount | C::NoMount | C::NoRoom | C::Cloned
        )
    }
}

impl Site {
    /// Ends with all machines switched off.
    pub(super) fn prepare(&mut self, plan: &Plan) -> Result<(), Violation> {
        let all = 0..plan.conditions.len();
        self.keeps_logs = plan.keeps_logs;
        self.create(!plan.has_early_history)?;
        self.write_some(if plan.keeps_logs { 40 } else { 3 })?;
        let mut early: Vec<_> =
            (0..plan.voters).map(|at| self.copy(at).map(Some)).collect::<Result<_, _>>()?;
        self.finalizes = true;
        self.settle_all()?;
        if all.end > plan.voters {
            let state =
                if plan.state == InitialState::Auto { plan.state } else { InitialState::Existing };
            self.machines.push(Machine::new(plan.voters, state, all.clone().collect()));
            self.add(0, plan.voters, true)?;
            self.machines[plan.voters].restart();
            self.settle_all()?;
        }
        self.backup = self.machines[0].running().map(|it| it.backup());
        let mut copies = Vec::new();
        for at in all.clone() {
            self.write_some(2)?;
            let older = early.get_mut(at).and_then(Option::take).filter(|_| self.rng.bool());
            copies.push(older.map_or_else(|| self.copy(at), Ok)?);
        }
        // Members publish their progress, or the copies are too young for that.
        let ticks = pick(&mut self.rng, &[3, 55]);
        self.pass(ticks)?;
        self.fall_behind(plan)?;
        self.cut_power();
        all.clone().try_for_each(|at| self.forget_uncommitted(at))?;
        (self.has_clients, self.keys_before_night) = (true, self.key_count);
        all.zip(copies).try_for_each(|(at, copy)| self.inflict(at, plan.conditions[at], copy))
    }

    pub(super) fn create(&mut self, finalizes: bool) -> Result<(), Violation> {
        self.finalizes = finalizes;
        self.machines.iter_mut().for_each(Machine::restart);
        self.settle_all()
    }

    fn settle_all(&mut self) -> Result<(), Violation> {
        self.settle(Site::is_healthy)?
            .then_some(())
            .ok_or_else(|| "a new cluster does not become healthy".to_owned())
    }

    pub(super) fn write_some(&mut self, count: usize) -> Result<(), Violation> {
        for _ in 0..count {
            let leader = self.machines.iter().position(Machine::leads);
            leader.into_iter().try_for_each(|at| self.write(at))?;
            self.pass(1)?;
        }
        Ok(())
    }

    /// Stops members one by one while the others write. Those without room may return, and give up their states.
    fn fall_behind(&mut self, plan: &Plan) -> Result<(), Violation> {
        for (at, condition) in plan.conditions.iter().enumerate() {
            if matches!(condition, Condition::Behind | Condition::NoRoom)
                || *condition == Condition::DamagedState && self.rng.bool()
            {
                let had_led = self.machines[at].leads();
                self.machines[at].end(Process::Off);
                self.pass(if had_led { 15 } else { 0 })?;
                let count = if *condition == Condition::NoRoom || self.rng.bool() { 20 } else { 1 };
                self.write_some(count)?;
            }
            if *condition == Condition::NoRoom {
                self.machines[at].room =
                    pick(&mut self.rng, &[Room::OneState, Room::OneState, Room::TooLittle]);
                if self.rng.u8(..4) == 0 {
                    self.machines[at].restart();
                    let ticks = self.rng.u64(45..70);
                    self.pass(ticks)?;
                }
            }
        }
        self.write_some(1)?;
        self.pass(2)
    }

    /// The commit index reaches the disk late. Until then a write is only an entry that a later leader may replace.
    fn forget_uncommitted(&mut self, at: usize) -> Result<(), Violation> {
        let mut copy = self.copy(at)?.member;
        copy.start(self.config(copy.cluster, copy.id), 0, &mut Counts::default(), &mut self.rng)?;
        self.volume(at).last_report = copy.report();
        self.volume(at).keys = copy.running.expect("it has started").keys();
        Ok(())
    }

    pub(super) fn copy(&mut self, at: usize) -> Result<Volume, Violation> {
        let own = self.machines[at].volume.as_ref().expect("it runs");
        let copy = Volume::new(own.member.copy(&mut self.rng)?, Log::Sound);
        Ok(Volume {
            files: own.files.clone(),
            keys: own.keys.clone(),
            side: own.side,
            excuse: Some(Accepted::OldCopyUnexposed),
            ..copy
        })
    }

    fn inflict(&mut self, at: usize, condition: Condition, copy: Volume) -> Result<(), Violation> {
        let (draw, count) = (self.rng.bool(), self.founders);
        match condition {
            Condition::Sound | Condition::Behind | Condition::NoRoom => {}
            // Pods change their addresses.
            Condition::Down if draw || self.machines[at].state == InitialState::Auto => {
                self.stand_in = Some((at, (at + self.rng.usize(1..count)) % count))
            }
            Condition::Down => {}
            Condition::Emptied => self.machines[at].volume = None,
            Condition::OldCopy => self.machines[at].volume = Some(copy),
            Condition::DamagedLog if self.rng.u8(..4) == 0 => {
                self.volume(at).files.log = Log::Unmounted("the log is lost".to_owned())
            }
            Condition::DamagedLog => {
                self.volume(at).files.log = Log::Damaged("a checksum fails".to_owned().into());
                self.machines[at].is_read_only = self.rng.u8(..4) == 0;
            }
            Condition::NoMount => self.unmount(at),
            Condition::DamagedState => {
                let kind = self.rng.u8(..8);
                let volume = self.volume(at);
                volume.has_damaged_value = kind < 2;
                volume.is_rotten = !volume.has_damaged_value;
                if kind == 2 {
                    volume.files.peers = KnownPeers::default();
                }
                self.machines[at].room = if draw { Room::OneState } else { Room::Plenty };
            }
            Condition::NoLogMount => {
                let (volume, error) = (self.volume(at), "the log is lost".to_owned());
                volume.files.log =
                    if draw { Log::Unmounted(error) } else { Log::Damaged(error.into()) };
                volume.unmounted = Some((std::mem::take::<Disk>(&mut volume.member.disk), false));
            }
            Condition::Cloned => {
                let volume = Some(if draw { copy } else { self.copy(at)? });
                let Machine { state, listed, .. } = &self.machines[at];
                self.machines.push(Machine { volume, ..Machine::new(at, *state, listed.clone()) });
            }
            // A backup has no standbys.
            Condition::Restored if at >= count => self.machines[at].volume = None,
            Condition::Restored => self.restore(at)?,
        }
        Ok(())
    }

    pub(super) fn restore(&mut self, at: usize) -> Result<(), Violation> {
        let (rows, config): (Vec<_>, _) = (
            (0..self.founders).map(founder_row).collect(),
            self.config(RESTORED_CLUSTER, founder_id(at)),
        );
        let first =
            consensus::restored(&config, 99, RESTORED, Term(1), consensus::encode_members(&rows));
        let mut volume = Volume::new(Member::new(&config, first, 0, &mut self.rng), Log::Sound);
        volume.member.restore(self.backup.as_ref().expect("it was made"), &rows)?;
        (volume.files.was_restored, volume.excuse) = (true, Some(Accepted::Restored));
        self.mount(at);
        self.machines[at].end(Process::Off);
        self.machines[at].volume = Some(volume);
        Ok(())
    }

    /// Starts all machines, with their mounts and with room.
    pub(super) fn undo(&mut self) {
        for at in 0..self.machines.len() {
            self.mount(at);
            self.machines[at].room = Room::Plenty;
        }
        self.start_all();
    }

    /// Returns whether one was off.
    pub(super) fn start_all(&mut self) -> bool {
        self.machines
            .iter_mut()
            .filter(|it| matches!(it.process, Process::Off))
            .map(Machine::restart)
            .count()
            > 0
    }

    pub(super) fn unmount(&mut self, at: usize) {
        let machine = &mut self.machines[at];
        machine.absent_volume = machine.volume.take();
        machine.is_read_only = true;
    }

    /// The disk covers whatever was written in its place.
    pub(super) fn mount(&mut self, at: usize) {
        let machine = &mut self.machines[at];
        if std::mem::take(&mut machine.is_read_only) {
            machine.volume = machine.absent_volume.take().or(machine.volume.take());
            machine.restart();
        }

        let Some(volume) = &mut self.machines[at].volume else { return };
        if let Some((disk, is_replaced)) = volume.unmounted.take() {
            (volume.member.disk, volume.files.log) =
                (disk, if is_replaced { Log::Other } else { Log::Sound });
            self.machines[at].restart();
        }
    }
}
