//! Runs the process: lock, bind, open, serve, stop.
//!
//! ```text
//! lock the data ─▶ bind addresses ─▶ open the member ─▶ serve probes ─▶ publish ─▶ serve clients
//!                          stop the core thread ◀─ drain clients ◀─ SIGTERM, SIGINT or a failure ◀┘
//! ```
//!
//! The data directory is locked first: a second start by mistake must not take a unix socket away from the
//! member that runs. Then addresses are bound, before a long start and before a new directory is created;
//! clients that connect early wait until the member serves. Probes and metrics do not wait for a quorum.

mod early_listeners;
mod place;
mod restart;
mod signals;
mod sockets;
mod takeover;

use std::io::{IsTerminal as _, Write as _};
use std::process::ExitCode;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use admission::memory;
use anyhow::{Context as _, Result};
use api::ClusterApi;
use api::access::jwt::JwtTokens;
use backup::{Reporter, Takeover, archive};
use config::{AutoCompaction, Config, Loaded, Program};
use frontend::grpc::Services;
use frontend::http::{self, Origins};
use frontend::listen::{self, Frontend, ListenSettings, Routes};
use interop::read_only;
use member::capacity::TooLarge;
use member::cluster::peer_routes;
use member::cluster::{catch_up, cluster_version, own_place, region};
use member::core::StopReason;
use member::handle::MemberHandle;
use member::maintenance::{compactor, corruption, data_memory, read_back, revision_times};
use member::peer::Peers;
use member::requests::messages::CoreInput;
use member::startup::open::{self, Running};
use member::startup::place::{was_lost, was_lost_at_startup};
use member::startup::{conversion, encryption_key, rebuild, repair};
use member::status::NodeStatus;
use storage::data_dir::{DataDir, LogCopier};
use telemetry::flight::{self, FlightRecorder, Progress, Reason};
use telemetry::shutdown::Shutdown;
use telemetry::supervised;
use telemetry::traces::Traces;
use tls::TlsFiles;
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use self::place::PlaceLost;
use self::restart::Repairable;
use self::signals::StopSignals;
use self::sockets::{ListenerTls, Socket, Sockets};
use crate::reload::Reloader;
use crate::{log_lines, self_test, systemd};

/// How often a stop checks whether the core thread has ended.
const CORE_STOP_POLL: Duration = Duration::from_millis(2);

/// Reloads that wait for the one before. Each reads one file.
const RELOADS_WAITING: usize = 4;

/// Starts the log, runs a member, and ends the process. Returns only if there can be no log.
pub fn run_process(program: Program, loaded: &Loaded) -> ExitCode {
    let log = match telemetry::start(&loaded.config.logging, program, &loaded.notices) {
        Ok(log) => log,
        Err(error) => {
            let error = read_only::with_hint(&anyhow::Error::new(error));
            let _ = writeln!(std::io::stderr(), "{}: {error}", program.name());
            return ExitCode::FAILURE;
        }
    };
    log_lines::starting(loaded);
    let begun = Instant::now();
    let ended = run(loaded);
    // Scripts that run after a shutdown find the files in their new place. Otherwise the next startup moves them.
    if let Err(error) =
        ended.as_ref().map_or(Ok(()), |()| DataDir::relocate(&loaded.config.data_dir))
    {
        tracing::debug!("the files stay where they are: {:#}", anyhow::Error::new(error));
    }
    let has_left = ended.as_ref().is_err_and(|error| error.is::<PlaceLost>());
    let repairable = ended.as_ref().err().filter(|error| has_left || error.is::<Repairable>());
    let outgrown = ended.as_ref().is_err_and(TooLarge::asks_for_rocksdb);
    match repairable {
        Some(error) if outgrown => tracing::warn!("{}", error.root_cause()),
        Some(error) if has_left => tracing::warn!("{error}"),
        Some(error) => tracing::error!("{error:#}"),
        None => {}
    }
    // The reason for the end is the last line: everything before it is written first.
    drop(log);
    // A removal is no fault, so it may happen any number of times.
    let run_time = if has_left { Duration::MAX } else { begun.elapsed() };
    let ended = if repairable.is_some() { Err(restart::exec(run_time, outgrown)) } else { ended };
    if let Err(error) = &ended {
        tracing::error!(target: telemetry::FATAL, "{}", read_only::with_hint(error));
    }
    // A normal exit destroys the static objects of RocksDB, and a hash or a backup that still reads from it would crash.
    signal_hook::low_level::exit(i32::from(ended.is_err()))
}

/// Runs a member until it is told to stop.
///
/// # Errors
/// It could not start, or it had to stop because its disk or its data failed.
fn run(loaded: &Loaded) -> Result<()> {
    let config = &loaded.config;
    let runtime =
        Builder::new_current_thread().enable_all().build().context("start the runtime")?;
    let hangups = expect_hangups(loaded, &runtime)?;
    listen::raise_files_limit();
    memory::disable_huge_pages();
    if config.locks_memory {
        memory::lock().context("--memory-mlock")?;
    }
    let _traces = config.traces.as_ref().map(Traces::start).transpose()?;
    let jwt = config.auth.jwt.clone().map(JwtTokens::new).transpose().context("--auth-token")?;
    reject_read_only_wal(config)?;
    backup::adopt_etcd_data(config)?;
    let mut stop_signals = None;
    if let Some(found) = Takeover::find(config)? {
        let _runtime = runtime.enter();
        let signals = stop_signals.insert(StopSignals::new()?);
        if runtime.block_on(takeover::run(config, found, signals))? == takeover::Ended::Stopped {
            return Ok(());
        }
    }
    let Some(prepared) = place::prepare(config, &runtime, &mut stop_signals)? else {
        // A lookup of a name may still be under way.
        runtime.shutdown_background();
        return Ok(());
    };
    let sockets = Sockets::bind(config)?;
    let directory = prepared.lock(config)?;
    let (mut reporter, mut extended) = (Reporter::to_log(), None);
    let mut report = |progress| {
        reporter.report(progress);
        systemd::extend_conversion(&mut extended);
    };
    let (config, directory) = conversion::convert_if_needed(
        config,
        directory,
        restart::has_outgrown_memory(),
        &mut report,
    )?;
    // From here on, the configuration names the engine in use.
    let loaded = &Loaded { config, ..loaded.clone() };
    let config = &loaded.config;
    self_test::run(config, &directory.data_dir);
    let tls_files = TlsFiles::new(config);
    let tls = ListenerTls::new(config)?;
    let member =
        systemd::extend_while_busy(|| open::start(config, directory)).map_err(|error| {
            let restarts =
                TooLarge::asks_for_rocksdb(&error) || was_lost_at_startup(config, &error);
            if restarts { error.context(Repairable) } else { error }
        })?;
    let _copier = LogCopier::start(Arc::clone(&member.data_dir)).context("start a thread")?;
    let _recorder = record_flight(config, &member).context("start the flight recorder")?;
    let _reloading = tls_files
        .watch(tls.clients.clone(), tls.members.clone(), member.peers.tls().clone())
        .context("watch the files of TLS")?;
    let jwt = jwt.map(Arc::new);
    let ended = runtime.block_on(serve(loaded, member, sockets, tls, jwt, hangups, stop_signals));
    // A reload may still wait for its file.
    runtime.shutdown_background();
    ended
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

/// Expects SIGHUP from now on, which would otherwise end a member that starts. A member on a terminal without a configuration
/// file is the exception: it has nothing to reload, and the signal means that the terminal was closed.
fn expect_hangups(loaded: &Loaded, runtime: &Runtime) -> Result<Option<Signal>> {
    let _runtime = runtime.enter();
    let ends_with_terminal = loaded.file.is_none() && std::io::stdin().is_terminal();
    let hangups = (!ends_with_terminal).then(|| signal(SignalKind::hangup()));
    hangups.transpose().context("watch for SIGHUP")
}

/// Starts to record what the member does.
fn record_flight(config: &Config, member: &Running) -> std::io::Result<FlightRecorder> {
    let handle = member.handle.clone();
    // Without other inputs, the core thread takes a turn for each heartbeat.
    let stall = config.stall.map(|stall| stall.max(config.raft.election));
    FlightRecorder::start(
        member.data_dir.flight(),
        config.diagnosis.flight_files,
        stall,
        move || {
            let NodeStatus { committed, applied, .. } = handle.status();
            Progress { committed, applied }
        },
    )
}

fn record_flight_on_signal() -> Result<()> {
    let mut record = signal(SignalKind::user_defined1()).context("watch for SIGUSR1")?;
    tokio::spawn(supervised::vital("signals", async move {
        while record.recv().await.is_some() {
            flight::write(Reason::Signal);
        }
    }));
    Ok(())
}

async fn serve(
    loaded: &Loaded,
    mut member: Running,
    mut sockets: Sockets,
    tls: ListenerTls,
    jwt: Option<Arc<JwtTokens>>,
    hangups: Option<Signal>,
    stop_signals: Option<StopSignals>,
) -> Result<()> {
    let config = &loaded.config;
    let mut stop_signals = stop_signals.map_or_else(StopSignals::new, Ok)?;
    record_flight_on_signal()?;
    let services = Arc::new(OnceLock::new());
    let members =
        PeerListener::start(config, &member, std::mem::take(&mut sockets.peers), &tls, &services)?;
    let (shutdown, mut frontend) = (Shutdown::default(), None);
    let repaired = (member.handle.clone(), Arc::clone(&member.data_dir));
    spawn("repair-files", &shutdown.draining, repaired, |(handle, dir)| repair::run(handle, dir));
    spawn("catch-up", &shutdown.draining, member.handle.clone(), catch_up::report);
    spawn("removal", &shutdown.draining, member.handle.clone(), own_place::watch_for_removal);
    let starting = async {
        let (settings, requests) = mpsc::channel(RELOADS_WAITING);
        let cluster =
            ClusterApi::starting(member.handle.clone(), jwt.clone(), shutdown.draining.clone())?;
        let cluster = Arc::new(cluster.with_settings(settings));
        let services =
            services.get_or_init(|| Services::new(Arc::clone(&cluster), shutdown.clone()));
        let connections =
            frontend.insert(listen(config, services, sockets, &tls, &shutdown)?).limits();
        log_lines::listening(config);
        become_ready(config, &member).await?;
        cluster.set_ready();
        log_lines::serving(config, &member.handle);
        let (compaction, changes) = watch::channel(config.auto_compaction);
        spawn_tasks(config, &member, &cluster, changes, &shutdown.draining);
        let (file, settings) = (loaded.file.clone(), loaded.settings.clone());
        let reloader = Reloader { file, settings, cluster, connections, compaction };
        let reloading = reloader.run(hangups, requests, shutdown.draining.clone());
        tokio::spawn(supervised::vital("reload", reloading));
        start_serving(config, &member, jwt, &shutdown.draining)
    };
    let started = tokio::select! {
        ready = starting => ready.map(Some),
        () = stop_signals.received() => Ok(None),
        error = failure(&member.handle, &member.data_dir) => Err(error),
        never = systemd::extend_startup(|| needs_more_time(&member)) => match never {},
    };
    let (is_requested, served) = match started {
        Ok(Some(())) => until_shutdown(&mut member, &mut stop_signals).await,
        started => (started.is_ok(), started.map(drop)),
    };
    if member.data_dir.is_giving_up_state() {
        return served.context(Repairable);
    }
    let data_dir = Arc::clone(&member.data_dir);
    let is_repairable = data_dir.has_planned_repair();
    // After a failure the process may start again, and systemd would end one that has announced its shutdown.
    if is_requested {
        systemd::stopping();
    }
    // If the core thread has failed, its error is the cause of the others.
    let stopped = stop(config, member, frontend, &shutdown).await;
    members.stop();
    let has_left = was_lost(config, &data_dir);
    mark_restart(stopped.and(served), is_repairable, has_left, stop_signals).await
}

/// Marks the end of a member whose process is to start again.
async fn mark_restart(
    ended: Result<()>,
    is_repairable: bool,
    has_left: bool,
    mut stop_signals: StopSignals,
) -> Result<()> {
    let is_repairable = is_repairable || ended.as_ref().is_err_and(TooLarge::asks_for_rocksdb);
    match ended {
        _ if has_left && !stop_signals.was_received().await => Err(anyhow::Error::msg(PlaceLost)),
        Err(error) if is_repairable && !stop_signals.was_received().await => {
            Err(error.context(Repairable))
        }
        ended => ended,
    }
}

/// Waits while the member serves. Returns whether a signal has ended that, and the failure of a task.
async fn until_shutdown(member: &mut Running, signals: &mut StopSignals) -> (bool, Result<()>) {
    systemd::ready(member.handle.core().clone());
    tokio::select! {
        () = signals.received() => (true, Ok(())),
        // The member has failed: its own error says why.
        _ = &mut member.ended => (false, Ok(())),
        error = failure(&member.handle, &member.data_dir) => (false, Err(error)),
    }
}

/// Waits for a reason to end that the core thread does not report.
async fn failure(handle: &MemberHandle, data_dir: &DataDir) -> anyhow::Error {
    tokio::select! {
        error = supervised::failure() => error,
        error = repair::no_room::until_decided(handle, data_dir) => error,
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
        let http =
            http::peers(member.handle.clone()).merge(peer_routes::router(member.handle.clone()));
        let http = http.merge(http::recovery(Arc::clone(services)));
        let routes = Routes { grpc: None, http };
        let endpoints =
            sockets.into_iter().map(|socket| socket.endpoint(&routes, &routes, &tls.members));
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
    spawn("data-memory", stop, handle.clone(), data_memory::run);
    spawn("tenants", stop, Arc::clone(cluster), ClusterApi::forget_deleted_tenants);
    spawn("repair-audit", stop, Arc::clone(cluster), ClusterApi::audit_repairs);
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
    // The requests that drain need it as well.
    let admission = Arc::clone(handle.admission());
    supervised::spawn("memory", move || Arc::clone(&admission).watch_memory());
}

/// Runs `task` until `stop`. After a panic it starts again, with another clone of `input`.
fn spawn<I, F>(name: &'static str, stop: &CancellationToken, input: I, task: fn(I) -> F)
where
    I: Clone + Send + 'static,
    F: Future<Output = ()> + Send + 'static,
{
    let task = supervised::run(name, move || task(input.clone()));
    tokio::spawn(stop.clone().run_until_cancelled_owned(task));
}

/// Stops clients first, so that the log contains everything that was acknowledged, then the core thread.
async fn stop(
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
