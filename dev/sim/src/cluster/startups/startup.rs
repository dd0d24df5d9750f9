//! The shell of a simulated process: it carries out the steps of [`decide`], and may be killed before each, and within a move.

use bytes::Bytes;
use prost::Message as _;
use replication::consensus::{self, Config};
use replication::identity::{has_bootstrapped_again, has_no_writes};
use replication::known_peers::KnownPeers;
use replication::messages::ConsensusInput;
use replication::places::{MemberResponse, Response, is_untouched};
use replication::repair::{Directory, Wait};
use start_plan::{
    Ask, Entry, Fault, Files, InitialState, Loading, Log, Purpose, Reason, Replay, Replayed, Round,
    Sender, Step, decide, objections,
};
use state::members::Member as MemberRow;
use state::repair::{Cause, DirectoryId};
use state::{ClusterId, FormatLevel, MemberId};

use super::ledger::Accepted;
use super::machine::{Process, READ_ONLY, Room, Startup, Volume, founder_id, name, url};
use super::scripts::describe_step;
use super::site::Site;
use crate::checks::Violation;
use crate::cluster::member::{Member, Refusal};
use crate::cluster::report::Counts;

/// A startup with more steps in a row has no end.
const STEPS_MAX: usize = 40;
const SALT: u32 = 99;

impl Site {
    /// Takes steps until the process waits, runs or ends, or until others have their turn.
    pub(super) fn advance(&mut self, at: usize) -> Result<(), Violation> {
        let is_retried =
            matches!(self.machines[at].process, Process::Stopped(_)) && self.rng.u8(..10) == 0;
        if is_retried || matches!(self.machines[at].process, Process::Restarting) {
            let machine = &mut self.machines[at];
            let (found, flags) =
                (machine.inspect(), machine.flags(self.founders, DirectoryId(self.rng.u64(1..))));
            machine.process = Process::Starting(Box::new(Startup {
                found,
                flags,
                round: None,
                has_met_data: false,
                waiting: None,
                plan: None,
            }));
        }
        for _ in 0..STEPS_MAX {
            let Process::Starting(startup) = &mut self.machines[at].process else { return Ok(()) };
            let step = decide(&startup.found, &startup.flags, startup.round.as_ref());
            let (waits, was_waiting) = (matches!(step, Step::Wait(_)), startup.waiting.take());
            if !waits || was_waiting.is_none() {
                tracing::debug!(at_ms = self.now_ms, machine = at + 1, ?step);
                if self.is_killed(at) {
                    return Ok(());
                }
            }
            self.record(|| Some(format!("{} {}", name(at), describe_step(&step)?)));
            self.carry_out(at, step)?;
            if waits || self.has_kills && self.rng.bool() {
                return Ok(());
            }
        }
        Err(format!("the startup of {} has no end", name(at)))
    }

    fn is_killed(&mut self, at: usize) -> bool {
        let is_killed = self.has_kills && self.rng.u8(..8) == 0;
        if is_killed {
            self.machines[at].restart();
        }
        is_killed
    }

    fn carry_out(&mut self, at: usize, step: Step) -> Result<(), Violation> {
        let is_read_only = self.machines[at].is_read_only;
        match step {
            Step::Enter(Entry { admission: Some(_), .. }) if is_read_only => {
                return Err(format!("{} is admitted, and cannot create a log", name(at)));
            }
            Step::Bootstrap | Step::Enter(_) | Step::MarkSuperseded(_) if is_read_only => {
                self.stop(at, Reason::Unwritable(READ_ONLY.to_owned()));
            }
            Step::Ask(ask) => return self.ask(at, &ask),
            Step::Wait(waiting) => {
                let startup = self.startup(at);
                if let (Some(round), Some(_)) = (&startup.round, waiting.without_data) {
                    startup.found.objections = objections(&startup.found, &startup.flags, round);
                }
                let ask = startup.waiting.insert(waiting).ask.clone();
                if !is_read_only {
                    self.machines[at].objections = self.startup(at).found.objections.clone();
                }
                return self.ask(at, &ask);
            }
            Step::Load { replay, may_repair } => return self.load(at, replay, may_repair),
            Step::Serve(_) => return self.serve(at),
            Step::Stop(reason) => self.stop(at, reason),
            Step::Bootstrap => self.bootstrap(at)?,
            Step::Enter(entry) => self.enter(at, entry),
            Step::FinishMove => self.finish_move(at),
            Step::MarkSuperseded(proof) => {
                self.mark(at, &proof.into());
                self.startup(at).round = None;
            }
            Step::LeaveEpoch => (self.machines[at].volume, self.startup(at).round) = (None, None),
            Step::Fence => {
                let Volume { member, files, .. } = self.volume(at);
                (member.directory, files.outdated) = (Directory::fenced(Cause::Outdated), None);
            }
            Step::GiveUpState => self.give_up_state(at),
            Step::TakeOver | Step::Discover | Step::Convert | Step::Restart => {
                return Err(format!("nothing here leads to {step:?}"));
            }
        }
        let found = self.machines[at].inspect();
        if let Process::Starting(startup) = &mut self.machines[at].process {
            startup.found = found;
        }
        Ok(())
    }

    /// Records a proof against the directory, and ends the process.
    pub(super) fn stop(&mut self, at: usize, reason: Reason) {
        self.mark(at, &reason);
        // The operator takes the flag back.
        self.machines[at].is_forced = false;
        self.machines[at].end(Process::Stopped(reason));
    }

    fn mark(&mut self, at: usize, reason: &Reason) {
        if let Reason::Outdated(_) | Reason::Superseded(_) = reason {
            let Volume { member, files, .. } = self.volume(at);
            (member.running, files.outdated) = (None, Some(reason.to_string()));
            files.is_superseded |= matches!(reason, Reason::Superseded(_));
        }
    }

    fn bootstrap(&mut self, at: usize) -> Result<(), Violation> {
        let has_data = self.machines[..self.founders]
            .iter()
            .any(|it| it.volume.as_ref().is_some_and(|it| !it.keys.is_empty()));
        let startup = self.startup(at);
        if startup.has_met_data || has_data && startup.flags.state == InitialState::Auto {
            return Err(format!("{} bootstraps beside the data of its cluster", name(at)));
        }
        let founder = startup.flags.founder.clone()?;
        let row = |row: MemberRow| (row.member_id(), Bytes::from(row.encode_to_vec()));
        let rows: Vec<_> =
            self.machines[at].listed.iter().map(|slot| row(founder_row(*slot))).collect();
        let config = self.config(founder.cluster, founder.member);
        let member =
            Member::new(&config, consensus::bootstrap(&config, SALT, &rows), 0, &mut self.rng);
        self.machines[at].volume = Some(Volume {
            excuse: Some(Accepted::MajorityBootstraps),
            ..Volume::new(member, Log::Sound)
        });
        Ok(())
    }

    fn enter(&mut self, at: usize, Entry { cluster, member, admission, members }: Entry) {
        if let Some(volume) = self.machines[at].volume.as_mut().filter(|it| !it.files.is_superseded)
        {
            volume.moving = Some((
                volume.member.directory.fence.unwrap_or(Cause::LogDamaged),
                DirectoryId::MISSING,
            ));
            if self.is_killed(at) {
                return;
            }
            self.finish_move(at);
            if self.is_killed(at) {
                return;
            }
        }
        let mut volume = self.empty_volume(at, cluster, member, Log::Sound);
        if let Some((cause, id)) = admission {
            volume.files.peers = KnownPeers::new(&members);
            volume.files.level = FormatLevel::REPAIR;
            volume.member.directory = Directory { id, ..Directory::fenced(cause) };
        }
        self.machines[at].volume = Some(volume);
    }

    fn finish_move(&mut self, at: usize) {
        self.note_move(at);
        let old = self.volume(at);
        let (files, (cause, id)) = (old.files.clone(), old.moving.expect("there is a plan"));
        let mut new = self.empty_volume(at, files.cluster, files.member, Log::Unborn);
        (new.files.peers, new.files.level) = (KnownPeers::new(&files.peers.members), files.level);
        new.member.directory = Directory { id, ..Directory::fenced(cause) };
        self.machines[at].volume = Some(new);
    }

    /// A log that is not mounted stays where it is.
    fn empty_volume(
        &mut self,
        at: usize,
        cluster: ClusterId,
        member: MemberId,
        log: Log,
    ) -> Volume {
        let old = self.machines[at].volume.take().filter(|it| it.member.id == member);
        let config = self.config(cluster, member);
        let member = Member::new(&config, consensus::join(&config, SALT), 0, &mut self.rng);
        Volume {
            unmounted: old.and_then(|it| Some((it.unmounted?.0, true))),
            ..Volume::new(member, log)
        }
    }

    fn give_up_state(&mut self, at: usize) {
        let Volume { member, files, keys, old_keys, is_rotten, has_damaged_value, .. } =
            self.volume(at);
        keys.clear();
        (*old_keys, *is_rotten, *has_damaged_value) = (None, false, false);
        member.drop_state();
        (member.lost, files.is_giving_up_state) =
            (Some((files.peers.clone(), Cause::NoRoom)), false);
    }

    fn load(&mut self, at: usize, replay: Replay, may_repair: bool) -> Result<(), Violation> {
        let is_state_lost = replay == Replay::StateLost;
        let (Files { cluster, member: id, .. }, is_forced) =
            (self.found(at).clone(), self.machines[at].is_forced);
        let (mut config, machine) = (self.config(cluster, id), &mut self.machines[at]);
        machine.objections.clear();
        let Volume { member, files, was_forced, is_rotten, keys, old_keys, .. } =
            machine.volume.as_mut().expect("it has files");
        (config.was_forced, config.recorded_term, member.is_alone) =
            (is_forced || *was_forced, files.peers.term, is_forced);
        files.is_giving_up_state = false;
        if is_state_lost && *is_rotten {
            member.drop_state();
            old_keys.get_or_insert(std::mem::take(keys));
        }
        if member.lost.as_ref().is_none_or(|(_, cause)| *cause != Cause::NoRoom) {
            let lacks_snapshot = may_repair && member.continues_after_snapshot();
            member.lost = (is_state_lost && !member.has_whole_log() || lacks_snapshot)
                .then(|| (files.peers.clone(), Cause::DataDamaged));
        }
        member.defers_replay = replay == Replay::Deferred;
        let fills_disk = machine.room != Room::Plenty
            && replay == Replay::Now
            && member.lost.is_none()
            && !is_forced
            && self.rng.bool();
        let started = match (*is_rotten && !is_state_lost)
            .then_some(Fault::StateDamaged)
            .or(fills_disk.then_some(Fault::DiskFull))
        {
            Some(fault) => Err(Refusal { text: format!("{fault:?}"), fault: Some(fault) }),
            None => member.start(config, self.now_ms, &mut Counts::default(), &mut self.rng),
        };
        let loading = match started.map(|it| (it, member.running.as_ref().expect("it has started")))
        {
            Ok(_) if !member.has_state() => Loading::Done(Replayed::default()),
            Ok((started, running)) => Loading::Done(running.replayed(started.forced_at)),
            Err(Refusal { text, fault: Some(fault) }) => Loading::Failed(fault, text.into()),
            Err(Refusal { text, fault: None }) => {
                self.stop(at, Reason::Damage(text));
                return Ok(());
            }
        };
        self.startup(at).round.take_if(|_| matches!(loading, Loading::Done(_)));
        let files = self.found(at);
        (files.loading, files.remedied) =
            (loading, files.remedied.max(is_state_lost.then_some(Fault::StateLost)));
        Ok(())
    }

    fn serve(&mut self, at: usize) -> Result<(), Violation> {
        let machine = &mut self.machines[at];
        (machine.process, machine.rejoins) = (Process::Running, false);
        if std::mem::take(&mut machine.is_forced) {
            self.has_given_up_writes = true;
            let volume = self.volume(at);
            if volume.keys.is_empty() && volume.excuse == Some(Accepted::MajorityBootstraps) {
                return Err(format!("{} has never had data, and removes the others", name(at)));
            }
            (volume.was_forced, volume.excuse) = (true, Some(Accepted::Forced));
            (volume.files.outdated, volume.files.is_superseded) = (None, false);
        }
        self.check_progress(at)?;

        let volume = self.volume(at);
        volume.record_peers();
        volume.keys.extend(volume.member.running.iter().flat_map(|it| it.keys()));
        for other in (0..self.machines.len()).filter(|other| *other != at) {
            self.connect(at, other)?;
            self.connect(other, at)?;
        }
        Ok(())
    }

    /// What the member does that has bootstrapped although its cluster exists.
    pub(super) fn end_second_bootstrap(&mut self, at: usize) -> Result<(), Violation> {
        let machine = &self.machines[at];
        let Some((volume, running)) = machine.active().zip(machine.running()) else {
            return Ok(());
        };
        let status = running.consensus.repair_status();
        if volume.files.was_restored
            || volume.was_forced
            || !has_bootstrapped_again(&status, running.applier.state().reader())
        {
            return Ok(());
        }
        let (cluster, flags) =
            (volume.member.cluster, machine.flags(self.founders, DirectoryId::MISSING));
        let round = self.round(at, &Ask::new(Purpose::Bootstrap, flags.others.keys()))?;
        if let Some(place) = round.place_of_founder(cluster, self.volume(at).member.id) {
            self.start_over(at, KnownPeers::new(&place.report.members), DirectoryId::MISSING);
        }
        Ok(())
    }

    pub(super) fn start_over(&mut self, at: usize, peers: KnownPeers, next: DirectoryId) {
        let volume = self.volume(at);
        (volume.files.peers, volume.moving) = (peers, Some((Cause::Empty, next)));
        self.machines[at].restart();
    }

    fn ask(&mut self, at: usize, ask: &Ask) -> Result<(), Violation> {
        let round = self.round(at, ask)?;
        let has_data = |other: usize| {
            let machine = &self.machines[other];
            let has_run = |it: &Volume| {
                !it.keys.is_empty() && it.excuse.is_none_or(|it| it == Accepted::Restored)
                    || it.old_keys.is_some()
            };
            (machine.running().is_some() || machine.waiting().is_some())
                && machine.volume.as_ref().is_some_and(has_run)
        };
        let has_met_data = ask.urls.iter().filter_map(|url| self.listener(url)).any(has_data);
        let startup = self.startup(at);
        (startup.round, startup.has_met_data) = (Some(round), has_met_data);
        Ok(())
    }

    fn round(&mut self, at: usize, ask: &Ask) -> Result<Round, Violation> {
        let mut round = Round::new(ask.purpose, [].into(), &[]);
        for url in &ask.urls {
            let other = self.listener(url);
            let response = other.map(|other| self.respond(other, at, ask)).transpose()?.flatten();
            if let Some(machine) =
                other.map(|other| &self.machines[other]).filter(|_| response.is_some())
            {
                let member = machine.active().map_or(founder_id(machine.slot), |it| it.member.id);
                round.senders.insert(url.clone(), Sender { name: name(machine.slot), member });
            }
            round
                .responses
                .insert(url.clone(), response.unwrap_or(Response::Silent(String::new())));
        }
        let (machine, own) = (&self.machines[at], [url(self.machines[at].slot)]);
        for (other, response) in &round.responses {
            let Response::Member(it) = response else { continue };
            let (rows, count) = (&it.report.members, machine.listed.len());
            let row = rows.iter().find(|row| row.peer_urls == own && rows.len() == count);
            round.fits.insert(other.clone(), row.map(MemberRow::member_id).ok_or_else(String::new));
        }
        Ok(Round {
            senders: round.senders,
            fits: round.fits,
            ..Round::new(ask.purpose, round.responses, &own)
        })
    }

    /// `None` if no process listens.
    fn respond(
        &mut self,
        at: usize,
        asking: usize,
        ask: &Ask,
    ) -> Result<Option<Response>, Violation> {
        if let Some((_, waiting)) = self.machines[at].waiting() {
            return Ok(Some(waiting.without_data.map_or(Response::Waiting, Response::NoData)));
        }
        if ask.purpose == Purpose::Standby && self.barrier(at)? {
            self.add(at, self.machines[asking].slot, true)?;
        }
        let cluster = self.machines[at].active().map(|it| it.member.cluster);
        let application = ask
            .application
            .filter(|it| self.machines[at].leads() && Some(it.cluster_id()) == cluster);
        let is_at_url =
            application.is_some_and(|it| self.listener_of(it.member_id()) == Some(asking));
        if let Some(application) = application.filter(|_| is_at_url) {
            self.drive(at, ConsensusInput::Application(application))?;
        }
        let has_quorum = ask.purpose == Purpose::Place && self.barrier(at)?;
        let Some((volume, running)) = self.machines[at].active().zip(self.machines[at].running())
        else {
            return Ok(None);
        };
        let (mut response, state) =
            (MemberResponse::of(volume.member.report().expect("it runs")), running.applier.state());
        response.has_keys = state.revision() > state::Revision::FIRST;
        if ask.purpose == Purpose::Place {
            let mut position = running.consensus.position();
            if is_untouched(&position)
                && has_no_writes(state.reader())
                && running.consensus.repair_status().cause.is_none()
            {
                return Ok(Some(Response::NoData(volume.member.cluster)));
            }
            position.verdicts.extend(
                application
                    .filter(|_| !is_at_url)
                    .map(|it| (it.directory.directory, Wait::PeerUrl.into())),
            );
            (response.has_quorum, response.position) = (has_quorum, Some(position));
            response.has_entry = ask.question.has_entry(state.tables(), state.applied());
            response.has_removal = ask.question.has_removal(state.tables());
        }
        Ok(Some(Response::Member(Box::new(response))))
    }

    /// Small segments and no log for followers, so that a member which is behind needs a snapshot.
    pub(super) fn config(&mut self, cluster: ClusterId, member: MemberId) -> Config {
        let config = Config::new(cluster, member, self.rng.u64(..));
        Config {
            auto_repair: true,
            election_ticks: 5,
            segment_bytes: 500,
            follower_log_bytes_max: 0,
            cached_log_bytes: 0,
            sole_voter_wait_ms: 200,
            ..config
        }
    }

    fn startup(&mut self, at: usize) -> &mut Startup {
        let Process::Starting(startup) = &mut self.machines[at].process else {
            unreachable!("it takes a step")
        };
        startup
    }

    fn found(&mut self, at: usize) -> &mut Files {
        self.startup(at).found.files.as_mut().expect("the step is for a directory that exists")
    }
}

pub(super) fn founder_row(slot: usize) -> MemberRow {
    MemberRow { id: founder_id(slot).0, peer_urls: vec![url(slot)], ..MemberRow::default() }
}
