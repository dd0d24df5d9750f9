//! Carries out the steps of [`start_plan::decide`], and keeps what the process knows up to date.

use std::sync::Arc;

use anyhow::{Context as _, Result, bail};
use config::{Config, Engine, InitialCluster, InitialState, Url};
use futures_util::future::LocalBoxFuture;
use peer_dial::Dialer;
use replication::wal::CheckedLog;
use start_plan::{
    Ask, Fault, Files, Flags, Found, Loading, Purpose, Reason, Replay, Round, Step, Warning,
};
use storage::data_dir::DataDir;
use storage::encryption::MasterKeys;
use storage::log_start::Segments;
use storage::restore::Progress;

use super::load::LoadOptions;
use super::open::{self, Loaded, Running};
use super::repair::{self, old_files};
use super::{conversion, encryption_key, engine_choice, inspection, location, log, rejoin};
use crate::applier::engines;
use crate::capacity::DataSize;
use crate::cluster::ask::{Asker, Seeker};

/// A process on its way to a running member.
pub struct Startup {
    /// It comes before `data_dir`, so that its thread ends before the directory is unlocked.
    loaded: Option<Loaded>,
    /// It names the engine of the directory from the moment at which that is loaded.
    pub(super) config: Config,
    /// `--initial-cluster`, or what a discovery has found.
    pub(super) listed: InitialCluster,
    pub(super) flags: Flags,
    pub(super) found: Found,
    pub(super) round: Option<Round>,
    /// The largest data in `round`.
    pub(super) cluster_data: DataSize,
    pub(super) master: Option<MasterKeys>,
    /// `None` while there is no member, and while the process waits.
    pub(super) data_dir: Option<Arc<DataDir>>,
    /// The inspection has read it already.
    pub(super) log: Option<CheckedLog<Segments>>,
    /// That of a directory that was moved away.
    pub(super) former_engine: Option<Engine>,
    /// The data of the last attempt was too large for the memory.
    has_outgrown_memory: bool,
    has_taken_over: bool,
    /// Whether the log has said that the member begins a repair.
    pub(super) has_reported: bool,
}

impl Startup {
    /// Locks and inspects the data directory, unless that has the data of etcd.
    ///
    /// # Errors
    /// The directory is in use or cannot be read, or the encryption key is missing or wrong.
    pub fn new(config: &Config, has_etcd_data: bool, has_outgrown_memory: bool) -> Result<Startup> {
        let mut startup = Startup {
            loaded: None,
            config: config.clone(),
            listed: config.initial_cluster.clone(),
            flags: inspection::flags(config, &config.initial_cluster, false)?,
            found: Found { has_etcd_data, ..Found::default() },
            round: None,
            cluster_data: DataSize::default(),
            master: None,
            data_dir: None,
            log: None,
            former_engine: None,
            has_outgrown_memory,
            has_taken_over: false,
            has_reported: false,
        };
        if !has_etcd_data {
            startup.master = encryption_key::read(config.encryption_key.as_ref())?;
            startup.inspect()?;
        }
        Ok(startup)
    }

    /// Starts a member that needs neither a takeover nor a wait, for tests.
    ///
    /// # Errors
    /// It does not start.
    pub async fn run(config: &Config) -> Result<Running> {
        let mut startup = Startup::new(config, false, false)?;
        loop {
            match startup.decide() {
                Step::Serve(warning) => return startup.serve(warning),
                step => startup.carry_out(step, &mut |_| {}).await?,
            }
        }
    }

    pub fn decide(&self) -> Step {
        start_plan::decide(&self.found, &self.flags, self.round.as_ref())
    }

    /// The settings, with the engine in use once the data is loaded.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Replaces the URLs for clients, once their ports are known.
    pub fn advertise(&mut self, client_urls: Vec<Url>) {
        self.config.advertise_client_urls = client_urls;
    }

    pub fn data_dir(&self) -> Option<&DataDir> {
        self.data_dir.as_deref()
    }

    /// Continues after [`Step::TakeOver`].
    ///
    /// # Errors
    /// As for [`Startup::new`].
    pub fn after_takeover(&mut self) -> Result<()> {
        *self = Startup::new(&self.config, false, self.has_outgrown_memory)?;
        self.has_taken_over = true;
        Ok(())
    }

    /// Carries out every step but those that the caller must: a takeover, a wait, serving and a restart.
    ///
    /// # Errors
    /// The step has failed, or is [`Step::Stop`].
    pub fn carry_out<'a>(
        &'a mut self,
        step: Step,
        report: &'a mut dyn FnMut(Progress),
    ) -> LocalBoxFuture<'a, Result<()>> {
        Box::pin(async move {
            match step {
                Step::Discover => {
                    self.listed = InitialCluster {
                        discovery: None,
                        ..peer_dial::discovery::discover(&self.listed).await?
                    };
                    return self.read_flags();
                }
                Step::Ask(ask) => {
                    self.ask(&ask, &Dialer::new(&self.config)?, false).await;
                    self.check_room();
                    return Ok(());
                }
                Step::Bootstrap => return self.bootstrap(),
                Step::Enter(entry) => return self.enter(entry).await,
                Step::Load { replay, may_repair } => {
                    return self.load(LoadOptions { replay, may_repair }).await;
                }
                Step::Convert => self.convert(report)?,
                Step::FinishMove => repair::finish_set_aside(self.locked())?,
                Step::MarkSuperseded(proof) => {
                    (self.loaded, self.round) = (None, None);
                    self.locked().marks().set_superseded(&proof)?;
                }
                Step::LeaveEpoch => {
                    self.leave_epoch().context("--rejoin")?;
                    self.round = None;
                }
                Step::Fence => {
                    self.locked().marks().forget_plans()?;
                    self.locked().fence_outdated()?;
                }
                Step::GiveUpState => {
                    self.locked().give_up_state()?;
                    tracing::warn!("deleted the old data to make room for that of the leader");
                }
                Step::Stop(reason) => return Err(self.stop(reason)),
                Step::TakeOver | Step::Wait(_) | Step::Serve(_) | Step::Restart => {
                    bail!("the member cannot start here: {step:?}")
                }
            }
            self.inspect()
        })
    }

    /// Carries out [`Step::Serve`].
    ///
    /// # Errors
    /// A thread cannot be started, or a file cannot be written.
    pub fn serve(mut self, warning: Option<Warning>) -> Result<Running> {
        warning.iter().for_each(|warning| tracing::warn!("{warning}"));
        if self.flags.force_new_cluster {
            self.locked().marks().set_forced()?;
            tracing::warn!("all other members are removed from the cluster");
        }
        if let Some(master) = self.locked().master_keys() {
            // The last run may have ended before it could replace an old key.
            self.locked().rotate(&master)?;
        }
        if self.has_taken_over {
            self.locked().set_founder(true)?;
        }
        self.loaded.take().expect("a member serves after it was loaded").serve()
    }

    /// What has led to [`Step::Restart`].
    pub fn failure(&self) -> Option<&str> {
        match &self.found.files.as_ref()?.loading {
            Loading::Failed(_, finding) => Some(&finding.with_advice),
            _ => None,
        }
    }

    /// Locks the directory unless it is locked, and reads it.
    pub(super) fn inspect(&mut self) -> Result<()> {
        if self.data_dir.is_none() {
            self.data_dir = inspection::lock(&self.config, self.master.as_ref())?;
        }
        let data_dir = self.data_dir.as_mut();
        let inspected = data_dir.map(|it| inspection::inspect(&self.config, it)).transpose()?;
        (self.found.files, self.log) =
            inspected.map_or((None, None), |(files, log)| (Some(files), log));
        self.read_flags()
    }

    fn read_flags(&mut self) -> Result<()> {
        let has_no_data = self.found.files.as_ref().is_none_or(Files::is_unused);
        let may_bootstrap = has_no_data
            && self.listed.state != InitialState::Existing
            && self.config.rejoin.is_empty();
        let flags = inspection::flags(
            &self.config,
            &self.listed,
            may_bootstrap && self.listed.discovery.is_none(),
        )?;
        let larger = Engine::named("rocksdb")
            .filter(|_| self.has_outgrown_memory)
            .map(|it| it.name().to_owned());
        self.flags = Flags {
            new_directory: self.flags.new_directory,
            engine: flags.engine.or(larger),
            ..flags
        };
        self.found.objections = inspection::objections(&self.config, &self.flags)?;
        Ok(())
    }

    pub(super) async fn ask(&mut self, ask: &Ask, dialer: &Dialer, is_urgent: bool) {
        let (flags, has_no_data) =
            (&self.flags, self.found.files.as_ref().is_none_or(Files::is_unused));
        let is_new = has_no_data && !flags.waits_for_place() && flags.rejoin.is_empty();
        let joins = is_new && self.listed.state == InitialState::Existing;
        let mut asker = Asker::new(&self.config, dialer);
        asker.is_urgent = is_urgent;
        asker.seeker = Some(Seeker {
            listed: &self.listed,
            own_urls: inspection::own_urls(&self.config, &self.listed),
            resolves_names: (has_no_data || ask.application.is_some()) && !flags.waits_for_place(),
            joins,
            founder: flags.founder.clone().ok().filter(|_| is_new && !joins),
        });
        let is_enough = |round: &Round| match start_plan::decide(&self.found, flags, Some(round)) {
            step if ask.purpose == Purpose::Join => !matches!(step, Step::Stop(_)),
            step => ask.purpose == Purpose::Place && step.is_final(round),
        };
        let (round, data) = asker.ask_until(ask, is_enough).await;
        (self.round, self.cluster_data) = (Some(round), data);
    }

    async fn load(&mut self, options: LoadOptions) -> Result<()> {
        self.config = engines::configure(
            &self.config,
            engine_choice::recorded(&self.config, self.locked().stamp())?,
        );
        let data_dir =
            Arc::clone(self.data_dir.as_ref().expect("a member is loaded from its directory"));
        data_dir.check_log_writable()?;
        data_dir.marks().forget_plans()?;
        location(&self.config).remove_objections()?;
        old_files::make_room(&self.config, &data_dir).await;
        if options.replay == Replay::StateLost {
            self.report_repair();
            self.files().remedied = Some(Fault::StateLost);
        }
        self.files().loading = match open::load(&self.config, data_dir, self.log.take(), options) {
            Ok((loaded, replayed)) => {
                (self.loaded, self.round) = (Some(loaded), None);
                Loading::Done(replayed)
            }
            Err(error) => match inspection::fault_of(&error) {
                Some(fault @ Fault::Outgrown) => {
                    Loading::Failed(fault, error.root_cause().to_string().into())
                }
                Some(fault) => Loading::Failed(fault, log::finding(&error)),
                None => return Err(error),
            },
        };
        Ok(())
    }

    fn convert(&mut self, report: &mut dyn FnMut(Progress)) -> Result<()> {
        let wanted = self
            .flags
            .engine
            .as_deref()
            .and_then(Engine::named)
            .expect("the flags name an engine of this build");
        let may_repair = self
            .found
            .files
            .as_ref()
            .is_some_and(|files| start_plan::may_repair(&self.flags, files));
        let data_dir = self.data_dir.as_mut().expect("a member is converted in its directory");
        self.config = conversion::convert(&self.config, data_dir, wanted, may_repair, report)?;
        self.has_outgrown_memory = false;
        Ok(())
    }

    pub(super) fn leave_epoch(&mut self) -> Result<()> {
        let data_dir =
            self.data_dir.take().and_then(Arc::into_inner).expect("no member uses the directory");
        self.former_engine = Some(engine_choice::recorded(&self.config, data_dir.stamp())?);
        self.found.files = None;
        rejoin::set_aside(data_dir)
    }

    /// A supervisor may start the member again while the others are down, so a proof against the directory is recorded.
    fn stop(&mut self, reason: Reason) -> anyhow::Error {
        self.loaded = None;
        match &reason {
            Reason::Outdated(proof) => repair::remember(repair::mark_outdated(
                &self.config,
                self.locked(),
                &proof.to_string(),
            )),
            Reason::Superseded(proof) => {
                repair::remember(self.locked().marks().set_superseded(proof))
            }
            _ => {}
        }
        reason.into()
    }

    pub(super) fn locked(&self) -> &Arc<DataDir> {
        self.data_dir.as_ref().expect("the step is for a directory that exists")
    }

    fn files(&mut self) -> &mut Files {
        self.found.files.as_mut().expect("the step is for a directory that exists")
    }
}
