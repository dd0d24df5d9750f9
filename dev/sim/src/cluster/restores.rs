//! A majority of the volumes is restored from old copies, or emptied. That loses writes, so it happens to a small cluster of its own.
//!
//! | the members start | what must hold |
//! |---|---|
//! | all with copies of one night | they continue from the newest copy, unless that is a standby's |
//! | the same, but one is silent | fenced members do not vote |
//! | most with old copies or none, and the others later | two histories never mix, and both sides report them |

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use fastrand::Rng;
use prost::Message as _;
use replication::consensus::{Config, bootstrap};
use replication::messages::{ApplierInput, ConsensusInput, ConsensusOutput, Query};
use replication::peer::PeerMessage;
use state::apply::{CommittedEntry, Payload};
use state::command::{Command, Operation, Principal, Put, RaiseLevel};
use state::members::{Member as MemberRow, MemberChange};
use state::{FormatLevel, MemberId};

use super::member::{Member, Running};
use super::report::{Counts, Rare};
use super::settings::{CLUSTER, HEARTBEAT_MS, pick};
use crate::checks::Violation;

/// Ticks in which members elect a leader and repair each other.
const SETTLE_TICKS: u64 = 80;
/// Each put has this key, and a value of its own.
const KEY: &[u8] = b"restored-volumes";

struct Site<'a> {
    members: BTreeMap<MemberId, Member>,
    /// The members with higher ids are standbys.
    voters: u64,
    messages: VecDeque<(MemberId, MemberId, Bytes)>,
    /// What each member has applied: the term and the content of each entry.
    applied: BTreeMap<MemberId, Vec<(u64, Bytes)>>,
    /// For each entry with a put, all entries up to it, as its first member has applied them.
    prefixes: BTreeMap<Bytes, Vec<(u64, Bytes)>>,
    now_ms: u64,
    rng: &'a mut Rng,
}

/// Runs one of the trials.
pub(super) fn run(rng: &mut Rng, rare: &mut Counts<Rare>) -> Result<(), Violation> {
    let (voters, (members, messages, applied, prefixes)) =
        (pick(rng, &[2, 3, 3, 5]), Default::default());
    let mut site = Site { members, voters, messages, applied, prefixes, now_ms: 0, rng };
    let mut ids = site.create()?;
    site.rng.shuffle(&mut ids);
    if site.rng.bool() { site.restore_all(&ids, rare) } else { site.overtake(&ids, rare) }
}

impl Site<'_> {
    fn create(&mut self) -> Result<Vec<MemberId>, Violation> {
        let ids: Vec<MemberId> = (1..=self.voters + self.rng.u64(..2)).map(MemberId).collect();
        ids.iter().for_each(|id| self.wipe(*id, &ids));
        self.start(&ids)?;
        self.pass(SETTLE_TICKS)?;
        self.propose(Operation::RaiseLevel(RaiseLevel { level: FormatLevel::HIGHEST.0 }))?;
        self.drive(
            self.leader().ok_or("a new cluster elects no leader")?,
            ConsensusInput::Transfer(Some(ids[0])),
        )?;
        self.pass(2)?;
        if let Some(&standby) = ids.last().filter(|id| id.0 > self.voters) {
            let running =
                self.members.get_mut(&ids[0]).and_then(|it| it.running.as_mut()).expect("it leads");
            let (request, query) =
                (running.next_request(), Query::ChangeMember(MemberChange::Demote(standby)));
            running.applier_inbox.push_back(ApplierInput::Query {
                request,
                principal: Principal::Member,
                query,
            });
        }
        self.pass(SETTLE_TICKS)?;
        Ok(ids)
    }

    /// The copies are made in this order, with writes between them.
    fn restore_all(&mut self, ids: &[MemberId], rare: &mut Counts<Rare>) -> Result<(), Violation> {
        let (mut copies, newest) = (BTreeMap::new(), *ids.last().expect("there are members"));
        for id in ids {
            // After one write, no copy says yet that it is committed.
            let ticks = pick(self.rng, &[if newest.0 > self.voters { 4 } else { 1 }, 60, 60]);
            self.write(ticks)?;
            copies.insert(*id, self.members[id].copy(self.rng)?);
        }
        let expected = self.applied[&newest].clone();
        self.members = copies;
        if self.rng.u8(..3) == 0 {
            self.start(&ids[..ids.len() - 1])?;
            let had_quorum = self.has_quorum();
            self.pass(SETTLE_TICKS)?;
            match self.leader() {
                Some(_) if had_quorum => return Ok(()),
                Some(id) => {
                    return Err(format!("{id} leads old copies although {newest} is silent"));
                }
                None => {}
            }
        }
        self.start(ids)?;
        let had_quorum = self.has_quorum();
        self.pass(2 * SETTLE_TICKS)?;
        if newest.0 > self.voters {
            return self
                .leader()
                .map_or(Ok(()), |id| Err(format!("{id} leads although a standby has more")));
        }
        for id in ids {
            let status = self.running(*id).consensus.repair_status();
            if !self.applied[id].starts_with(&expected) || status != Default::default() {
                return Err(format!(
                    "{id} does not continue from the copy of {newest}: {status:?}"
                ));
            }
        }
        if !had_quorum {
            rare.add(Rare::Resumed);
        }
        Ok(())
    }

    /// All but one member go back in time, and write again while that one is down.
    fn overtake(&mut self, ids: &[MemberId], rare: &mut Counts<Rare>) -> Result<(), Violation> {
        let (&last, most) = ids.split_last().expect("there are members");
        let copies = most.iter().map(|id| Ok((*id, self.members[id].copy(self.rng)?)));
        let copies: Vec<_> = copies.collect::<Result<_, Violation>>()?;
        if self.rng.bool() {
            // Both histories then have a term of the same number.
            self.members.values_mut().for_each(|member| member.running = None);
            self.start(ids)?;
            self.pass(SETTLE_TICKS)?;
        }
        let (before, after) = (self.rng.u64(2..20), self.rng.u64(2..40));
        self.write(before)?;
        self.members.values_mut().for_each(|member| member.running = None);
        self.members.extend(copies);
        if self.rng.u8(..3) == 0 {
            most.iter().for_each(|id| self.wipe(*id, ids));
        }
        self.start(most)?;
        self.pass(SETTLE_TICKS)?;
        let Some(leader) = self.leader() else { return Ok(()) };
        self.write(after)?;
        self.start(ids)?;
        self.write(SETTLE_TICKS)?;
        for (one, other) in [(last, leader), (leader, last)] {
            if !self.running(one).consensus.repair_status().other_histories.contains(&other) {
                return Err(format!("{one} does not report that {other} has another history"));
            }
        }
        rare.add(Rare::HistoriesKeptApart);
        Ok(())
    }

    fn config(&mut self, id: MemberId) -> Config {
        Config { auto_repair: true, ..Config::new(CLUSTER, id, self.rng.u64(..)) }
    }

    fn wipe(&mut self, id: MemberId, founders: &[MemberId]) {
        let row = |id: &MemberId| {
            (*id, MemberRow { id: id.0, ..MemberRow::default() }.encode_to_vec().into())
        };
        let (config, rows) = (self.config(id), founders.iter().map(row).collect::<Vec<_>>());
        self.members.insert(id, Member::new(&config, bootstrap(&config, 99, &rows), 0, self.rng));
    }

    /// Starts those of these members that do not run, and connects them all.
    fn start(&mut self, ids: &[MemberId]) -> Result<(), Violation> {
        for &id in ids {
            let config = self.config(id);
            let member = self.members.get_mut(&id).expect("it exists");
            if member.running.is_none() {
                let replayed =
                    member.start(config, self.now_ms, &mut Counts::default(), self.rng)?;
                self.applied.insert(id, Vec::new());
                self.check_applied(id, replayed.entries)?;
            }
        }
        for &from in ids {
            for &to in ids.iter().filter(|to| **to != from) {
                let handshake = self.members[&from].handshake(to);
                self.drive(to, ConsensusInput::Connected { from, handshake })?;
            }
        }
        Ok(())
    }

    /// One put in each tick.
    fn write(&mut self, ticks: u64) -> Result<(), Violation> {
        for _ in 0..ticks {
            let (key, value) = (Bytes::from_static(KEY), self.now_ms.to_string().into());
            self.propose(Operation::Put(Put { key, value, ..Put::default() }))?;
            self.pass(1)?;
        }
        Ok(())
    }

    fn propose(&mut self, operation: Operation) -> Result<(), Violation> {
        let Some(leader) = self.leader() else { return Ok(()) };
        let running = self.members.get_mut(&leader).and_then(|it| it.running.as_mut());
        let request = running.expect("it leads").next_request();
        let command = Command::of_member(request, operation).encode_to_vec().into();
        self.drive(leader, ConsensusInput::Propose { request, command })
    }

    fn pass(&mut self, ticks: u64) -> Result<(), Violation> {
        for _ in 0..ticks {
            self.now_ms += HEARTBEAT_MS;
            for id in (1..=self.members.len() as u64).map(MemberId) {
                self.drive(id, ConsensusInput::Tick)?;
                while let Some((from, to, message)) = self.messages.pop_front() {
                    if let Ok(PeerMessage::Consensus(message)) = PeerMessage::decode(&message) {
                        self.drive(to, ConsensusInput::Peer { from, message })?;
                    }
                }
            }
        }
        Ok(())
    }

    fn drive(&mut self, id: MemberId, input: ConsensusInput) -> Result<(), Violation> {
        let Some(member) = self.members.get_mut(&id).filter(|it| it.running.is_some()) else {
            return Ok(());
        };
        let mut applied = Vec::new();
        let ran = member.run_without_delays(self.now_ms, input, self.rng, |output| match output {
            ConsensusOutput::Send { to, message, .. } => {
                self.messages.push_back((id, *to, message.clone()))
            }
            ConsensusOutput::Apply(entries) => applied.extend_from_slice(entries),
            _ => {}
        });
        ran.map_err(|error| format!("{id} stops after a restore: {error}"))?;
        self.check_applied(id, applied)
    }

    /// A put follows the same entries, whichever member applies it.
    fn check_applied(
        &mut self,
        id: MemberId,
        entries: Vec<CommittedEntry>,
    ) -> Result<(), Violation> {
        let applied = self.applied.entry(id).or_default();
        for CommittedEntry { index, term, payload } in entries {
            let content = if let Payload::Batch(batch) = payload { batch } else { Bytes::new() };
            applied.push((term.0, content.clone()));
            let is_put = content.windows(KEY.len()).any(|window| window == KEY);
            if is_put && self.prefixes.entry(content).or_insert_with(|| applied.clone()) != applied
            {
                return Err(format!(
                    "{id} applies {index} of one history after the entries of another"
                ));
            }
        }
        Ok(())
    }

    fn running(&self, id: MemberId) -> &Running {
        self.members[&id].running.as_ref().expect("it was started")
    }

    fn leader(&self) -> Option<MemberId> {
        let leads =
            |member: &&Member| member.running.as_ref().is_some_and(|it| it.status.is_leader);
        self.members.values().find(leads).map(|member| member.id)
    }

    /// Whether most voters run without a fence.
    fn has_quorum(&self) -> bool {
        let votes = |it: &&Member| {
            it.id.0 <= self.voters && it.running.is_some() && it.directory.fence.is_none()
        };
        self.members.values().filter(votes).count() as u64 * 2 > self.voters
    }
}
