//! The machines of one cluster, their connections and their clients.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use bytes::Bytes;
use fastrand::Rng;
use prost::Message as _;
use replication::identity::has_served;
use replication::known_peers::KnownPeers;
use replication::messages::{ConsensusInput, ConsensusOutput, Fatal, ReadRound};
use replication::peer::PeerMessage;
use replication::repair::Wait;
use replication::roster::Envelope;
use start_plan::{InitialState, Reason};
use state::command::{Command, Operation, Put};
use state::repair::Cause;
use state::{EntryId, LogIndex, MemberId, RequestId};

use super::Report;
use super::ledger::Ledger;
use super::machine::{Machine, Process, Room, Volume, founder_id, name, url};
use super::scripts::describe;
use crate::checks::Violation;
use crate::cluster::connections::Response;
use crate::cluster::member::Backup;
use crate::cluster::settings::HEARTBEAT_MS;
use crate::cluster::snapshots::SnapshotFile;

/// The longest time that members need by themselves: one without room waits for ten elections, and repairs take turns.
const SETTLE_TICKS: u64 = 160;
/// How often members ask each other for reports.
const REPORT_TICKS: u64 = 5;

pub(super) struct Site {
    /// By their slots, and then the clones.
    pub(super) machines: Vec<Machine>,
    pub(super) founders: usize,
    /// The slot of each member that was added.
    pub(super) added: BTreeMap<MemberId, usize>,
    /// The address of the first machine has gone to the second.
    pub(super) stand_in: Option<(usize, usize)>,
    pub(super) backup: Option<Backup>,
    pub(super) has_kills: bool,
    pub(super) has_clients: bool,
    /// A snapshot neither arrives nor fails.
    pub(super) are_transfers_endless: bool,
    /// No member saves its state, so none releases its log.
    pub(super) keeps_logs: bool,
    /// The operator raises the format level of every cluster.
    pub(super) finalizes: bool,
    /// The operator has given a command that says that it loses writes, while members with more did not respond.
    pub(super) has_given_up_writes: bool,
    pub(super) ledger: Ledger,
    pub(super) report: Report,
    pub(super) now_ms: u64,
    pub(super) rng: Rng,
    /// What has happened, if that is recorded.
    pub(super) script: Option<Vec<String>>,
    /// The sender, the receiver, and the snapshot that goes first.
    messages: VecDeque<(usize, MemberId, Option<EntryId>, Bytes)>,
    writes: BTreeMap<(usize, RequestId), u64>,
    /// Of the last read: its round, and where it may read.
    read: (ReadRound, Option<LogIndex>),
    pub(super) key_count: u64,
    pub(super) keys_before_night: u64,
}

impl Site {
    pub(super) fn new(founders: usize, state: InitialState, rng: Rng) -> Site {
        let machines =
            (0..founders).map(|slot| Machine::new(slot, state, (0..founders).collect())).collect();
        let (added, ledger, report, messages, writes) = Default::default();
        Site {
            machines,
            founders,
            added,
            stand_in: None,
            backup: None,
            has_kills: false,
            has_clients: false,
            are_transfers_endless: false,
            keeps_logs: false,
            finalizes: false,
            has_given_up_writes: false,
            ledger,
            report,
            now_ms: 0,
            rng,
            script: None,
            messages,
            writes,
            read: (ReadRound(0), None),
            key_count: 0,
            keys_before_night: 0,
        }
    }

    pub(super) fn volume(&mut self, at: usize) -> &mut Volume {
        self.machines[at].volume.as_mut().expect("it has files")
    }

    /// The machine at an address.
    pub(super) fn listener(&self, address: &str) -> Option<usize> {
        let at = self.machines.iter().position(|it| url(it.slot) == address)?;
        Some(self.stand_in.filter(|(absent, _)| *absent == at).map_or(at, |(_, other)| other))
    }

    pub(super) fn listener_of(&self, member: MemberId) -> Option<usize> {
        let founder = || (0..self.founders).find(|slot| founder_id(*slot) == member);
        let slot = self.added.get(&member).copied().or_else(founder)?;
        self.machines
            .iter()
            .position(|it| it.slot == slot)
            .filter(|at| self.stand_in.is_none_or(|(absent, _)| absent != *at))
    }

    /// A leader that has a quorum.
    pub(super) fn leader(&mut self) -> Result<Option<usize>, Violation> {
        for at in 0..self.machines.len() {
            if self.machines[at].leads() && self.barrier(at)? {
                return Ok(Some(at));
            }
        }
        Ok(None)
    }

    pub(super) fn pass(&mut self, ticks: u64) -> Result<(), Violation> {
        for _ in 0..ticks {
            self.now_ms += HEARTBEAT_MS;
            for at in 0..self.machines.len() {
                self.advance(at)?;
                self.tick(at)?;
            }
            let at = self.rng.usize(..self.machines.len());
            match self.rng.u8(..8) {
                0 if self.has_clients => self.write(at)?,
                1..4 if self.has_clients => _ = self.read(at)?,
                4 if self.has_kills
                    && self.rng.u8(..6) == 0
                    && self.machines[at].running().is_some() =>
                {
                    self.machines[at].restart()
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Returns whether the goal was reached.
    pub(super) fn settle(
        &mut self,
        is_reached: impl Fn(&mut Site) -> Result<bool, Violation>,
    ) -> Result<bool, Violation> {
        for _ in 0..SETTLE_TICKS / REPORT_TICKS {
            self.pass(REPORT_TICKS)?;
            if is_reached(self)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn tick(&mut self, at: usize) -> Result<(), Violation> {
        self.drive(at, ConsensusInput::Tick)?;
        if self.machines[at].running().is_none() {
            return Ok(());
        }
        let volume = self.machines[at].volume.as_mut().expect("it runs");
        if !self.keeps_logs {
            volume.member.save(4, &mut self.rng);
            if volume.member.saved_index() != volume.recorded_index {
                volume.record_peers();
            }
        }
        let running = volume.member.running.as_mut().expect("it runs");
        running.roster.note_acknowledged(running.consensus.acknowledged());
        if volume.has_damaged_value {
            running.consensus_inbox.push_back(ConsensusInput::ReplaceState(Cause::DataDamaged));
        }
        self.make_room(at)?;
        if (self.now_ms / HEARTBEAT_MS + at as u64).is_multiple_of(REPORT_TICKS) {
            (0..self.machines.len())
                .filter(|other| *other != at)
                .try_for_each(|other| self.connect(at, other))?;
            self.end_second_bootstrap(at)?;
            self.look_after(at)?;
        }
        Ok(())
    }

    /// Deletes what the consensus allows.
    fn make_room(&mut self, at: usize) -> Result<(), Violation> {
        let (room, status) = (
            self.machines[at].room,
            self.machines[at].running().expect("it runs").consensus.repair_status(),
        );
        self.machines[at].has_asked_for_room |= status.wait == Some(Wait::Room);
        if status.gives_up_state && room == Room::OneState {
            let Volume { keys, old_keys, .. } = self.volume(at);
            let keys = old_keys.as_ref().unwrap_or(keys).clone();
            self.check_deletion(at, &keys)?;
            self.volume(at).files.is_giving_up_state = true;
            self.machines[at].restart();
        } else if status.gives_up_state {
            self.drive(at, ConsensusInput::RoomWithoutState(room == Room::Plenty))?;
        }
        Ok(())
    }

    /// The caller gets a report. The other one believes the caller only if it finds it at its URL.
    pub(super) fn connect(&mut self, at: usize, other: usize) -> Result<(), Violation> {
        let Some((own, theirs)) = self.machines[at].active().zip(self.machines[other].active())
        else {
            return Ok(());
        };
        let (from, to) = (own.member.id, theirs.member.id);
        if self.listener_of(to) != Some(other)
            || from == to
            || !self.knows(at, to) && !self.knows(other, from)
        {
            return Ok(());
        }
        match theirs.member.respond(Envelope { cluster: own.member.cluster, from, to }) {
            Response::Admitted(connected) => {
                let (handshake, report) =
                    (own.member.handshake(to), theirs.member.report().expect("it runs"));
                if self.listener_of(from) == Some(at) {
                    self.feed(other, ConsensusInput::Connected { from, handshake })?;
                }
                if report.recoveries.epoch() > 0 {
                    let recoveries = report.recoveries;
                    self.feed(at, ConsensusInput::Recoveries { from: to, recoveries })?;
                }
                self.drive(at, connected)
            }
            Response::Rejected(expelled) => self.drive(at, expelled),
            Response::Nothing => Ok(()),
        }
    }

    /// A server also calls the members in the record beside its log.
    fn knows(&self, at: usize, member: MemberId) -> bool {
        self.machines[at].active().is_some_and(|own| {
            own.member.report().is_some_and(|it| it.member(member).is_some())
                || own.files.peers.members.iter().any(|it| it.member_id() == member)
        })
    }

    /// Gives an input to a member, and delivers all messages that follow from it.
    pub(super) fn drive(&mut self, at: usize, input: ConsensusInput) -> Result<(), Violation> {
        self.feed(at, input)?;
        while let Some((sender, to, snapshot, message)) = self.messages.pop_front() {
            let Some(own) = self.machines[sender].volume.as_ref().map(|it| &it.member) else {
                continue;
            };
            let (from, envelope) = (own.id, Envelope { cluster: own.cluster, from: own.id, to });
            let admits = |at: &usize| {
                self.machines[*at].running().is_some_and(|it| it.roster.admit(envelope).is_ok())
            };
            let mut receiver = self
                .listener_of(to)
                .filter(admits)
                .filter(|_| self.listener_of(from) == Some(sender));
            if snapshot.is_some() && self.are_transfers_endless {
                continue;
            }
            if let Some(entry) = snapshot {
                receiver =
                    receiver.map(|at| self.transfer(sender, at, entry)).transpose()?.flatten();
            }
            if let (Some(at), Ok(PeerMessage::Consensus(content))) =
                (receiver, PeerMessage::decode(&message))
            {
                self.record(|| {
                    Some(format!("{} -> {}  {}", name(sender), name(at), describe(&content)?))
                });
                self.feed(at, ConsensusInput::Peer { from, message: content })?;
            }
            if snapshot.is_some() {
                self.feed(
                    sender,
                    ConsensusInput::SnapshotSent { to, is_complete: receiver.is_some() },
                )?;
            }
        }
        Ok(())
    }

    /// Returns the receiver if the snapshot has arrived.
    fn transfer(
        &mut self,
        sender: usize,
        at: usize,
        entry: EntryId,
    ) -> Result<Option<usize>, Violation> {
        let outgoing = self.machines[sender].running().and_then(|it| it.outgoing_snapshot.clone());
        let Some(snapshot) = outgoing.filter(|it| it.id.entry == entry) else { return Ok(None) };
        let (room, volume) = (self.machines[at].room, self.volume(at));
        let fits = room == Room::Plenty
            || room == Room::OneState && volume.keys.is_empty() && volume.old_keys.is_none();
        if fits {
            volume.member.received.insert(entry.index, SnapshotFile::of(snapshot.view));
        }
        self.feed(at, ConsensusInput::RoomForSnapshot(fits))?;
        Ok(fits.then_some(at))
    }

    fn feed(&mut self, at: usize, input: ConsensusInput) -> Result<(), Violation> {
        let Some(before) = self.machines[at]
            .running()
            .map(|it| (it.status.is_leader, it.applier.state().applied()))
        else {
            return Ok(());
        };
        let (_span, mut is_retired) =
            (tracing::debug_span!("turn", at_ms = self.now_ms, machine = at + 1).entered(), false);
        let Volume { member, is_rotten, has_damaged_value, old_keys, .. } =
            self.machines[at].volume.as_mut().expect("it runs");
        let ran =
            member.run_without_delays(self.now_ms, input, &mut self.rng, |output| match output {
                ConsensusOutput::Send { to, message, .. } => {
                    self.messages.push_back((at, *to, None, message.clone()))
                }
                ConsensusOutput::SendSnapshot { to, entry, message } => {
                    self.messages.push_back((at, *to, Some(*entry), message.clone()))
                }
                ConsensusOutput::ReadAt { round, index } if *round == self.read.0 => {
                    self.read.1 = Some(*index)
                }
                ConsensusOutput::Install { .. } => *has_damaged_value = false,
                ConsensusOutput::Retired => is_retired = true,
                ConsensusOutput::RepairStatus(status) => tracing::debug!(?status),
                _ => {}
            });
        if member.lost.is_none() {
            *is_rotten = false;
            *old_keys = None;
        }

        let running = member.running.as_ref().expect("it runs");
        let (left_over, state) = (running.consensus.left_over(), running.applier.state());
        let (is_elected, has_applied) =
            (running.status.is_leader && !before.0, state.applied() != before.1);
        match ran {
            Ok(_) if is_retired => {
                self.volume(at).files.left_over = Some(left_over);
                self.stop(at, Reason::Removed);
            }
            Ok(replies) => {
                self.observe(at, is_elected, has_applied);
                for reply in replies.into_iter().filter(|it| it.result.is_ok()) {
                    let key = self.writes.remove(&(at, reply.request));
                    key.into_iter().for_each(|key| self.acknowledge(at, key));
                }
            }
            Err(Fatal::Outdated(proof)) => self.stop(at, proof.into()),
            Err(Fatal::Superseded(proof)) => self.stop(at, proof.into()),
            Err(Fatal::StartOver(next)) => {
                let peers = KnownPeers::new(state.tables().members.iter());
                self.start_over(at, peers, next);
            }
            Err(error) => return Err(format!("{} fails: {error}", name(at))),
        }
        Ok(())
    }

    /// Whether a linearizable read at this member would return now.
    pub(super) fn barrier(&mut self, at: usize) -> Result<bool, Violation> {
        let may_read = self.machines[at].running().is_some_and(|it| {
            it.status.leader.is_some() && !it.consensus.repair_status().is_fenced
        });
        if !may_read {
            return Ok(false);
        }
        self.read = (ReadRound(self.read.0.0 + 1), None);
        self.drive(at, ConsensusInput::ReadIndex(self.read.0))?;
        let state =
            self.machines[at].running().map(|it| it.applier.state()).filter(|it| !it.is_unloaded());
        Ok(self.read.1.zip(state).is_some_and(|(index, state)| index <= state.applied()))
    }

    /// Returns whether the read has succeeded.
    fn read(&mut self, at: usize) -> Result<bool, Violation> {
        let before = self.ledger.clone();
        let has_quorum = self.barrier(at)?;
        if has_quorum {
            self.check_read(at, &before)?;
        }
        Ok(has_quorum)
    }

    /// The machines that serve a linearizable read.
    pub(super) fn serving(&mut self) -> Result<Vec<usize>, Violation> {
        (0..self.machines.len())
            .filter_map(|at| self.read(at).map(|it| it.then_some(at)).transpose())
            .collect()
    }

    /// Puts a new key.
    pub(super) fn write(&mut self, at: usize) -> Result<(), Violation> {
        // A server takes no client before its cluster lists a member that has served.
        if !self.machines[at]
            .running()
            .is_some_and(|it| it.applier.state().tables().members.iter().any(has_served))
        {
            return Ok(());
        }
        self.key_count += 1;
        let put =
            Put { key: Bytes::copy_from_slice(&self.key_count.to_be_bytes()), ..Put::default() };
        self.propose(at, Operation::Put(put), Some(self.key_count))
    }

    pub(super) fn propose(
        &mut self,
        at: usize,
        operation: Operation,
        key: Option<u64>,
    ) -> Result<(), Violation> {
        if self.machines[at]
            .running()
            .is_none_or(|it| it.status.leader.is_none() || it.consensus.repair_status().is_fenced)
        {
            return Ok(());
        }
        let request = self.volume(at).member.running.as_mut().expect("it runs").next_request();
        self.writes.extend(key.map(|key| ((at, request), key)));
        let command = Command::of_member(request, operation).encode_to_vec().into();
        self.drive(at, ConsensusInput::Propose { request, command })
    }

    /// Switches all machines off.
    pub(super) fn cut_power(&mut self) {
        self.machines.iter_mut().for_each(|it| it.end(Process::Off));
    }
}

impl fmt::Display for Site {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "at {} ms, after {:?}", self.now_ms, self.report)?;
        self.machines.iter().try_for_each(|machine| writeln!(f, "{machine}"))
    }
}
