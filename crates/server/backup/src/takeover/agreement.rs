//! Runs the rehearsal, and carries out the steps of [`takeover_plan`], until this member converts or joins.
//!
//! ```text
//! the statuses of the others ─┐
//! the conversion ─────────────┤
//! its own URL ────────────────┼─▶ Findings ─▶ its status ─▶ next_step
//! its hashes ─▶ those of etcd ┘
//! ```
//!
//! The checks run side by side, so they add little to the time of the conversion. A member that can join at once runs none.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use config::Url;
use futures_util::future::{FutureExt as _, LocalBoxFuture, select_ok};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use member::peer::takeover::{Announcement, Neighbor, observe, probe};
use peer_dial::Dialer;
use state::MemberId;
use storage::etcd::EtcdHashes;
use takeover_plan::{Comparison, Findings, Span, Stage, Status, Step, Verdict, Wait, next_step};
use thread_group::task;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, timeout_at};

use super::conversion::Conversion;
use super::neighbors::{Neighbors, RESTART_TIME, peer_urls};
use super::{Outcome, REMOVED, Source, checks, users};

/// How often a member repeats in its log what it waits for.
const REMINDER_INTERVAL: Duration = Duration::from_secs(30);
/// The pause before a member tries its own URL again. The name of a new pod resolves only after a while.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// The pause before an etcd is asked again for a hash, for which it reads all its data.
const HASH_INTERVAL: Duration = Duration::from_secs(5);

/// The result of a check.
enum Event {
    Converted(Result<()>),
    Hashed(Result<EtcdHashes>),
    Probed(Result<()>),
    Compared(MemberId, checks::Comparison),
}

/// The request for the hash of an etcd.
#[derive(Clone, Copy, PartialEq, Eq)]
enum HashRequest {
    Sent,
    Failed(Instant),
    Done,
}

struct Agreement<'a> {
    source: &'a Arc<Source>,
    dialer: &'a Dialer,
    shown: &'a watch::Sender<Announcement>,
    own: Status,
    neighbors: Neighbors,
    responses: mpsc::Receiver<(usize, Neighbor)>,
    findings: Findings,
    is_rehearsing: bool,
    conversion: Option<Conversion>,
    hashes: Option<Arc<EtcdHashes>>,
    hash_requests: BTreeMap<MemberId, HashRequest>,
    /// An etcd that fails to send its hash counts as down.
    first_failures: BTreeMap<MemberId, Instant>,
    running: FuturesUnordered<LocalBoxFuture<'a, Event>>,
    logged: Option<(String, Instant)>,
}

pub(super) async fn agree(
    source: &Arc<Source>,
    dialer: &Dialer,
    shown: &watch::Sender<Announcement>,
) -> Result<Outcome> {
    let own = Status { stage: source.etcd().stage()?, ..source.member.status.clone() };
    let neighbors = Neighbors::new(&source.config, &own);
    let urls: Vec<Url> = neighbors.0.iter().map(|address| address.url.clone()).collect();
    let mut findings = Findings::default();
    findings.commit = source.member.commit;
    findings.users = Some(users::hashes(&*source.opened.backup.view)?);
    if let Err(objection) = source.check_objections() {
        findings.conversion = Verdict::Objects(objection.to_string());
    }
    let agreement = Agreement {
        source,
        dialer,
        shown,
        own,
        neighbors,
        responses: observe(dialer, &urls, source.config.raft.request_timeout()),
        findings,
        is_rehearsing: false,
        conversion: None,
        hashes: None,
        hash_requests: BTreeMap::new(),
        first_failures: BTreeMap::new(),
        running: FuturesUnordered::new(),
        logged: None,
    };
    agreement.run().await
}

impl Agreement<'_> {
    async fn run(mut self) -> Result<Outcome> {
        self.show_status();
        // A member that still runs with the data before a restore must be seen before the first step.
        let first_round = Instant::now() + self.source.config.raft.election / 2;
        while self.neighbors.0.iter().any(|address| address.neighbor.is_none())
            && let Ok(Some((position, neighbor))) =
                timeout_at(first_round, self.responses.recv()).await
        {
            self.hear(position, neighbor);
        }
        loop {
            match self.show_status() {
                Step::Removed => bail!(REMOVED),
                Step::Join => return Ok(Outcome::Join),
                Step::Convert(term) => {
                    // It may have been fenced and chosen before this startup.
                    if let Verdict::Objects(objection) = self.findings.conversion {
                        bail!(objection);
                    }
                    for part in
                        self.findings.unconfirmed().filter(|_| self.own.voters().count() > 1)
                    {
                        tracing::warn!(
                            "taking over the {part} of this member unconfirmed: no other member could compare them"
                        );
                    }
                    let conversion =
                        self.conversion.map_or_else(|| Conversion::start(self.source), Ok)?;
                    return Ok(Outcome::Convert(conversion, term));
                }
                Step::Record(stage) => self.record(stage)?,
                // There is nobody to show an objection to.
                Step::Wait(wait) if self.is_alone() && !matches!(wait, Wait::Rehearsal(_)) => {
                    bail!(wait)
                }
                Step::Wait(wait) => {
                    self.announce(&wait);
                    self.begin_rehearsal()?;
                    self.ask_etcd();
                    self.wait().await?;
                }
            }
        }
    }

    fn is_alone(&self) -> bool {
        self.neighbors.0.is_empty()
    }

    /// Returns the step that follows from it.
    fn show_status(&mut self) -> Step {
        let mut seen = self.neighbors.seen();
        // A request also fails when that member is being swapped, which its next responses show.
        let is_awaited = |id: &MemberId| {
            self.hash_requests.get(id) != Some(&HashRequest::Done)
                && self.first_failures.get(id).is_none_or(|at| at.elapsed() < RESTART_TIME)
        };
        seen.hashing = self.members_of_etcd().map(|(id, _)| id).filter(is_awaited).collect();
        let hash = |Span { compacted, revision }| {
            let hash = self.hashes.as_ref().and_then(|it| it.hash(compacted, revision));
            hash.expect("a shared span lies within that of this member")
        };
        self.own.rehearsal = Some(self.findings.update(&self.own, &seen, hash));
        seen.objections.clone_from(self.findings.objections());
        self.shown.send_modify(|shown| shown.status = Some(self.own.clone()));
        next_step(&self.own, &seen)
    }

    fn members_of_etcd(&self) -> impl Iterator<Item = (MemberId, &Url)> {
        self.neighbors.0.iter().filter_map(|address| match &address.neighbor {
            Some(Neighbor::Etcd(report)) if report.cluster == self.own.cluster => {
                Some((address.member?, &address.url))
            }
            _ => None,
        })
    }

    fn record(&mut self, stage: Stage) -> Result<()> {
        if self.own.stage == Stage::Waiting {
            // The disk may have filled during the wait, and a member that joins has not rehearsed.
            self.source.check_resources(self.conversion.is_some())?;
        }
        self.source.etcd().record(stage)?;
        self.own.stage = stage;
        match stage {
            Stage::Chose(member) => tracing::info!("chose the log of {member}"),
            _ => tracing::info!("etcd can no longer start with this directory"),
        }
        Ok(())
    }

    /// Logs a new reason, and an old one now and then.
    fn announce(&mut self, wait: &Wait) {
        let unreachable = self.neighbors.unreachable(&self.own);
        let is_sound = wait.lets_others_follow() && unreachable.is_none();
        let activity = format!("{wait}{}", unreachable.as_deref().unwrap_or_default());
        self.shown.send_modify(|shown| {
            (shown.activity, shown.lets_others_follow) = (activity.clone(), is_sound);
        });
        let repeated = self.logged.as_ref().filter(|(last, _)| *last == activity);
        if repeated.is_some_and(|(_, at)| at.elapsed() < REMINDER_INTERVAL) {
            return;
        }
        if wait.is_obstacle() {
            tracing::error!("{activity}");
        } else if matches!(wait, Wait::Majority { .. })
            || unreachable.is_some()
            || repeated.is_some()
        {
            tracing::warn!("{activity}");
        } else {
            tracing::info!("{activity}");
        }
        self.logged = Some((activity, Instant::now()));
    }

    fn begin_rehearsal(&mut self) -> Result<()> {
        if std::mem::replace(&mut self.is_rehearsing, true) {
            return Ok(());
        }
        self.probe_own_url(Duration::ZERO);
        if matches!(self.findings.conversion, Verdict::Objects(_)) {
            return Ok(());
        }
        self.conversion = Some(Conversion::start(self.source)?);
        if !self.is_alone() {
            let view = self.source.opened.view();
            let hashing = task::spawn_blocking(move || EtcdHashes::read(&*view));
            let hashing = async { anyhow::Ok(hashing.await??) };
            self.running.push(hashing.map(Event::Hashed).boxed_local());
        }
        Ok(())
    }

    /// One of its URLs is enough, because raft tries them in turn.
    fn probe_own_url(&mut self, delay: Duration) {
        let (own, dialer) = (&self.source.member.status, self.dialer);
        let patience = self.source.config.raft.request_timeout();
        let rows = own.members.iter().filter(|row| row.member_id() == own.member);
        let attempt = |url: Url| async move {
            sleep(delay).await;
            probe(dialer, &url, own, patience).await.with_context(|| url.to_string())
        };
        let attempts: Vec<_> = rows.flat_map(peer_urls).map(attempt).map(Box::pin).collect();
        // A member that has just joined etcd may not know its own row yet.
        let probing = async {
            if attempts.is_empty() { Ok(()) } else { select_ok(attempts).await.map(drop) }
        };
        self.running.push(probing.map(Event::Probed).boxed_local());
    }

    /// Asks one member at a time, because a hash delays its writes.
    fn ask_etcd(&mut self) {
        let is_busy = self.hash_requests.values().any(|request| *request == HashRequest::Sent);
        let Some(hashes) = self.hashes.clone().filter(|_| !is_busy) else { return };
        let due = self.members_of_etcd().filter(|(id, _)| match self.hash_requests.get(id) {
            Some(HashRequest::Failed(at)) => at.elapsed() > HASH_INTERVAL,
            request => request.is_none(),
        });
        // Requests that fail slowly must not keep another member from being asked.
        let due = due.min_by_key(|(id, _)| self.hash_requests.contains_key(id));
        let Some((id, url)) = due.map(|(id, url)| (id, url.clone())) else { return };
        self.hash_requests.insert(id, HashRequest::Sent);
        let (dialer, member) = (self.dialer, &self.source.member);
        self.running.push(Box::pin(async move {
            Event::Compared(
                id,
                checks::compare_with_etcd(dialer, &url, member, &hashes, &mut 0).await,
            )
        }));
    }

    /// Waits for one response or result.
    async fn wait(&mut self) -> Result<()> {
        let written = async { Some(self.conversion.as_mut()?.written().await) };
        let event = tokio::select! {
            Some(written) = written => Event::Converted(written),
            Some(event) = self.running.next() => event,
            Some((position, neighbor)) = self.responses.recv() => {
                self.hear(position, neighbor);
                return Ok(());
            }
            else => bail!("the requests to the other members have ended"),
        };
        match event {
            Event::Converted(Ok(())) => self.findings.conversion = Verdict::Passed,
            Event::Converted(Err(error)) => {
                let objection = format!("{error:#}: fix that and restart it, or run etcd again");
                (self.findings.conversion, self.conversion) = (Verdict::Objects(objection), None);
            }
            Event::Hashed(hashes) => {
                let hashes = hashes.context("hash etcd's data")?;
                let revision = self.source.member.committed_revision.min(hashes.revision());
                self.findings.span = Some(Span { compacted: hashes.compacted(), revision });
                self.findings.last_revision = Some(hashes.revision());
                self.hashes = Some(Arc::new(hashes));
            }
            Event::Probed(Ok(())) => self.findings.own_url = Verdict::Passed,
            Event::Probed(Err(error)) => self.note_failed_probe(&error),
            Event::Compared(id, comparison) => self.note_comparison(id, comparison),
        }
        Ok(())
    }

    fn hear(&mut self, position: usize, neighbor: Neighbor) {
        let address = &mut self.neighbors.0[position];
        if let (Some(member), Neighbor::Etcd(_)) = (address.member, &neighbor) {
            self.findings.withdraw_objection(member);
        }
        address.note(neighbor);
    }

    fn note_failed_probe(&mut self, error: &anyhow::Error) {
        let problem =
            format!("does not reach itself over HTTP/2 at its listed peer URL ({error:#})");
        let update = format!("`etcdctl member update {:x} --peer-urls=URL`", self.own.member.0);
        if self.is_alone() {
            // Raft dials nobody, and a restore without flags lists localhost.
            tracing::warn!(
                "this member {problem}: before you add a member, fix that, or run {update}"
            );
            self.findings.own_url = Verdict::Passed;
            return;
        }
        self.findings.own_url = Verdict::Objects(format!(
            "it {problem}: check the peer certificate, and let any proxy forward TCP. If the URL is outdated, run etcd again on the \
             swapped members, and then {update}"
        ));
        self.probe_own_url(PROBE_INTERVAL);
    }

    fn note_comparison(&mut self, id: MemberId, comparison: checks::Comparison) {
        let comparison = match comparison {
            checks::Comparison::Same => Comparison::Same,
            checks::Comparison::SameInPart => Comparison::SameInPart,
            checks::Comparison::Different { .. } => Comparison::Different,
            checks::Comparison::Incomparable(reason) => {
                tracing::warn!("cannot compare the data with {id}: {reason}");
                Comparison::Impossible
            }
            checks::Comparison::Failed(error) => {
                tracing::warn!("failed to get the hash of {id}: {error}");
                self.hash_requests.insert(id, HashRequest::Failed(Instant::now()));
                self.first_failures.entry(id).or_insert_with(Instant::now);
                return;
            }
        };
        self.hash_requests.insert(id, HashRequest::Done);
        self.findings.note(id, comparison);
    }
}
