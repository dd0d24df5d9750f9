//! Mistakes of an operator, who starts a process under the identity of a member, but not with its data.
//!
//! | fault | the process has | it runs |
//! |---|---|---|
//! | wiped directory | nothing, and the flags of the member's first start | instead of the member |
//! | older copy | a copy of the member's directory | instead of the member |
//! | clone | the same | alongside the member, at another address |
//! | foreign member | the directory of a member of another cluster with the same ids | instead of the member |
//!
//! The *impostor* runs the machines of the product with `--auto-repair=false`, outside the checks of the cluster. It must stop once it
//! is connected to a member with a newer history, and never follow a leader. No other member may stop or change because of it.
//! Then the operator brings the right directory back.
//!
//! A copy cannot be recognized by a member that knows nothing newer about it. The impostor does not reach such members.

use std::collections::BTreeSet;

use bytes::Bytes;
use replication::messages::{ConsensusInput, ConsensusOutput, Fatal};
use replication::peer::PeerMessage;
use replication::roster::Envelope;
use start_plan::{check_bootstrap, check_join};
use state::{ClusterId, MemberId};

use super::connections::Response;
use super::member::Member;
use super::report::{Fault, Rare};
use super::settings::{self, CLUSTER, HEARTBEAT_MS, LEARNERS_MAX};
use super::{Cluster, Event};
use crate::checks::Violation;

/// How long an impostor may run after it has met a member with a newer history.
const STOP_MS_MAX: u64 = 1_000;
/// The operator notices the mistake after this time at the latest.
const MISTAKE_MS_MAX: u64 = 4_000;
const OTHER_CLUSTER: ClusterId = ClusterId(0xc2);

/// The process that the operator has started by mistake.
pub(super) struct Impostor {
    member: Member,
    fault: Fault,
    ends_ms: u64,
    /// When it first met a member with a newer history.
    exposed_ms: Option<u64>,
    /// Members whose connection it has admitted.
    connected: BTreeSet<MemberId>,
}

impl Impostor {
    /// Whether it runs at the address of this member, which is stopped meanwhile.
    pub(super) fn displaces(&self, member: MemberId) -> bool {
        self.member.id == member && self.fault != Fault::Clone
    }

    /// Whether a member knows that this is not the data of its identity.
    fn is_known_to(&self, peer: &Member) -> bool {
        let (Some(own), Some(other)) = (&self.member.running, &peer.running) else {
            return false;
        };
        let (own_table, table) =
            (&own.applier.state().tables().members, &other.applier.state().tables().members);
        let (Some(row), Some(_)) = (table.get(self.member.id), table.get(peer.id)) else {
            return false;
        };
        let is_alone = own_table.iter().count() == 1 && own.status.is_leader;
        let is_newer = row.applied > own.consensus.last_entry().index.0;
        (is_newer || is_alone) && !own_table.was_removed(peer.id)
    }
}

impl Cluster {
    /// Makes one of the mistakes of this module with a member that runs.
    pub(super) fn start_impostor(&mut self, id: MemberId, fault: Fault) -> Result<(), Violation> {
        if self.impostor.is_some() || self.damaged.is_some() {
            return Ok(());
        }
        let member = match fault {
            Fault::WipedDirectory => self.new_member(id, CLUSTER),
            Fault::ForeignMember => self.new_member(id, OTHER_CLUSTER),
            _ => match self.copies.remove(&id) {
                Some(copy) => copy,
                None => return self.copy_directory(id),
            },
        };
        self.report.faults.add(fault);
        if fault != Fault::Clone {
            self.crash(id, false);
        }
        let ends_ms = self.now_ms + self.rng.u64(500..MISTAKE_MS_MAX);
        let mut impostor =
            Impostor { member, fault, ends_ms, exposed_ms: None, connected: BTreeSet::new() };
        let config = settings::config(impostor.member.cluster, id, &mut self.rng);
        impostor.member.start(config, 0, &mut self.report.rare, &mut self.rng)?;
        if self.is_rejected_at_startup(&impostor) {
            self.report.rare.add(Rare::ImpostorRejected);
            return Ok(());
        }
        self.impostor = Some(impostor);
        self.after(0, Event::Impostor);
        Ok(())
    }

    pub(super) fn has_had_impostor(&self) -> bool {
        [Fault::WipedDirectory, Fault::OlderCopy, Fault::Clone]
            .iter()
            .any(|it| self.report.faults.get(*it) > 0)
    }

    /// Takes a snapshot of the volume of a member, for a later mistake.
    pub(super) fn copy_directory(&mut self, id: MemberId) -> Result<(), Violation> {
        let copy = self.members[&id].copy(&mut self.rng)?;
        self.copies.insert(id, copy);
        Ok(())
    }

    fn is_rejected_at_startup(&mut self, impostor: &Impostor) -> bool {
        let Impostor { member, fault, .. } = impostor;
        let running = member.running.as_ref().expect("it has just started");
        let table = &running.applier.state().tables().members;
        let is_founder = member.id.0 <= self.settings.members;
        // It asks those that its directory or its flags name. They may be too slow.
        let is_asked = |other: &&MemberId| {
            table.get(**other).is_some() || *fault == Fault::WipedDirectory && !is_founder
        };
        let others = self.members.keys().filter(|other| **other != member.id).filter(is_asked);
        let reports: Vec<_> =
            others.filter_map(|other| self.report_of(member.id, *other)).collect();
        let last = running.consensus.last_entry().index;
        reports.iter().filter(|_| self.rng.u8(..3) == 0).any(|report| match fault {
            Fault::WipedDirectory if is_founder => check_bootstrap(member.id, report).is_err(),
            Fault::WipedDirectory => {
                check_join(member.id, member.highest_level, LEARNERS_MAX, report).is_err()
            }
            _ => member.check_restart(last, Default::default(), report).is_err(),
        })
    }

    /// A heartbeat interval of the impostor: it connects to the others, and they to it.
    pub(super) fn tick_impostor(&mut self) -> Result<(), Violation> {
        let Some(impostor) = &self.impostor else { return Ok(()) };
        let id = impostor.member.id;
        match impostor.exposed_ms {
            Some(exposed_ms) if self.now_ms > exposed_ms + STOP_MS_MAX => {
                return Err(format!(
                    "an outdated {id} goes on although another member has a newer history"
                ));
            }
            None if self.is_healed || self.now_ms > impostor.ends_ms => {
                self.end_impostor();
                return Ok(());
            }
            _ => {}
        }
        for other in self.running().into_iter().filter(|other| *other != id) {
            if self.rng.u8(..3) == 0 && self.reaches_impostor(other) {
                self.connect_impostor(other)?;
            }
        }
        self.drive_impostor(ConsensusInput::Tick)?;
        if self.impostor.is_some() {
            self.after(HEARTBEAT_MS, Event::Impostor);
        }
        Ok(())
    }

    fn reaches_impostor(&self, other: MemberId) -> bool {
        let (Some(impostor), Some(peer)) = (&self.impostor, self.members.get(&other)) else {
            return false;
        };
        let knows_better = impostor.fault == Fault::ForeignMember || impostor.is_known_to(peer);
        knows_better && self.can_connect(impostor.member.id, other) && !self.is_paused(other)
    }

    /// Opens the connections between the impostor and a member, in both directions if they can be.
    fn connect_impostor(&mut self, other: MemberId) -> Result<(), Violation> {
        let impostor = self.impostor.as_mut().expect("it is reached");
        let (id, cluster, peer) =
            (impostor.member.id, impostor.member.cluster, &self.members[&other]);
        if impostor.fault != Fault::ForeignMember {
            impostor.exposed_ms.get_or_insert(self.now_ms);
        }
        let (mut to_impostor, mut to_witness) = (Vec::new(), Vec::new());
        if impostor.displaces(id) {
            match impostor.member.respond(Envelope { cluster: CLUSTER, from: other, to: id }) {
                Response::Admitted(report) => {
                    // The messages of a member of level 1 come without a handshake, and may be faster than its report.
                    if peer.handshake(id).known.is_some() {
                        impostor.connected.insert(other);
                    }
                    to_impostor.push(ConsensusInput::Connected {
                        from: other,
                        handshake: peer.handshake(id),
                    });
                    to_witness.push(report);
                }
                Response::Rejected(expelled) => to_witness.push(expelled),
                Response::Nothing => {}
            }
        }
        match peer.respond(Envelope { cluster, from: id, to: other }) {
            Response::Admitted(report) => {
                to_witness.push(ConsensusInput::Connected {
                    from: id,
                    handshake: impostor.member.handshake(other),
                });
                to_impostor.push(report);
            }
            Response::Rejected(expelled) => to_impostor.push(expelled),
            Response::Nothing => {}
        }
        to_witness.into_iter().try_for_each(|input| self.consensus(other, input))?;
        // They wait in its inbox, together with the messages that follow them.
        let running = self.impostor.as_mut().and_then(|impostor| impostor.member.running.as_mut());
        running
            .into_iter()
            .for_each(|running| running.consensus_inbox.extend(to_impostor.drain(..)));
        Ok(())
    }

    /// A message arrives at the address of the impostor.
    pub(super) fn receive_at_impostor(
        &mut self,
        from: MemberId,
        message: PeerMessage,
    ) -> Result<(), Violation> {
        if self.reaches_impostor(from)
            && self.impostor.as_ref().is_some_and(|it| !it.connected.contains(&from))
        {
            self.connect_impostor(from)?;
        }
        let is_connected = self.impostor.as_ref().is_some_and(|it| it.connected.contains(&from));
        match message {
            PeerMessage::Consensus(message) if is_connected => {
                self.drive_impostor(ConsensusInput::Peer { from, message })
            }
            _ => Ok(()),
        }
    }

    /// Gives the impostor an input, and carries out all that follows.
    fn drive_impostor(&mut self, input: ConsensusInput) -> Result<(), Violation> {
        let Some(impostor) = &mut self.impostor else { return Ok(()) };
        let (id, is_foreign) = (impostor.member.id, impostor.fault == Fault::ForeignMember);
        let now_ms = impostor.member.clock.at(self.now_ms);
        let sent = match run_impostor(&mut impostor.member, now_ms, input, &mut self.rng) {
            Ok(sent) => sent,
            Err(Stop::Outdated | Stop::Removed) if !is_foreign => {
                self.report.rare.add(Rare::ImpostorStopped);
                self.end_impostor();
                return Ok(());
            }
            Err(Stop::Outdated | Stop::Removed) => {
                return Err(format!("{id} of another cluster is stopped by this one"));
            }
            Err(Stop::Follows) => return Err(format!("an impostor of {id} follows a leader")),
            Err(Stop::Failed(error)) => return Err(format!("an impostor of {id} fails: {error}")),
        };
        for (to, message) in sent {
            let is_admitted = |peer: &Member| {
                let cluster = if is_foreign { OTHER_CLUSTER } else { CLUSTER };
                matches!(peer.respond(Envelope { cluster, from: id, to }), Response::Admitted(_))
            };
            if self.reaches_impostor(to) && is_admitted(&self.members[&to]) {
                self.send(id, to, message);
            }
        }
        Ok(())
    }

    /// The operator brings the right directory back.
    pub(super) fn end_impostor(&mut self) {
        if let Some(impostor) = self.impostor.take() {
            self.after(1, Event::Start(impostor.member.id));
        }
    }
}

/// Why an impostor does not go on.
enum Stop {
    Outdated,
    Removed,
    /// It has taken a message of another leader.
    Follows,
    Failed(Fatal),
}

impl From<Fatal> for Stop {
    fn from(error: Fatal) -> Stop {
        if matches!(error, Fatal::Outdated(_)) { Stop::Outdated } else { Stop::Failed(error) }
    }
}

/// Gives an impostor an input. Returns the messages for other members.
fn run_impostor(
    member: &mut Member,
    now_ms: u64,
    input: ConsensusInput,
    rng: &mut fastrand::Rng,
) -> Result<Vec<(MemberId, Bytes)>, Stop> {
    let (id, mut sent, mut stop) = (member.id, Vec::new(), None);
    let ran = member.run_without_delays(now_ms, input, rng, |output| match output {
        ConsensusOutput::Send { to, message, .. } => sent.push((*to, message.clone())),
        ConsensusOutput::Retired => stop = Some(Stop::Removed),
        _ => {}
    });
    if member
        .running
        .as_ref()
        .and_then(|it| it.consensus.status().leader)
        .is_some_and(|leader| leader != id)
    {
        return Err(Stop::Follows);
    }
    ran?;
    stop.map_or(Ok(sent), Err)
}
