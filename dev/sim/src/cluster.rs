//! A cluster in one thread: real members on simulated disks, networks and clocks, driven by one seed.
//!
//! ```text
//!  events by time ─▶ Tick, Message, Disk, Apply, Client, Fault, … ─▶ Consensus and Applier of a member ─▶ new events
//!                                                                                  └▶ checks
//! ```
//!
//! For a time clients work while members crash and links fail. Then everything heals: the cluster must go on, and all members
//! must end with the same data. The members are the real machines; everything around them is simulated.

mod bandwidth;
#[cfg(test)]
mod busy_link;
mod clients;
mod clocks;
mod connections;
mod disaster;
mod epochs;
mod faults;
mod impostor;
mod keyspaces;
mod lease_holders;
#[cfg(test)]
mod lease_trials;
mod liveness_trials;
mod member;
mod membership;
mod network;
#[cfg(test)]
mod no_room;
mod outputs;
mod planted;
mod recover_command;
mod recovery;
mod region_trials;
mod regions;
mod releases;
mod report;
mod restores;
mod route;
mod scenarios;
mod settings;
mod snapshots;
pub mod startups;
#[cfg(test)]
mod stop_trials;
mod thin_link;
mod undelayed;
mod verdict;
mod volumes;
mod watchers;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use fastrand::Rng;
use prost::Message as _;
use replication::consensus::{Config, bootstrap, join};
use replication::messages::{ConsensusInput, LogWrite};
use replication::wal::LogRange;
use state::members::Member as MemberRow;
use state::{ClusterId, KeyspaceId, MemberId, RequestId};

use crate::checks::Violation;
use crate::checks::committed::CommittedLog;
use crate::checks::durability::Durability;
use crate::checks::keyspace_ids::KeyspaceIds;
use crate::checks::leaders::Leaders;

use clients::Client;
use epochs::Epochs;
use impostor::Impostor;
use keyspaces::Observed;
use lease_holders::{LeaseHolder, LeaseRequest};
use member::{Member, Replayed};
use network::Network;
pub use planted::Planted;
use regions::RegionOperator;
pub use regions::Regions;
pub use report::{Counts, Fault, Rare, Report};
use settings::{CLUSTER, HEARTBEAT_MS, config};
pub use settings::{NetworkFaults, Settings};
use snapshots::Transfer;
use volumes::Volumes;
use watchers::Watcher;

/// Events in one millisecond: with more, time would never go on.
const EVENTS_PER_MS_MAX: u64 = 100_000;

/// Runs one seed.
///
/// # Errors
/// A promise was broken; the text says which.
pub fn run(seed: u64) -> Result<Report, Violation> {
    let mut rng = Rng::with_seed(seed);
    let settings = Settings::new(&mut rng);
    run_with(settings, rng)
}

/// Runs with these settings.
///
/// # Errors
/// See [`run`].
pub fn run_with(settings: Settings, rng: Rng) -> Result<Report, Violation> {
    let mut cluster = Cluster::new(settings, rng)?;
    cluster.run_until(cluster.settings.faulty_ms)?;
    if cluster.settings.faults.contains(&Fault::Disaster) {
        cluster.suffer_disaster()?;
    }
    cluster.recover()?;
    if cluster.settings.faults.contains(&Fault::RestoredVolumes) {
        cluster.report.faults.add(Fault::RestoredVolumes);
        restores::run(&mut cluster.rng, &mut cluster.report.rare)?;
    }
    cluster.judge()
}

/// An event of a member is void once that member has been started again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Run {
    member: MemberId,
    run: u64,
}

#[derive(Debug)]
enum Event {
    Tick(Run),
    /// The log disk works on its writes.
    Disk(Run),
    /// The applier looks at its inbox.
    Apply(Run),
    /// Old entries are read from the log.
    Fetch(Run, LogRange),
    Message {
        from: MemberId,
        to: MemberId,
        message: Bytes,
    },
    /// The link with a bandwidth has worked for a millisecond.
    Link,
    /// A part of a snapshot arrives.
    Snapshot(Box<Transfer>),
    /// A member that has stopped starts again.
    Start(MemberId),
    /// A member connects to another one.
    Connect(Run, MemberId),
    /// The report of another member arrives.
    Report(Run, ConsensusInput),
    /// A heartbeat interval of the impostor has passed.
    Impostor,
    /// A member learns something about itself or another one.
    Tell(MemberId, ConsensusInput),
    Client(usize),
    Watcher(usize),
    LeaseHolder(usize),
    Fault,
    /// A member crashes soon after its start.
    Crash(Run),
    LinksHeal,
    DiskHasRoom(MemberId),
    Admin,
    /// The operator looks after the keyspaces.
    Keyspaces,
    /// A member whose log is damaged is replaced, step by step.
    Replace,
    /// The operator looks after the repairs.
    Repairs,
    /// The operator looks after the regions.
    Regions,
    PowerReturns,
    /// The operator stops the members of a recovery that another one has replaced.
    Fence,
}

struct Cluster {
    settings: Settings,
    rng: Rng,
    now_ms: u64,
    events: BTreeMap<EventOrder, Event>,
    event_count: u64,
    /// The numbers of those that wait for the end of a pause.
    postponed: BTreeSet<u64>,
    /// Events in the present millisecond.
    events_now: u64,
    members: BTreeMap<MemberId, Member>,
    network: Network,
    clients: Vec<Client>,
    watchers: Vec<Watcher>,
    lease_holders: Vec<LeaseHolder>,
    requests: BTreeMap<(MemberId, RequestId), Waiting>,
    observed: BTreeMap<KeyspaceId, Observed>,
    /// Clients begin no request after this time.
    clients_end_ms: u64,
    /// When the last leader was elected.
    elected_ms: u64,
    next_number: u64,
    is_healed: bool,
    healed_ms: u64,
    /// Members without power.
    down: BTreeSet<MemberId>,
    region_operator: RegionOperator,
    epochs: Epochs,
    /// Members that [`Event::Fence`] stops.
    fenced: BTreeSet<MemberId>,
    /// A member that has to be replaced.
    damaged: Option<MemberId>,
    /// A member that must be in the cluster at the end.
    newcomer: Option<MemberId>,
    /// Members that the administrator has asked to remove.
    removals: BTreeSet<MemberId>,
    impostor: Option<Impostor>,
    volumes: Volumes,
    /// Older copies of the directories of members.
    copies: BTreeMap<MemberId, Member>,
    /// The operator has asked to raise the format level, and installs no older release any more.
    has_finalized: bool,
    /// Members of the healed cluster that have not taken a write yet.
    unprobed: BTreeSet<MemberId>,
    /// A broken promise that was found where no error can be returned.
    broken: Option<Violation>,
    committed: CommittedLog,
    keyspace_ids: KeyspaceIds,
    durability: Durability,
    leaders: Leaders,
    report: Report,
}

/// Who waits for the answer to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Waiting {
    Client(usize),
    Lease(LeaseRequest),
    Admin,
    /// A write that shows that a member of the healed cluster takes writes.
    Probe,
}

/// Events happen by time, and in the order in which they were added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct EventOrder {
    due_ms: u64,
    number: u64,
}

impl Cluster {
    fn new(settings: Settings, rng: Rng) -> Result<Cluster, Violation> {
        let ids: Vec<MemberId> = (1..=settings.members).map(MemberId).collect();
        let mut cluster = Cluster {
            now_ms: 0,
            events: BTreeMap::new(),
            event_count: 0,
            postponed: BTreeSet::new(),
            events_now: 0,
            members: BTreeMap::new(),
            network: Network::default(),
            clients: (0..settings.clients).map(|_| Client::default()).collect(),
            watchers: (0..settings.watchers).map(|at| Watcher::new(&settings, at)).collect(),
            lease_holders: (0..settings.leases).map(|_| LeaseHolder::default()).collect(),
            requests: BTreeMap::new(),
            observed: BTreeMap::new(),
            clients_end_ms: u64::MAX,
            elected_ms: 0,
            next_number: 0,
            is_healed: false,
            healed_ms: 0,
            down: BTreeSet::new(),
            region_operator: RegionOperator::default(),
            epochs: Epochs::default(),
            fenced: BTreeSet::new(),
            damaged: None,
            newcomer: None,
            removals: BTreeSet::new(),
            impostor: None,
            volumes: Volumes::default(),
            copies: BTreeMap::new(),
            has_finalized: false,
            unprobed: BTreeSet::new(),
            broken: None,
            committed: CommittedLog::default(),
            keyspace_ids: KeyspaceIds::default(),
            durability: Durability::default(),
            leaders: Leaders::default(),
            report: Report::default(),
            settings,
            rng,
        };
        cluster.durability.add_membership(ids.clone());
        ids.iter().for_each(|id| cluster.add_member(*id));
        for id in ids {
            cluster.start(id)?;
            if cluster.happens(Fault::OlderCopy, 2) {
                cluster.copy_directory(id)?;
            }
        }
        cluster.start_actors();
        Ok(cluster)
    }

    fn start_actors(&mut self) {
        (0..self.clients.len()).for_each(|at| self.after(at as u64, Event::Client(at)));
        (0..self.watchers.len()).for_each(|at| self.after(at as u64, Event::Watcher(at)));
        (0..self.lease_holders.len()).for_each(|at| self.after(at as u64, Event::LeaseHolder(at)));
        self.after(1_000, Event::Fault);
        if self.settings.changes_membership {
            self.after(self.settings.admin_ms.min(3_000), Event::Admin);
        }
        if self.settings.has_keyspaces {
            self.after(1, Event::Keyspaces);
        }
        if self.settings.faults.contains(&Fault::LostVolume) {
            self.after(1, Event::Repairs);
        }
        self.after(1, Event::Regions);
    }

    fn after(&mut self, delay_ms: u64, event: Event) {
        self.event_count += 1;
        self.events
            .insert(EventOrder { due_ms: self.now_ms + delay_ms, number: self.event_count }, event);
    }

    /// A delay of up to `max_ms`.
    fn delay(&mut self, max_ms: u64) -> u64 {
        self.rng.u64(..=max_ms)
    }

    fn run_until(&mut self, end_ms: u64) -> Result<(), Violation> {
        while let Some(entry) =
            self.events.first_entry().filter(|entry| entry.key().due_ms <= end_ms)
        {
            let (EventOrder { due_ms: time, number }, event) = entry.remove_entry();
            if time > self.now_ms {
                self.events_now = 0;
            }
            self.events_now += 1;
            if self.events_now > EVENTS_PER_MS_MAX {
                return Err(format!("no end of events at {time} ms, the last is {event:?}"));
            }
            self.now_ms = time;
            self.postponed.remove(&number);
            self.report.events += 1;
            self.note(&[time, number]);
            match self.paused_until(&event) {
                Some(until) => {
                    self.after(until - time, event);
                    self.postponed.insert(self.event_count);
                }
                None => self.handle(event)?,
            }
            if let Some(broken) = self.broken.take() {
                return Err(broken);
            }
        }
        self.now_ms = end_ms;
        Ok(())
    }

    fn handle(&mut self, event: Event) -> Result<(), Violation> {
        match event {
            Event::Tick(run) if self.is_current(run) => self.tick(run),
            Event::Report(run, report) if self.is_current(run) => {
                self.consensus(run.member, report)
            }
            Event::Disk(run) if self.is_current(run) => self.disk(run),
            Event::Apply(run) if self.is_current(run) => self.applier(run),
            Event::Fetch(run, range) if self.is_current(run) => self.fetch(run, &range),
            Event::Connect(run, to) if self.is_current(run) => self.connect_members(run, to),
            Event::Tick(_) | Event::Disk(_) | Event::Apply(_) => Ok(()),
            Event::Fetch(..) | Event::Connect(..) | Event::Report(..) => Ok(()),
            Event::Message { from, to, message } => self.receive(from, to, &message),
            Event::Link => {
                self.advance_link();
                Ok(())
            }
            Event::Snapshot(transfer) => self.transfer(transfer),
            Event::Impostor => self.tick_impostor(),
            Event::Start(member) => self.start(member),
            Event::Tell(member, input) => self.consensus(member, input),
            Event::Client(client) => self.client(client),
            Event::Watcher(watcher) => self.watcher(watcher),
            Event::LeaseHolder(holder) => self.lease_holder(holder),
            Event::Fault => self.fault(),
            Event::Crash(run) => {
                self.crash_early(run);
                Ok(())
            }
            // The trials of the healed cluster cut links of their own.
            Event::LinksHeal if self.is_healed => Ok(()),
            Event::LinksHeal => {
                self.network.heal();
                Ok(())
            }
            Event::DiskHasRoom(member) => {
                self.member(member).disk.full = false;
                Ok(())
            }
            Event::Admin => self.admin(),
            Event::Keyspaces => self.operate_keyspaces(),
            Event::Repairs => self.operate_repairs(),
            Event::Replace => self.replace(),
            Event::Regions => self.operate_regions(),
            Event::PowerReturns => self.restore_power(),
            Event::Fence => {
                std::mem::take(&mut self.fenced).into_iter().for_each(|id| self.switch_off(id));
                Ok(())
            }
        }
    }

    fn is_current(&self, run: Run) -> bool {
        let member = self.members.get(&run.member);
        member.is_some_and(|member| member.running.is_some() && member.run == run.run)
    }

    /// Starts a member unless it runs or has gone for good.
    fn start(&mut self, id: MemberId) -> Result<(), Violation> {
        let member = &self.members[&id];
        if member.running.is_some()
            || member.is_retired
            || self.down.contains(&id)
            || self.is_displaced(id)
            || !self.may_start(id)?
        {
            return Ok(());
        }
        let member = self.members.get_mut(&id).expect("members are never forgotten");
        let mut config = config(CLUSTER, id, &mut self.rng);
        if self.settings.has_server_limits {
            config = Config::new(CLUSTER, id, config.seed);
        } else if self.settings.has_thin_link {
            thin_link::enlarge_queues(&mut config);
        }
        self.settings.planted.change_limits(&mut config);
        member.repeated_bytes_max = self.settings.repeated_bytes_max;
        config.auto_repair = true;
        config.election_ticks = self.settings.election_ticks;
        // Request ids contain the time of the start. After a stop the clock of the machine may show anything.
        let started_ms = self.rng.u64(..=u64::from(u32::MAX));
        let started = member.start(config, started_ms, &mut self.report.rare, &mut self.rng);
        if member.flipped.take().is_some() && started.is_err() {
            self.refused_to_start(id);
            return Ok(());
        }
        let Replayed { after, entries, confirmed, .. } = started?;
        for write in confirmed {
            self.durability.appended(id, &write);
            self.durability.persisted(id, write.number);
        }
        member.check_level(&entries)?;
        let run = Run { member: id, run: member.run };
        self.committed.goes_on_after(id, after.0);
        self.follow_lineage(id)?;
        self.committed.sent_to_applier(id, &entries)?;
        self.note_new_epoch(id)?;
        let running = self.members[&id].running.as_ref().expect("it has just started");
        self.durability.started(id, running.consensus.last_entry().index.0)?;
        self.after_commit()?;
        self.expose_copy(id);
        if !self.may_be_outdated(id) && !self.check_restart(id)? {
            return Ok(());
        }
        let first_tick = self.delay(HEARTBEAT_MS);
        self.after(first_tick, Event::Tick(run));
        self.crash_soon(run);
        for other in self.running().into_iter().filter(|other| *other != id) {
            self.after(2, Event::Connect(run, other));
            self.after(2, Event::Connect(self.run_of(other), id));
        }
        self.turn(id)
    }

    /// A new member that has been added to the cluster.
    fn create(&mut self, id: MemberId) {
        self.report.rare.add(Rare::MemberAdded);
        self.add_member(id);
        let delay = self.delay(2_000);
        self.after(delay, Event::Start(id));
    }

    fn add_member(&mut self, id: MemberId) {
        let first = self.first_write(id, CLUSTER).1;
        self.durability.appended(id, &first);
        self.durability.persisted(id, first.number);
        let mut member = self.new_member(id, CLUSTER);
        member.highest_level = self.choose_release();
        self.members.insert(id, member);
    }

    /// A member before its first startup.
    fn new_member(&mut self, id: MemberId, cluster: ClusterId) -> Member {
        let (config, first) = self.first_write(id, cluster);
        Member::new(&config, first, self.settings.clock_drift, &mut self.rng)
            .with_planted(self.settings.planted)
    }

    /// The first members bootstrap the cluster, and later ones join it.
    fn first_write(&mut self, id: MemberId, cluster: ClusterId) -> (Config, LogWrite) {
        let config = config(cluster, id, &mut self.rng);
        let row = |id| {
            let row =
                MemberRow { id, peer_urls: vec![format!("http://{id}")], ..MemberRow::default() };
            (MemberId(id), Bytes::from(row.encode_to_vec()))
        };
        let founders: Vec<_> = (1..=self.settings.members).map(row).collect();
        let is_founder = id.0 <= self.settings.members;
        let first = if is_founder { bootstrap(&config, 99, &founders) } else { join(&config, 99) };
        (config, first)
    }

    /// Whether an impostor runs instead of this member.
    fn is_displaced(&self, id: MemberId) -> bool {
        self.impostor.as_ref().is_some_and(|impostor| impostor.displaces(id))
    }

    /// What the clock of a member shows now.
    fn local_ms(&self, member: MemberId) -> u64 {
        self.members[&member].clock.at(self.now_ms)
    }

    fn running(&self) -> Vec<MemberId> {
        let running = self.members.values().filter(|member| member.running.is_some());
        running.map(|member| member.id).collect()
    }

    /// Those that serve clients: a member does so once it has joined.
    fn serving(&self) -> Vec<MemberId> {
        let has_joined = |member: &&Member| {
            let running = member.running.as_ref();
            running.is_some_and(|running| running.applier.state().applied().0 > 0)
        };
        self.members
            .values()
            .filter(has_joined)
            .map(|member| member.id)
            .filter(|id| self.is_in_present(*id))
            .collect()
    }

    fn leader(&self) -> Option<MemberId> {
        let running = self.members.values().filter_map(|member| {
            let status = member.running.as_ref()?.status;
            (status.is_leader && self.is_in_present(member.id)).then_some((status.term, member.id))
        });
        running.max().map(|(_, id)| id)
    }

    fn next_number(&mut self) -> u64 {
        self.next_number += 1;
        self.next_number
    }

    /// What follows from newly committed entries.
    fn after_commit(&mut self) -> Result<(), Violation> {
        let (now_ms, elected_ms) = (self.now_ms, self.elected_ms);
        for (keyspace, lease) in self.committed.keyspaces_mut().take_expired() {
            self.report.rare.add(Rare::LeaseExpired);
            let leases = &mut self.observed.entry(keyspace).or_default().leases;
            leases.elected(elected_ms);
            if self.is_healed {
                leases.nothing_fails_from(self.healed_ms);
            }
            leases.expired(lease, now_ms).map_err(|what| format!("{keyspace}: {what}"))?;
        }
        Ok(())
    }

    fn note(&mut self, words: &[u64]) {
        for word in words {
            // FNV-1a, by words.
            self.report.trace = (self.report.trace ^ word).wrapping_mul(0x100_0000_01b3);
        }
    }
}
