//! Runs a member from its startup to its end. [`run`] knows no signals, and neither exits nor executes anything.
//! The binary calls it in `process`, and the library in `embedded`.
//!
//! ```text
//! start ─▶ serve probes ─▶ publish ─▶ serve clients ─▶ a stop or a failure ─▶ drain clients ─▶ stop the core thread
//! ```
//!
//! Clients that connect early wait until the member serves. Probes and metrics do not wait for a quorum.

mod early_listeners;
mod end;
mod no_room;
mod sockets;
mod start;
mod takeover;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use admission::Monitor;
use anyhow::{Context as _, Result, anyhow};
use api::ClusterApi;
use api::access::jwt::JwtTokens;
use backup::archive;
use config::{AutoCompaction, Config, Listeners, Loaded};
use frontend::grpc::Services;
use frontend::http::{self, Origins, PageGuard};
use frontend::listen::{Frontend, ListenSettings};
use thread_group::task;

use member::cluster::peer_routes;
use member::cluster::{catch_up, cluster_version, own_place, region};
use member::core::StopReason;
use member::handle::MemberHandle;
use member::maintenance::{compactor, corruption, data_memory, read_back, revision_times};
use member::peer::Peers;
use member::requests::messages::CoreInput;
use member::startup::open::Running;

use member::startup::{encryption_key, rebuild, repair};
use member::status::NodeStatus;
use storage::data_dir::{DataDir, LogCopier};
use telemetry::flight::{FlightRecorder, Progress};
use telemetry::shutdown::Shutdown;
use telemetry::supervised;
use telemetry::traces::Traces;
use tls::TlsFiles;
use tokio::runtime::Runtime;

use tokio::sync::{Notify, mpsc, watch};
use tokio_util::sync::{CancellationToken, DropGuard};

use self::end::end_of;
pub(crate) use self::end::{End, Restart, Restarts, conclude};
use self::sockets::{ListenerTls, Socket, Sockets};
use self::start::Started;
use crate::reload::Reloader;
use crate::{log_lines, systemd};

/// How often a stop checks whether the core thread has ended.
const CORE_STOP_POLL: Duration = Duration::from_millis(2);

/// Reloads that wait for the one before. Each reads one file.
const RELOADS_WAITING: usize = 4;

/// How often a member with RocksDB checks that its directory is still in its place.
const IN_PLACE_POLL: Duration = Duration::from_secs(1);

/// What the owner of a member tells it.
pub(crate) struct Control {
    pub(crate) stop: CancellationToken,
    /// After `stop`, this ends the connections of clients without waiting for their requests.
    pub(crate) abort: CancellationToken,
    /// Lets it read its configuration file again.
    pub(crate) reload: Arc<Notify>,
    /// Called when the member begins to heed `stop`, and perhaps again. Before that it may load data for minutes, and can be killed.
    pub(crate) on_heed: Box<dyn Fn() -> Result<()>>,
    /// Called with the bound addresses when the member serves.
    pub(crate) on_ready: Box<dyn Fn(&Listeners)>,
    pub(crate) restarts: Restarts,
    pub(crate) memory: Monitor,
}

impl Control {
    fn heed_stop(&self) -> Result<()> {
        (self.on_heed)()
    }
}

/// Runs a member on this runtime until it is told to stop, or cannot go on.
pub(crate) fn run(loaded: &Loaded, runtime: &Runtime, control: &Control) -> End {
    match try_run(loaded, runtime, control).unwrap_or_else(End::Failed) {
        End::Restart(Restart::PlaceLost) if control.stop.is_cancelled() => End::Stopped,
        End::Restart(
            Restart::Repair(error) | Restart::Outgrown(error) | Restart::NoRoom(error),
        ) if control.stop.is_cancelled() => End::Failed(error),
        end => end,
    }
}

fn try_run(loaded: &Loaded, runtime: &Runtime, control: &Control) -> Result<End> {
    let config = &loaded.config;
    let _traces = config.traces.as_ref().map(Traces::start).transpose()?;
    let jwt = config.auth.jwt.clone().map(JwtTokens::new).transpose().context("--auth-token")?;
    reject_read_only_wal(config)?;
    reject_invalid_backup_store(config)?;
    backup::adopt_etcd_data(config)?;
    let tls_files = TlsFiles::new(config);
    let Started { config, member, sockets, tls } =
        match task::block_on(runtime, start::start(config, control))? {
            Ok(started) => started,
            Err(end) => return Ok(end),
        };
    let _core = AbortOnDrop(member.handle.clone(), member.peers.clone());
    let loaded = &Loaded { config, ..loaded.clone() };
    let _copier = LogCopier::start(Arc::clone(&member.data_dir)).context("start a thread")?;
    let recorder = record_flight(&loaded.config, &member).context("start the flight recorder")?;
    let _reloading = tls_files
        .watch(tls.clients.clone(), tls.members.clone(), member.peers.tls().clone())
        .context("watch the files of TLS")?;
    let data_dir = Arc::clone(&member.data_dir);
    match task::block_on(runtime, serve(loaded, member, sockets, tls, jwt.map(Arc::new), control))?
    {
        End::Failed(error) if no_room::is_cause_of(&error) => {
            // It would take the wait for a stall.
            drop(recorder);
            task::block_on(runtime, no_room::wait(&error, &data_dir, &control.stop));
            Ok(End::Restart(Restart::NoRoom(error)))
        }
        end => Ok(end),
    }
}

/// Ends the threads of a member that no orderly stop has reached, because the process may go on.
struct AbortOnDrop(MemberHandle, Peers);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        // The core thread has usually ended.
        let _ = self.0.send(CoreInput::Abort);
        self.1.close();
    }
}

/// The first write would fail too, but its error names the link in the data directory instead of the disk.
fn reject_read_only_wal(config: &Config) -> Result<()> {
    let Some(directory) = &config.log_dir else { return Ok(()) };
    match rustix::fs::access(directory, rustix::fs::Access::WRITE_OK) {
        Err(error @ rustix::io::Errno::ROFS) => {
            anyhow::bail!("--wal-dir {}: {error}", directory.display())
        }
        _ => Ok(()),
    }
}

/// A member with data starts all the same, and reports failing backups.
fn reject_invalid_backup_store(config: &Config) -> Result<()> {
    let Some(settings) = &config.backup else { return Ok(()) };
    let is_first_start = DataDir::refuse_content(member::startup::location(config)).is_ok();

    if is_first_start { archive::check(settings) } else { Ok(()) }
}

/// Starts to record what the member does.
fn record_flight(config: &Config, member: &Running) -> std::io::Result<FlightRecorder> {
    let (handle, data_dir) = (member.handle.clone(), Arc::clone(&member.data_dir));
    // Without other inputs, the core thread takes a turn for each heartbeat.
    let stall = config.stall.map(|stall| stall.max(config.raft.election));
    let may_lead = Instant::now() + Duration::from_millis(member::startup::SOLE_VOTER_WAIT_MS);
    FlightRecorder::start(
        move || data_dir.flight(),
        config.diagnosis.flight_files,
        stall,
        move || {
            let NodeStatus { committed, applied, .. } = handle.status();
            // Commands wait on purpose during a repair, and until a sole voter may lead.
            let is_waiting = repair::is_waiting(&handle) || Instant::now() < may_lead;
            let commands = if is_waiting { 0 } else { handle.pending_proposals() };
            Progress { committed, applied, commands }
        },
    )
}

async fn serve(
    loaded: &Loaded,
    member: Running,
    mut sockets: Sockets,
    tls: ListenerTls,
    jwt: Option<Arc<JwtTokens>>,
    control: &Control,
) -> Result<End> {
    let urls = sockets.urls.clone();
    control.heed_stop()?;
    let peers = std::mem::take(&mut sockets.peers);
    let mut server = Server::new(&loaded.config, member, peers, tls, control)?;

    let cause = match server.start(loaded, sockets, jwt, control).await {
        Ok(()) => {
            (control.on_ready)(&urls);
            server.wait(control).await
        }
        Err(cause) => cause,
    };

    Ok(server.stop(&loaded.config, cause).await)
}

/// A member and its listeners. Without an orderly stop, the fields are dropped in this order.
struct Server {
    _abort_clients: DropGuard,
    frontend: Option<Frontend>,
    shutdown: Shutdown,
    members: PeerListener,
    services: Arc<OnceLock<Services>>,
    tls: ListenerTls,
    member: Running,
}

/// What has ended [`Server::start`] or [`Server::wait`].
enum StopCause {
    Requested,
    /// The result of the core thread says why it has ended.
    CoreEnded,
    Failed(anyhow::Error),
}

impl Server {
    /// Starts to serve the other members.
    fn new(
        config: &Config,
        member: Running,
        peers: Vec<Socket>,
        tls: ListenerTls,
        control: &Control,
    ) -> Result<Server> {
        let services = Arc::new(OnceLock::new());
        let members = PeerListener::start(config, &member, peers, &tls, &services)?;

        let shutdown = Shutdown::within(&control.abort);
        let _abort_clients = shutdown.aborted.clone().drop_guard();
        Ok(Server { _abort_clients, frontend: None, shutdown, members, services, tls, member })
    }

    /// Returns when the member serves clients.
    async fn start(
        &mut self,
        loaded: &Loaded,
        sockets: Sockets,
        jwt: Option<Arc<JwtTokens>>,
        control: &Control,
    ) -> Result<(), StopCause> {
        let Server { shutdown, services, tls, member, .. } = self;
        let config = &loaded.config;
        let urls = sockets.urls.clone();
        let stop = &shutdown.draining;

        // A member needs its limits most while it catches up, before it is ready.
        let is_ready = Arc::new(AtomicBool::new(false));
        follow_memory(&member.handle, &control.memory, Arc::clone(&is_ready));

        let repaired = (member.handle.clone(), Arc::clone(&member.data_dir));
        spawn("repair-files", stop, repaired, |(handle, dir)| repair::run(handle, dir));
        spawn("baseline", stop, (), |()| telemetry::metrics::baseline::record());
        spawn("catch-up", stop, member.handle.clone(), catch_up::report);
        spawn("removal", stop, member.handle.clone(), own_place::watch_for_removal);

        let starting = async {
            let (settings, requests) = mpsc::channel(RELOADS_WAITING);
            let cluster = ClusterApi::starting(member.handle.clone(), jwt.clone(), stop.clone())?;
            let cluster = Arc::new(cluster.with_settings(settings));
            let services =
                services.get_or_init(|| Services::new(Arc::clone(&cluster), shutdown.clone()));
            let frontend = listen(config, services, sockets, tls, shutdown)?;
            let connections = self.frontend.insert(frontend).limits();
            log_lines::listening(&urls);

            become_ready(config, member).await?;
            is_ready.store(true, Ordering::Relaxed);
            // Until now, the member could have changed its engine.
            let engine = member.handle.config().engine.name();
            telemetry::metrics::METRICS.data.engine.in_use.with_label_values(&[engine]).set(1);
            cluster.set_ready();
            log_lines::serving(&urls, &member.handle);

            let (compaction, changes) = watch::channel(config.auto_compaction);
            spawn_tasks(config, member, &cluster, changes, stop);
            let file = loaded.file.clone();
            let settings = loaded.settings.clone();
            let reloader = Reloader { file, settings, cluster, connections, compaction };
            let reloading = reloader.run(Arc::clone(&control.reload), requests, stop.clone());
            task::spawn(supervised::vital("reload", reloading));
            start_serving(config, member, jwt, stop)
        };

        let started = tokio::select! {
            ready = starting => ready,
            () = control.stop.cancelled() => return Err(StopCause::Requested),
            () = member.ended.cancelled() => Err(anyhow!("the member stopped while it started")),
            error = failure(&member.handle, &member.data_dir) => Err(error),
            never = systemd::extend_startup(|| needs_more_time(member)) => match never {},
        };
        started.map_err(StopCause::Failed)
    }

    /// Waits while the member serves.
    async fn wait(&self, control: &Control) -> StopCause {
        let member = &self.member;
        systemd::ready(member.handle.core().clone());

        tokio::select! {
            () = control.stop.cancelled() => StopCause::Requested,
            () = member.ended.cancelled() => StopCause::CoreEnded,
            error = failure(&member.handle, &member.data_dir) => StopCause::Failed(error),
        }
    }

    async fn stop(self, config: &Config, cause: StopCause) -> End {
        let is_requested = matches!(cause, StopCause::Requested);
        let served = if let StopCause::Failed(error) = cause { Err(error) } else { Ok(()) };
        let data_dir = Arc::clone(&self.member.data_dir);
        if data_dir.marks().is_giving_up_state() {
            return end_of(config, &data_dir, served);
        }

        // After a failure the process may start again, and systemd would end one that has
        // announced its shutdown.
        if is_requested {
            systemd::stopping();
        }
        let stopped = stop_member(config, self.member, self.frontend, &self.shutdown).await;
        self.members.stop();

        // If the core thread has failed, its error is the cause of the others.
        end_of(config, &data_dir, stopped.and(served))
    }
}

/// Waits for a reason to end that the core thread does not report.
async fn failure(handle: &MemberHandle, data_dir: &DataDir) -> anyhow::Error {
    let displaced = async {
        while data_dir.is_in_place() {
            tokio::time::sleep(IN_PLACE_POLL).await;
        }
    };
    tokio::select! {
        error = supervised::failure() => error,
        () = repair::no_room::until_decided(handle, data_dir) => anyhow!("its disk has no room to catch up alongside its old data"),
        () = displaced, if handle.config().engine != config::Engine::Memory => {
            anyhow!("the data directory was moved or removed, and RocksDB would write into whatever takes its place")
        }
    }
}

/// Whether a restart would only begin again what the startup waits for.
fn needs_more_time(member: &Running) -> bool {
    repair::is_waiting(&member.handle) || catch_up::is_under_way(&member.handle)
}

/// The listener for other members. It starts before the listeners for clients, and stops after them: without the other
/// members there is no leader, and nothing is committed.
struct PeerListener {
    frontend: Frontend,
    peers: Peers,
    shutdown: Shutdown,
}

impl PeerListener {
    fn start(
        config: &Config,
        member: &Running,
        sockets: Vec<Socket>,
        tls: &ListenerTls,
        services: &Arc<OnceLock<Services>>,
    ) -> Result<PeerListener> {
        let shutdown = Shutdown::default();
        let of_members =
            peer_routes::router(member.handle.clone(), http::own_clients(Arc::clone(services)));
        let http = http::peers(member.handle.clone()).merge(of_members);
        let http = http.merge(http::recovery(Arc::clone(services)));
        let guard = PageGuard::for_peers(config);
        let endpoints =
            sockets.into_iter().map(|socket| socket.http_endpoint(&http, &guard, &tls.members));
        let settings = ListenSettings::for_peers(config, member.handle.admission());
        let frontend =
            Frontend::start_on_core(&member.runtime, endpoints.collect(), &shutdown, &settings);
        let frontend = frontend.context("start to serve other members")?;
        Ok(PeerListener { frontend, peers: member.peers.clone(), shutdown })
    }

    fn stop(self) {
        self.peers.close();
        self.shutdown.draining.cancel();
        self.shutdown.closed.cancel();
        self.frontend.join();
    }
}

/// Starts the listeners for clients and monitoring.
fn listen(
    config: &Config,
    services: &Services,
    sockets: Sockets,
    tls: &ListenerTls,
    shutdown: &Shutdown,
) -> Result<Frontend> {
    let cluster = services.cluster();
    let origins = Origins(config.cors.clone().into());
    let endpoints = sockets.endpoints(cluster, services.clone(), origins, tls, &shutdown.draining);
    let settings = ListenSettings::new(config, cluster.admission());
    Frontend::start(endpoints, shutdown, &settings).context("start to serve")
}

/// Waits until the member has joined its cluster and checked its data.
async fn become_ready(config: &Config, member: &Running) -> Result<()> {
    data_memory::unless_too_large(&member.handle, member.become_ready(config)).await??;
    own_place::until_undisputed(&member.handle, config).await?;
    if config.rebuild {
        rebuild::replace_data(member).await?;
    }
    corruption::check_at_start(&member.handle, &member.data_dir).await
}

fn start_serving(
    config: &Config,
    member: &Running,
    jwt: Option<Arc<JwtTokens>>,
    stop: &CancellationToken,
) -> Result<()> {
    let handle = &member.handle;
    if let Some(jwt) = jwt {
        spawn("token-keys", stop, (jwt, stop.clone()), |(jwt, stop)| async move {
            jwt.watch_files(stop).await
        });
    }
    if let Some(backup) = &config.backup {
        archive::start(backup, handle.clone(), Arc::clone(&member.data_dir), stop.clone())?;
    }
    tracing::info!(
        name = config.name,
        member = format!("{:x}", handle.member_id().0),
        cluster = format!("{:x}", handle.header().cluster_id),
        "ready to serve client requests"
    );
    Ok(())
}

/// Starts what a member does alongside its requests, until `stop`.
fn spawn_tasks(
    config: &Config,
    member: &Running,
    cluster: &Arc<ClusterApi>,
    compaction: watch::Receiver<AutoCompaction>,
    stop: &CancellationToken,
) {
    let handle = &member.handle;
    spawn("compaction", stop, (compaction, handle.clone()), |(settings, handle)| {
        compactor::run(settings, handle)
    });
    let files = (handle.clone(), Arc::clone(&member.data_dir));
    spawn("comparison", stop, files.clone(), |(handle, files)| corruption::run(handle, files));
    spawn("read-back", stop, files, |(handle, files)| read_back::run(handle, files));
    spawn("tenants", stop, Arc::clone(cluster), ClusterApi::forget_deleted_tenants);
    spawn("repair-audit", stop, Arc::clone(cluster), ClusterApi::audit_repairs);
    let default = Arc::clone(cluster.default_keyspace());
    spawn("first-root", stop, default, api::KeyspaceApi::create_first_root);
    spawn("region", stop, handle.clone(), region::publish);
    spawn("data-age", stop, handle.clone(), region::measure_data_age);
    spawn("version", stop, handle.clone(), cluster_version::run);
    let keyspace = (Arc::clone(cluster.default_keyspace()), handle.clone());
    spawn("revision-times", stop, keyspace, |(api, handle)| async move {
        // The revisions that a startup replays are not new.
        if api.until_ready().await.is_ok() {
            revision_times::run(Arc::clone(api.revision_times()), handle).await;
        }
    });
    if let Some(source) = config.encryption_key.clone() {
        let key = (source, Arc::clone(&member.data_dir));
        spawn("encryption-key", stop, key, |(source, data_dir)| {
            encryption_key::watch(source, data_dir)
        });
    }
}

/// It ignores a stop, because the requests that drain need it as well.
fn follow_memory(handle: &MemberHandle, monitor: &Monitor, is_ready: Arc<AtomicBool>) {
    let memory = data_memory::DataMemory::new(handle.clone(), monitor.clone(), is_ready);
    supervised::spawn("memory", move || memory.clone().run());
}

/// Runs `task` until `stop`. After a panic it starts again, with another clone of `input`.
fn spawn<I, F>(name: &'static str, stop: &CancellationToken, input: I, task: fn(I) -> F)
where
    I: Clone + Send + 'static,
    F: Future<Output = ()> + Send + 'static,
{
    supervised::spawn_until(name, stop.clone(), move || task(input.clone()));
}

/// Stops clients first, so that the log contains everything that was acknowledged, then the core thread.
async fn stop_member(
    config: &Config,
    member: Running,
    frontend: Option<Frontend>,
    shutdown: &Shutdown,
) -> Result<()> {
    // This comes first: clients whose streams end continue at other members, which refuse them without a leader.
    hand_over(&member, config.raft.election).await;
    shutdown.draining.cancel();
    if let Some(frontend) = frontend {
        frontend.join();
    }
    shutdown.closed.cancel();
    // Another member that stops may have chosen this one meanwhile.
    hand_over(&member, config.raft.election).await;
    // A core thread that has failed receives no messages.
    let _ = member.handle.send(CoreInput::Stop);
    let begun = Instant::now();
    while !member.core.is_finished() {
        anyhow::ensure!(
            begun.elapsed() < config.timeouts.stop,
            "the core thread does not stop within --stop-timeout; the disk may hang, and the next start recovers as after a crash"
        );
        tokio::time::sleep(CORE_STOP_POLL).await;
    }
    match member.core.join() {
        Ok(ended) => match ended? {
            StopReason::Requested => log_lines::stopped(),
            StopReason::Removed(_) => {
                tracing::warn!("this member was removed from its cluster and has stopped")
            }
        },
        Err(_) => anyhow::bail!("the core thread panicked"),
    }
    drop(member.data_dir);
    Ok(())
}

/// Lets another member lead, and waits for its election.
async fn hand_over(member: &Running, wait_max: Duration) {
    let handle = &member.handle;
    let begun = Instant::now();
    let is_alone = handle.members().iter().filter(|member| !member.is_learner).count() < 2;
    if is_alone || !handle.leads() {
        return;
    }
    let is_led_by_another = || ![0, handle.member_id().0].contains(&handle.status().leader);
    // A core thread that has failed will not tell of another leader.
    while !is_led_by_another() && !member.core.is_finished() && begun.elapsed() < wait_max {
        // Once is not enough: right after each check of its quorum, raft knows no active follower.
        handle.transfer_leadership();
        tokio::time::sleep(CORE_STOP_POLL).await;
    }
}
