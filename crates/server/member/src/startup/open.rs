//! Starts the core thread, which loads the data and then waits for the decision whether the member serves.
//!
//! The core thread itself opens what it owns: the allocator returns memory to the system when it is freed by the thread that has
//! allocated it, and a startup frees much of it.

use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use admission::{Admission, Shares};
use anyhow::{Context as _, Result};
use config::Config;
use replication::applier::Applier;
use replication::request_ids::RequestIds;
use replication::wal::CheckedLog;
use start_plan::Replayed;
use state::MemberId;
use state::command::Publish;
use storage::data_dir::{DataDir, Stamp};
use storage::log_start::Segments;
use tokio_util::sync::CancellationToken;

use super::load::{self, LoadOptions, Machines};
use super::repair::{self, remember};
use super::{disk_room, log};
use crate::applier::applier_loop::ApplierLoop;
use crate::applier::engines::Installer;
use crate::core::core_thread::CoreRuntime;
use crate::core::log_reader::LogReader;
use crate::core::{Core, CoreFiles, StopReason};
use crate::error::CoreError;
use crate::handle::{HandleParts, MemberHandle};
use crate::peer::Peers;
use crate::requests::inbox::{self, CoreReceiver, CoreSender};
use crate::requests::messages::CoreInput;

/// A member whose core thread runs.
pub struct Running {
    /// The other members.
    pub peers: Peers,
    /// For the connections of other members. The core thread drives it until it ends.
    pub runtime: CoreRuntime,
    /// For handlers.
    pub handle: MemberHandle,
    /// Ends when the member does.
    pub core: JoinHandle<Result<StopReason, CoreError>>,
    /// Cancelled when the core thread ends, whatever the reason.
    pub ended: CancellationToken,
    /// Keeps the directory locked.
    pub data_dir: Arc<DataDir>,
}

/// A member whose data is loaded, and that has written and sent nothing yet. Dropping it ends its thread.
pub(super) struct Loaded(Option<Paused>);

struct Paused {
    /// The thread continues when it gets the sender for its handle.
    resume: mpsc::Sender<mpsc::Sender<Result<MemberHandle>>>,
    core: JoinHandle<Result<StopReason, CoreError>>,
    ended: CancellationToken,
    runtime: CoreRuntime,
    data_dir: Arc<DataDir>,
}

/// # Errors
/// The data directory is damaged, or the configuration does not fit it.
pub(super) fn load(
    config: &Config,
    data_dir: Arc<DataDir>,
    log: Option<CheckedLog<Segments>>,
    options: LoadOptions,
) -> Result<(Loaded, Replayed)> {
    let (config, directory) = (config.clone(), Arc::clone(&data_dir));
    let ((report, reported), (resume, resumed)) =
        (mpsc::channel(), mpsc::channel::<mpsc::Sender<_>>());
    let ended = CancellationToken::new();
    let ending = ended.clone().drop_guard();
    let runtime = CoreRuntime::new().context("start the runtime of the core thread")?;
    let driven = runtime.clone();
    // Sending fails only if the startup has ended.
    let run = move || {
        let _dropped_at_the_end = ending;
        let (fitted, (sender, inbox)) = (disk_room::prepare(&config, &directory), inbox::channel());
        let loaded = load::load(&fitted, &directory, &sender, log, options);
        let (machines, replayed) = loaded.map_or_else(
            |error| (None, Err(error)),
            |(machines, replayed)| (Some(machines), Ok(replayed)),
        );
        let _ = report.send(replayed);
        let (Some(machines), Ok(opened)) = (machines, resumed.recv()) else {
            return Ok(StopReason::Requested);
        };
        match assemble((&config, &fitted), &directory, machines, (sender, inbox), &driven) {
            Ok((core, handle)) => {
                let data = handle.reader().clone();
                let _ = opened.send(Ok(handle));
                let ended = core.run(&driven);
                if let Ok(StopReason::Removed(left_over)) = &ended
                    && config.waits_for_place()
                {
                    remember(directory.marks().set_removed(left_over));
                }
                ended.inspect_err(|error| repair::record_failure(&config, &directory, &data, error))
            }
            Err(error) => {
                let _ = opened.send(Err(error));
                Ok(StopReason::Requested)
            }
        }
    };
    let core = thread_group::spawn("core", run).context("start the core thread")?;
    let loaded = Loaded(Some(Paused { resume, core, ended, runtime, data_dir }));
    Ok((loaded, reported.recv().context("the core thread ended")??))
}

impl Loaded {
    /// The member serves once [`Running::become_ready`] has returned.
    pub(super) fn serve(mut self) -> Result<Running> {
        let (opened, opening) = mpsc::channel();
        // If the thread has ended, receiving fails too.
        let _ = self.0.as_ref().map(|paused| paused.resume.send(opened));
        let handle = opening.recv().context("the core thread ended")??;
        let Paused { core, ended, runtime, data_dir, .. } =
            self.0.take().expect("only this takes it");
        Ok(Running { peers: handle.peers.clone(), runtime, handle, core, ended, data_dir })
    }
}

impl Drop for Loaded {
    fn drop(&mut self) {
        if let Some(Paused { resume, core, .. }) = self.0.take() {
            drop(resume);
            // A panic was logged when it happened.
            let _ = core.join();
        }
    }
}

/// `configured` has the operator's settings, and `config` those that fit the disk.
fn assemble(
    (configured, config): (&Config, &Config),
    data_dir: &Arc<DataDir>,
    machines: Machines,
    (core_sender, inbox): (CoreSender, CoreReceiver),
    runtime: &CoreRuntime,
) -> Result<(Core, MemberHandle)> {
    let Stamp { cluster, member, .. } = *data_dir.stamp();
    let installer = Installer::new(config.clone(), Arc::clone(data_dir));
    let Machines { state, consensus, state_saver, missing_snapshot, lost_tables } = machines;
    if let Err(error) = data_dir.count_run() {
        // The disk may be full, and the member can still serve reads.
        tracing::warn!("failed to record the startup: {:#}", anyhow::Error::new(error));
    }

    let report = core_sender.clone();
    let log = || log::folder(config, data_dir);
    // The core thread may have ended by the time the disk reports.
    let disk = log().start(move |event| report.send(CoreInput::Log(event)).unwrap_or(()))?;
    let log_reader = LogReader::start(log(), core_sender.clone()).context("start a thread")?;
    let admission = Arc::new(Admission::new(Shares::new(&config.limits)));
    let peers =
        Peers::start(config, data_dir, &core_sender, runtime.handle(), state.reader(), &admission)?;
    if let Some((missing, tables)) = missing_snapshot.zip(lost_tables) {
        peers.note_lost_state(missing.index, tables);
    }
    // Nobody calls a member that was removed, so it must ask.
    for other in repair::known_others(data_dir) {
        if state.tables().members.get(other.member_id()).is_none() {
            peers.learn_urls(other.member_id(), &other.peer_urls);
        }
    }
    let (started, started_ms) = (Instant::now(), unix_ms());
    let handle = MemberHandle::new(HandleParts {
        core: core_sender,
        reader: state.reader().clone(),
        status: Arc::default(),
        peers,
        config: configured.clone(),
        admission,
        cluster,
        member,
        started_ms,
    });
    let request_ids = RequestIds::new(member, started_ms);
    let applier = Applier::new(state, member, request_ids, config.max_learners)
        .with_progress(publish(config, member));
    let clock = consensus.clock();
    let applier =
        ApplierLoop::new(applier, clock, missing_snapshot, state_saver, installer, &handle);
    let files = CoreFiles { disk, log_reader, data_dir: Arc::clone(data_dir) };
    let core = Core::new(consensus, applier, files, inbox, &handle, started);
    Ok((core.context("start the thread of the applier")?, handle))
}

/// The name and the addresses of a member.
pub(super) fn publish(config: &Config, member: MemberId) -> Publish {
    let client_urls = config.advertise_client_urls.iter().map(|url| url.as_str().to_owned());
    let (name, client_urls) = (config.name.clone(), client_urls.collect());
    Publish { member: member.0, name, client_urls, applied: 0 }
}

fn unix_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}
