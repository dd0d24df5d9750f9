//! Carries out [`Step::Wait`]: the process shows its reason, asks again, and responds to the others.
//!
//! ```text
//! unlock ─▶ ask ─▶ pause ─▶ ask ─▶ … ─▶ lock and inspect again ─▶ the next step, or from the beginning if a file has changed
//! ```
//!
//! The directory is unlocked meanwhile, so an operator can check, salvage, mount or restore it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use axum::Router;
use axum::extract::State;
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use bytes::Bytes;
use config::Url;
use futures_util::future::LocalBoxFuture;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, StatusCode};
use peer_dial::Dialer;
use prost::Message as _;
use replication::recovery::Step as RecoveryStep;
use replication::repair::{RepairStatus, Wait};
use start_plan::{Loading, Log, Reason, Round, Sender, Step, Waiting};
use state::MemberId;
use state::recovery::Recovery;
use storage::data_dir::{DataDirError, Fingerprint};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};

use super::steps::Startup;
use super::{disk_room, location};
use crate::cluster::place_request;
use crate::cluster::progress::{Progress, path_of};
use crate::peer::headers::{CLUSTER, PEER_URLS, TO};
use crate::peer::{MEMBERS_PATH, PATH, reports, sender};

/// The pause between two rounds of requests. Each looks up the names again, and costs a member a read barrier.
const ASK_PAUSE: Duration = Duration::from_millis(500);
/// The same while a leader or a recovery is about to admit the process.
const SHORT_PAUSE: Duration = Duration::from_millis(100);
/// How long after its rehearsal a recovery may still begin.
const REHEARSAL_TIME: Duration = Duration::from_secs(20);

/// The response to `recover`.
pub const USE_OTHER_MEMBER: &str = "this member lacks the data of the cluster, and cannot tell who may recover: use the endpoint of a member that has the data";
const CALLER_URLS_MAX: usize = 16;

/// What a waiting process shows. Clones share it.
#[derive(Clone)]
pub struct Shown {
    state: watch::Sender<WaitState>,
    rehearsed: Arc<Notify>,
}

struct WaitState {
    waiting: Waiting,
    /// What the process does, without a subject: other members put its name in front.
    activity: String,
    round: Option<Round>,
    sender: Sender,
    /// The last plan of a recovery, and when it has arrived.
    plan: Option<(Recovery, Instant)>,
    /// The URLs that the last members which have called it have named. They may have moved since it has run.
    callers: VecDeque<String>,
}

impl Startup {
    /// What [`Startup::wait`] keeps up to date.
    pub fn show(&self, waiting: Waiting) -> Shown {
        let member = self.flags.founder.as_ref().map_or(MemberId(0), |it| it.member);
        let sender = Sender { name: self.config.name.clone(), member };
        let state = WaitState {
            activity: self.activity_of(&waiting.reason),
            waiting,
            round: None,
            sender,
            plan: None,
            callers: VecDeque::new(),
        };
        Shown { state: watch::Sender::new(state), rehearsed: Arc::default() }
    }

    /// Returns when the next step is no wait. The directory is locked again then.
    ///
    /// # Errors
    /// The files have changed, and cannot be used.
    pub fn wait<'a>(
        &'a mut self,
        dialer: &'a Dialer,
        shown: &'a Shown,
    ) -> LocalBoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let (mut logged, mut pause) = (String::new(), Duration::ZERO);
            self.unlock();
            let mut inspected = Fingerprint::of(location(&self.config));
            let mut seen = inspected.clone();
            loop {
                self.check_room();
                if let Step::Wait(mut waiting) = self.decide() {
                    if waiting.ask.application.is_some() {
                        waiting.ask.urls.extend(shown.state.borrow().callers.iter().cloned());
                    }
                    let is_due = shown.is_rehearsed()
                        || matches!(waiting.reason, Reason::Repair { wait: Wait::Admission, .. });
                    self.publish(&waiting, shown, &mut logged);
                    let round = async {
                        sleep(if is_due { pause.min(SHORT_PAUSE) } else { pause }).await;
                        self.ask(&waiting.ask, dialer, shown.is_rehearsed()).await;
                    };
                    tokio::select! {
                        () = round => pause = ASK_PAUSE,
                        () = shown.rehearsed.notified() => {}
                    }
                } else {
                    sleep(ASK_PAUSE).await;
                }
                // A copy that is still being made must not be taken for a whole one.
                let now = Fingerprint::of(location(&self.config));
                let is_at_rest = std::mem::replace(&mut seen, now) == seen;
                if !is_at_rest || seen == inspected && matches!(self.decide(), Step::Wait(_)) {
                    continue;
                }
                if self.inspect_again(&inspected)? {
                    if !matches!(self.decide(), Step::Wait(_)) {
                        return Ok(());
                    }
                    self.unlock();
                    inspected = Fingerprint::of(location(&self.config));
                }
            }
        })
    }

    fn unlock(&mut self) {
        self.check_room();
        (self.data_dir, self.log) = (None, None);
    }

    /// Room matters only to a process that would ask for its admission, or advise its replacement.
    pub(super) fn check_room(&mut self) {
        self.found.lack_of_room = None;
        let matters = match self.decide() {
            Step::Wait(waiting) => waiting.ask.application.is_some(),
            Step::Stop(Reason::AlreadyBootstrapped(_) | Reason::ClusterExists) => true,
            _ => false,
        };
        if matters {
            self.found.lack_of_room = disk_room::lack_of_room(&self.config, self.data_dir());
        }
    }

    /// Returns `false` if another command works on the files. What the others have said holds only for the files as they were.
    fn inspect_again(&mut self, inspected: &Fingerprint) -> Result<bool> {
        let (before, was_same) =
            (self.found.clone(), Fingerprint::of(location(&self.config)) == *inspected);
        if let Err(error) = self.inspect() {
            let is_busy = matches!(
                error.downcast_ref(),
                Some(DataDirError::InUse { .. } | DataDirError::Unfinished { .. })
            );
            return if is_busy { Ok(false) } else { Err(error) };
        }
        match was_same && Fingerprint::of(location(&self.config)) == *inspected {
            true => self.found = before,
            false => self.round = None,
        }
        Ok(true)
    }

    fn publish(&mut self, waiting: &Waiting, shown: &Shown, logged: &mut String) {
        let activity = self.activity_of(&waiting.reason);
        let text = with_subject(&waiting.reason, &activity);
        if matches!(waiting.reason, Reason::Repair { .. } | Reason::Unwritable(_)) {
            self.report_repair();
        }
        let status = waiting.reason.repair_status().unwrap_or_default();
        let cause = status.cause.map(|it| it.name());
        match status.wait {
            _ if *logged == text || waiting.reason == Reason::Asking => {}
            Some(wait) if wait.needs_person() => tracing::error!(cause, "{text}"),
            _ => tracing::warn!(cause, "{text}"),
        }
        logged.clone_from(&text);
        self.record_objections(waiting);
        shown.state.send_modify(|it| {
            (it.waiting, it.activity, it.round) = (waiting.clone(), activity, self.round.clone())
        });
    }

    fn record_objections(&mut self, waiting: &Waiting) {
        let (Some(round), Some(_)) = (&self.round, waiting.without_data) else { return };
        let objections = start_plan::objections(&self.found, &self.flags, round);
        if objections != self.found.objections {
            let cluster = self.flags.founder.as_ref().map(|it| it.cluster).unwrap_or_default();
            if let Err(error) = location(&self.config).save_objections(cluster, &objections) {
                tracing::warn!(
                    "failed to record which members have data: {:#}",
                    anyhow::Error::new(error)
                );
            }
            self.found.objections = objections;
        }
    }

    fn activity_of(&self, reason: &Reason) -> String {
        if let Some(status) = reason.repair_status() {
            return status.to_string();
        }

        let cause = match &self.found.files {
            _ if *reason == Reason::Asking => return start_plan::ASKS.to_owned(),
            _ if matches!(reason, Reason::Unwritable(_)) => "it cannot begin a new log",
            Some(files) if files.is_superseded => "the cluster was recovered without its member",
            Some(files) if matches!(files.log, Log::Unmounted(_)) => "it has no log",
            Some(files) if !files.is_unused() => "its member was removed",
            _ => "it has no data",
        };
        format!("waits, because {cause}; {reason}")
    }

    /// Says once what is wrong with the files.
    pub(super) fn report_repair(&mut self) {
        let finding = match self.found.files.as_ref().map(|it| (&it.log, &it.loading)) {
            Some((Log::Damaged(error), _)) => Some(("log", error.cause.as_str())),
            Some((Log::Other, _)) => Some(("log", start_plan::OTHER_LOG)),
            Some((_, Loading::Failed(_, error))) => Some(("data", error.cause.as_str())),
            Some((Log::Sound | Log::Unmounted(_), _)) => return,
            _ => None,
        };
        match finding {
            _ if std::mem::replace(&mut self.has_reported, true) => {}
            Some((part, cause)) => tracing::error!(
                "this member begins a repair, because its {part} was damaged: {cause}"
            ),
            None => tracing::warn!(
                "this member has run before, and has lost its data: it does not vote until it has caught up"
            ),
        }
    }
}

fn with_subject(reason: &Reason, activity: &str) -> String {
    let subject = if matches!(reason, Reason::Repair { .. }) { "member" } else { "process" };
    format!("this {subject} {activity}")
}

impl Shown {
    /// The text for probes, and the status of a member that waits for its admission.
    pub fn read(&self) -> (String, Option<RepairStatus>) {
        let state = self.state.borrow();
        (with_subject(&state.waiting.reason, &state.activity), state.waiting.reason.repair_status())
    }

    /// Whether it waits until somebody corrects the settings of a member.
    pub fn needs_other_settings(&self) -> bool {
        self.state.borrow().waiting.reason.remedy() == start_plan::Remedy::CorrectSettings
    }

    /// The member that it is, if it knows that.
    pub fn member(&self) -> Option<MemberId> {
        self.state.borrow().waiting.member.map(|(_, member)| member)
    }

    /// What the process serves to the other members.
    pub fn router(&self) -> Router {
        let place = async |State(shown): State<Shown>| {
            let state = shown.state.borrow();
            place_request::without_member(
                sender::identify(&state.sender),
                state.waiting.without_data,
            )
        };
        let progress =
            async |State(shown): State<Shown>, request: HeaderMap| shown.progress(&request, None);
        let rehearse = async |State(shown): State<Shown>, request: HeaderMap, plan: Bytes| {
            shown.progress(&request, Recovery::decode(plan).ok())
        };
        Router::new()
            .route(&place_request::route(), get(place))
            .route(MEMBERS_PATH, get(place))
            .route(&format!("{PATH}/progress"), get(progress))
            .route(&format!("{PATH}/contacts"), get(progress))
            .route(&format!("{PATH}/{}", path_of(RecoveryStep::Rehearse)), post(rehearse))
            .fallback(async |State(shown): State<Shown>, request: HeaderMap| {
                shown.note_caller(&request)
            })
            .with_state(self.clone())
    }

    fn is_addressed(&self, request: &HeaderMap) -> bool {
        let own = self.state.borrow().waiting.member.map(|(cluster, member)| (cluster.0, member.0));
        own.is_some() && own == reports::id(request, CLUSTER).zip(reports::id(request, TO))
    }

    fn note_caller(&self, request: &HeaderMap) -> Response {
        let named = request.get(PEER_URLS).filter(|_| self.is_addressed(request));
        let urls =
            named.and_then(|urls| Url::parse_list(urls.to_str().ok()?).ok()).unwrap_or_default();
        self.state.send_modify(|it| {
            // A caller cannot lead it from TLS to plain connections.
            let needs_tls =
                it.waiting.ask.urls.iter().all(|url| Url::parse(url).is_ok_and(|url| url.is_tls()));
            for url in urls.iter().filter(|url| url.is_tls() || !needs_tls) {
                it.callers.retain(|known| known != url.as_str());
                it.callers.push_front(url.as_str().to_owned());
            }
            it.callers.truncate(CALLER_URLS_MAX);
        });
        match request
            .get(CONTENT_TYPE)
            .is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
        {
            // The only call at a peer port is `recover`. The status is `FailedPrecondition`.
            true => [
                ("content-type", "application/grpc"),
                ("grpc-status", "9"),
                ("grpc-message", USE_OTHER_MEMBER),
            ]
            .into_response(),
            false => unavailable(),
        }
    }

    fn progress(&self, request: &HeaderMap, plan: Option<Recovery>) -> Response {
        if !self.is_addressed(request) {
            return unavailable();
        }
        if let Some(plan) = plan {
            self.state.send_modify(|it| it.plan = Some((plan, Instant::now())));
            self.rehearsed.notify_one();
        }
        let state = self.state.borrow();
        let position =
            state.waiting.position(state.round.as_ref(), state.plan.as_ref().map(|(plan, _)| plan));
        let repair_wait = Some(state.activity.clone());
        Progress { position, repair_wait, ..Progress::default() }.encode_to_vec().into_response()
    }

    fn is_rehearsed(&self) -> bool {
        self.state.borrow().plan.as_ref().is_some_and(|(_, at)| at.elapsed() < REHEARSAL_TIME)
    }
}

fn unavailable() -> Response {
    (StatusCode::SERVICE_UNAVAILABLE, "it waits for a place\n").into_response()
}
