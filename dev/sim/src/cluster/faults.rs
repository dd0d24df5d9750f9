//! What goes wrong: crashes, partitions, pauses, and disks that fail, fill up, hang or lose a bit.
//!
//! Bits change only on one member at a time, after it has stopped cleanly. Then its start is refused, and it is
//! [replaced](super::membership), or nothing is missing.

use replication::messages::ConsensusInput;
use state::MemberId;
use state::repair::Cause;

use super::report::{Fault, Rare};
use super::{Cluster, Event, Run};
use crate::checks::Violation;

/// Steps of the disk after which a log must have come to rest.
const STOP_STEPS_MAX: usize = 10_000;

/// A clock jumps ahead by up to an hour.
const CLOCK_JUMP_MS_MAX: u64 = 3_600_000;

/// Until when parts of a member stand still.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Pauses {
    /// The whole process: messages wait.
    pub(super) process: u64,
    pub(super) disk: u64,
    pub(super) applier: u64,
    /// Until then the disk works, but very slowly.
    pub(super) slow_disk: u64,
}

impl Cluster {
    pub(super) fn fault(&mut self) -> Result<(), Violation> {
        if self.is_healed {
            return Ok(());
        }
        let next = self.delay(2 * self.settings.fault_ms).max(1);
        self.after(next, Event::Fault);
        let running = self.running();
        let kinds: Vec<Fault> = self.settings.faults.iter().copied().collect();
        let (Some(one), Some(fault)) = (self.rng.choice(&running), self.rng.choice(&kinds)) else {
            return Ok(());
        };
        let (one, fault) = (*one, *fault);
        self.compare_members(one)?;
        tracing::debug!(at_ms = self.now_ms, member = one.0, fault = fault.text());
        self.inject(fault, one, running)
    }

    fn inject(
        &mut self,
        fault: Fault,
        one: MemberId,
        running: Vec<MemberId>,
    ) -> Result<(), Violation> {
        match fault {
            // They happen by themselves.
            Fault::CrashInDiskCall
            | Fault::DamagedSnapshot
            | Fault::DamagedSnapshotFile
            | Fault::LeaderCutOff
            | Fault::RestoredVolumes
            | Fault::Disaster => return Ok(()),
            Fault::RegionCutOff | Fault::RegionDown => {
                self.fail_region(fault, one);
                return Ok(());
            }
            Fault::WipedDirectory | Fault::OlderCopy | Fault::Clone | Fault::ForeignMember => {
                return self.start_impostor(one, fault);
            }
            Fault::LostVolume => return self.change_volume(one),
            Fault::MixedReleases => self.change_release(one)?,
            Fault::NewerMessage => self.forward_newer_command(one)?,
            Fault::Kill => self.crash(one, false),
            Fault::PowerCut => self.crash(one, true),
            Fault::PowerCutOfAll => {
                if self.rng.u8(..4) > 0 {
                    return Ok(());
                }
                running.into_iter().for_each(|member| self.crash(member, true));
            }
            Fault::FailedWrite if !self.members[&one].disk.is_busy() => return Ok(()),
            // A member stops after a failed write. What it has written so far is only in the cache, and stays there.
            Fault::FailedWrite => self.crash(one, false),
            Fault::Restart => {
                self.stop(one)?;
                self.after(1, Event::Start(one));
            }
            Fault::BitFlip => return self.flip_bit(one),
            Fault::Partition if !self.network.is_whole() => return Ok(()),
            Fault::Partition => self.partition(&running),
            Fault::Pause => self.pause(one),
            Fault::SlowDisk => {
                self.member(one).pauses.slow_disk = self.now_ms + self.rng.u64(500..8_000);
            }
            Fault::FullDisk => {
                self.member(one).disk.full = true;
                let duration = self.rng.u64(100..6_000);
                self.after(duration, Event::DiskHasRoom(one));
            }
            Fault::Transfer => {
                let target = running[self.rng.usize(..running.len())];
                let target = (self.rng.u8(..4) > 0).then_some(target);
                self.consensus(self.leader().unwrap_or(one), ConsensusInput::Transfer(target))?;
            }
            Fault::ClockJump if self.leader() == Some(one) => return Ok(()),
            Fault::ClockJump if !self.is_in_present(one) => return Ok(()),
            Fault::ClockJump => {
                // Leases live by the clock of the leader: they would end early.
                let jump_ms = self.rng.u64(..CLOCK_JUMP_MS_MAX);
                self.member(one).clock.jump(jump_ms);
            }
            Fault::ReplaceState => {
                self.consensus(one, ConsensusInput::ReplaceState(Cause::Requested))?
            }
        }
        self.report.faults.add(fault);
        Ok(())
    }

    /// Whether a fault that happens by itself does so now, once in so many times.
    pub(super) fn happens(&mut self, fault: Fault, once_in: u32) -> bool {
        !self.is_healed && self.settings.faults.contains(&fault) && self.rng.u32(..once_in) == 0
    }

    fn partition(&mut self, running: &[MemberId]) {
        self.network.partition(running, &mut self.rng);
        let duration = self.rng.u64(50..6_000);
        self.after(duration, Event::LinksHeal);
    }

    /// Kills the process, or cuts the power.
    pub(super) fn crash(&mut self, id: MemberId, is_power_cut: bool) {
        let member = self.members.get_mut(&id).expect("it exists");
        if member.disk.in_flight() > 1 {
            self.report.rare.add(Rare::WritesInFlight);
        }
        if is_power_cut {
            member.disk.power_cut(&mut self.rng);
            member.clock.restart(&mut self.rng);
        } else {
            member.disk.kill(&mut self.rng);
        }
        self.stopped(id);
        if !is_power_cut {
            self.refuse_connections(id);
        }
        let down_ms = if self.rng.bool() { self.rng.u64(1..50) } else { self.rng.u64(50..4_000) };
        self.after(down_ms, Event::Start(id));
    }

    /// The machine of a member goes on without it: the others see that nobody listens, perhaps when it runs again.
    fn refuse_connections(&mut self, id: MemberId) {
        for other in self.running() {
            if !self.network.is_cut(other, id) && !self.network.is_cut(id, other) {
                let delay = self.delay(300);
                self.after(delay, Event::Tell(other, ConsensusInput::Stopped(id)));
            }
        }
    }

    /// A member that has just started or was elected may crash before it has come to rest.
    pub(super) fn crash_soon(&mut self, run: Run) {
        let is_possible = !self.is_healed && self.settings.faults.contains(&Fault::Kill);
        if is_possible && self.rng.u32(..1_000) < self.settings.early_crashes {
            let delay = self.rng.u64(..100);
            self.after(delay, Event::Crash(run));
        }
    }

    /// A new leader may reach only one follower, whose disk hangs. That one then collects entries of many leaders.
    pub(super) fn cut_off_leader(&mut self, leader: MemberId) {
        let is_possible = !self.is_healed && self.settings.faults.contains(&Fault::LeaderCutOff);
        let others: Vec<MemberId> =
            self.running().into_iter().filter(|other| *other != leader).collect();
        let Some((follower, cut)) = others.split_last() else { return };
        if !is_possible || cut.is_empty() || self.rng.bool() {
            return;
        }
        self.report.faults.add(Fault::LeaderCutOff);
        self.network.heal();
        self.network.separate(leader, cut);
        let (links_ms, disk_ms) = (self.rng.u64(50..3_000), self.rng.u64(500..4_000));
        self.after(links_ms, Event::LinksHeal);
        self.member(*follower).pauses.disk = self.now_ms + disk_ms;
    }

    pub(super) fn crash_early(&mut self, run: Run) {
        if !self.is_healed && self.is_current(run) {
            self.report.faults.add(Fault::Kill);
            let is_power_cut = self.rng.bool();
            self.crash(run.member, is_power_cut);
        }
    }

    /// The member uses its disk. Returns whether it crashes at that moment.
    pub(super) fn crashes_in_disk_call(&mut self, id: MemberId) -> bool {
        let crashes = !self.is_healed
            && self.settings.faults.contains(&Fault::CrashInDiskCall)
            && self.members[&id].running.is_some()
            && self.rng.u32(..1_000_000) < self.settings.disk_crashes;
        if crashes {
            self.report.faults.add(Fault::CrashInDiskCall);
            let is_power_cut = self.rng.bool();
            self.crash(id, is_power_cut);
        }
        crashes
    }

    /// The process, its disk, its applier or the whole machine stands still for a while, and then goes on as if nothing had
    /// happened.
    fn pause(&mut self, id: MemberId) {
        let until = self.now_ms + self.rng.u64(50..6_000);
        let (what, now_ms) = (self.rng.u8(..4), self.now_ms);
        let member = self.member(id);
        match what {
            0 => {
                member.resume(now_ms);
                member.pauses.process = until;
            }
            1 => member.pauses.disk = until,
            2 => member.pauses.applier = until,
            _ => {
                member.pauses.process = until;
                member.clock.sleep(now_ms, until);
            }
        }
    }

    /// Until when an event has to wait because of a pause.
    pub(super) fn paused_until(&self, event: &Event) -> Option<u64> {
        let of = |id: &MemberId| self.members.get(id).map(|member| member.pauses);
        let until = match event {
            Event::Tick(run) | Event::Fetch(run, _) | Event::Report(run, _) => {
                of(&run.member)?.process
            }
            Event::Disk(run) => of(&run.member).map(|of| of.process.max(of.disk))?,
            Event::Apply(run) => of(&run.member).map(|of| of.process.max(of.applier))?,
            Event::Message { to, .. } | Event::Tell(to, _) => of(to)?.process,
            Event::Connect(from, to) => of(&from.member)?.process.max(of(to)?.process),
            Event::Snapshot(it) => of(&it.from.member)?.process.max(of(&it.to)?.process),
            _ => return None,
        };
        (until > self.now_ms).then_some(until)
    }

    /// What waits for the end of a pause happens now, in the same order. Otherwise a disk could hang for seconds after the last
    /// fault.
    pub(super) fn end_pauses(&mut self) {
        let postponed = std::mem::take(&mut self.postponed);
        let waiting = self.events.extract_if(.., |order, _| postponed.contains(&order.number));
        for (_, event) in waiting.collect::<Vec<_>>() {
            self.after(0, event);
        }
    }

    pub(super) fn is_paused(&self, id: MemberId) -> bool {
        self.members[&id].pauses.process > self.now_ms
    }

    /// Stops a member cleanly: everything is durable, and a later record says so.
    pub(super) fn stop(&mut self, id: MemberId) -> Result<(), Violation> {
        let now_ms = self.now_ms;
        let member = self.member(id);
        member.disk.full = false;
        member.resume(now_ms);
        let run = Run { member: id, run: member.run };
        for _ in 0..STOP_STEPS_MAX {
            let mut outputs = Vec::new();
            let Some(running) = &mut self.member(id).running else { return Ok(()) };
            let is_done = running.consensus.stop(&mut |output| outputs.push(output));
            outputs.into_iter().try_for_each(|output| self.carry_out(run, output))?;
            let member = self.members.get_mut(&id).expect("it exists");
            if is_done && !member.disk.is_busy() && member.running.is_some() {
                member.disk.kill(&mut self.rng);
                self.stopped(id);
                self.refuse_connections(id);
                return Ok(());
            }
            self.disk(run)?;
        }
        Err(format!("the log of {id} does not come to rest"))
    }

    /// A bit changes while the member is down.
    fn flip_bit(&mut self, id: MemberId) -> Result<(), Violation> {
        let is_another = self.members.values().any(|member| member.flipped.is_some());
        if self.damaged.is_some() || self.impostor.is_some() || is_another {
            return Ok(());
        }
        self.stop(id)?;
        let member = self.members.get_mut(&id).expect("it exists");
        if member.running.is_none() && !member.is_retired {
            self.report.faults.add(Fault::BitFlip);
            member.flipped = member.disk.flip(&mut self.rng);
            self.after(1, Event::Start(id));
        }
        Ok(())
    }

    /// The start of a member was refused because its log is damaged. It never comes back.
    pub(super) fn refused_to_start(&mut self, id: MemberId) {
        self.report.rare.add(Rare::StartRefused);
        self.member(id).is_retired = true;
        self.damaged = Some(id);
        self.after(100, Event::Replace);
    }

    pub(super) fn member(&mut self, id: MemberId) -> &mut super::Member {
        self.members.get_mut(&id).expect("members are never forgotten")
    }
}

#[test]
fn a_pause_ends_with_the_last_fault() {
    let mut rng = fastrand::Rng::with_seed(1);
    let mut settings = super::Settings::new(&mut rng);
    (settings.members, settings.disk_ms, settings.changes_membership) = (1, 1, false);
    settings.faults.clear();
    let mut cluster = Cluster::new(settings, rng).expect("a member starts");
    cluster.member(MemberId(1)).pauses.disk = 6_000;
    cluster.run_until(1_000).expect("nothing is wrong");
    assert_eq!(cluster.leader(), None, "its first write is not durable");
    cluster.member(MemberId(1)).resume(1_000);
    cluster.end_pauses();
    cluster.run_until(2_000).expect("nothing is wrong");
    assert_eq!(cluster.leader(), Some(MemberId(1)));
}
