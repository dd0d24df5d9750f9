//! Takes over the data directory of an etcd when a member starts with it. [`takeover_plan`] decides the steps.
//!
//! ```text
//! lock ─▶ read everything ─▶ check, convert, compare ─▶ agree with the others ─▶ confirm or join ─▶ exchange the files
//! └────────── etcd can still start ──────────────────┘  └ fences etcd
//! ```
//!
//! A sole voter is a majority by itself. A single member ends with its objection; a member of a cluster goes on showing it to the
//! others. The process may be killed at any point.
//!
//! [`adopt`] copies the data of an etcd in another directory instead, and leaves that directory unchanged.

pub(crate) mod adopt;
mod agreement;
pub(crate) mod checks;
mod conversion;
mod distribution;
mod neighbors;
pub(crate) mod preflight;
mod users;

use std::fs::File;
use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use config::{Config, Engine};
use member::capacity::{Capacity, DataSize};
use member::cluster::ask::Asker;
use member::peer::takeover::Announcement;
use member::startup::{self, encryption_key};
use peer_dial::Dialer;
use start_plan::{Ask, Purpose, Replayed, check_force};
use state::members::Member;
use state::{EntryId, Term};
use storage::data_dir::{DataDir, Stamp};
use storage::encryption::MasterKeys;
use storage::etcd::{EtcdDir, is_unused};
use storage::restore::{NewMember, convert_empty};
use takeover_plan::{Stage, Status, not_yet_swapped};
use thread_group::task;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::snapshot::etcd_member::{self, EtcdMember, EtcdSettings};
use crate::snapshot::opened::Opened;
use crate::snapshot::progress::Reporter;
use crate::snapshot::restore::salt;
use adopt::reject_adopted;
use checks::LOG_SEGMENTS_COUNT;
use conversion::Conversion;

/// It begins with etcd's words, which scripts wait for.
const REMOVED: &str =
    "the member has been permanently removed from the cluster: remove member/, and add it again";

const UNREADABLE_REMEDY: &str = "nothing was changed. In a cluster, remove this member, move member/ away and add it again after the \
    swap; otherwise restore a snapshot";

/// The locked directory of an etcd.
#[derive(Debug)]
pub struct Takeover {
    config: Config,
    master: Option<MasterKeys>,
    _lock: File,
}

/// The data of etcd, and the settings for its conversion.
struct Source {
    config: Config,
    master: Option<MasterKeys>,
    opened: Opened,
    member: EtcdMember,
    /// The members of the converted state.
    rows: Vec<Member>,
    engine: Engine,
    /// Those that need no other member.
    objections: Vec<String>,
}

/// How a member gets its data.
enum Outcome {
    Convert(Conversion, Term),
    Join,
}

impl Takeover {
    /// Completes an interrupted exchange of files. Returns `None` unless the data of an etcd is left.
    ///
    /// # Errors
    /// etcd still runs, its data was adopted, or its files are incomplete.
    pub fn find(config: &Config) -> Result<Option<Takeover>> {
        let etcd = EtcdDir(startup::location(config));
        etcd.finish()?;
        if !etcd.has_database() {
            if config.encryption_key.is_some() && etcd.original().exists() {
                let original = etcd.original().display().to_string();
                tracing::warn!(original, "etcd's files are not encrypted: remove this directory");
            }
            return Ok(None);
        }
        let lock = etcd.lock()?;
        reject_adopted(etcd)?;
        DataDir::remove_unfinished(&config.data_dir)?;
        if !etcd.has_log()? {
            return set_aside_empty_database(etcd).map(|()| None);
        }
        let master = encryption_key::read(config.encryption_key.as_ref())?;
        Ok(Some(Takeover { config: config.clone(), master, _lock: lock }))
    }

    /// What the member shows before it has read anything.
    pub fn first_announcement() -> Announcement {
        Announcement {
            activity: "reading etcd's data".to_owned(),
            status: None,
            lets_others_follow: false,
        }
    }

    /// Blocks until the directory is that of a MetaStore member, however long the others take. `stop` ends the wait, and
    /// removes the converted data.
    ///
    /// # Errors
    /// etcd's files are damaged, a single member objects, the member was removed from its cluster, or it was stopped.
    pub fn run(
        self,
        dialer: &Dialer,
        shown: &watch::Sender<Announcement>,
        stop: &CancellationToken,
    ) -> Result<()> {
        let source = Arc::new(Source::read(self.config, self.master)?);
        if source.config.force_new_cluster {
            check_forced(&source)?;
        }
        let runtime = thread_group::runtime().enable_all().build()?;
        let outcome = task::block_on(
            &runtime,
            stop.run_until_cancelled(async {
                match source.config.force_new_cluster {
                    true => decide_alone(&source).await,
                    false => agreement::agree(&source, dialer, shown).await,
                }
            }),
        );
        // A member that joins does not wait for its hashes.
        runtime.shutdown_background();
        let outcome = outcome.context("the takeover was stopped")??;
        let activity = match outcome {
            Outcome::Convert(..) => "continuing with the converted data",
            Outcome::Join => "joining the members that have taken over etcd's data",
        };
        tracing::info!("{activity}");
        shown.send_modify(|shown| activity.clone_into(&mut shown.activity));
        let (etcd, status) = (source.etcd(), &source.member.status);
        source.create(outcome).context("take over etcd's data").inspect_err(|_| {
            // No other member counts on the fence of a sole voter, so etcd may run again.
            let is_sole_voter = status.voters().map(Member::member_id).eq([status.member]);
            if is_sole_voter && !etcd.is_converted() {
                let _ = etcd.remove_fence();
            }
        })?;
        etcd.finish()?;
        let original = etcd.original().display().to_string();
        tracing::info!(original, "took over from etcd; its files are kept until you remove them");
        Ok(())
    }
}

impl Source {
    fn read(config: Config, master: Option<MasterKeys>) -> Result<Source> {
        let etcd = EtcdDir(startup::location(&config));
        tracing::info!(path = %config.data_dir.display(), "found the data of etcd");
        let mut reporter = Reporter::to_log();
        let opened =
            etcd_member::open(etcd, EtcdSettings::of(&config), &mut |step| reporter.report(step));
        let (opened, member) = opened.map_err(|error| anyhow!("{error:#}: {UNREADABLE_REMEDY}"))?;
        let EntryId { index, term } = member.status.last;
        tracing::info!(term = term.0, index = index.0, "last entry of etcd's log");
        let is_own_removal = |row: &Member| row.id == member.status.member.0 && row.is_removed;
        ensure!(!member.members.rows.iter().any(is_own_removal), REMOVED);
        let checks::Checked { engine, objections, warnings, .. } =
            checks::local(&config, etcd, &opened, &member)?;
        warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        let rows = member.members.rows.iter().map(not_yet_swapped).collect();
        Ok(Source { config, master, opened, member, rows, engine, objections })
    }

    fn etcd(&self) -> EtcdDir<'_> {
        EtcdDir(startup::location(&self.config))
    }

    /// The first term that this member has not seen under etcd.
    fn next_term(&self) -> Term {
        Term(self.member.status.term.0.saturating_add(1))
    }

    fn check_objections(&self) -> Result<()> {
        ensure!(self.objections.is_empty(), "{}", self.objections.join("; "));
        Ok(())
    }

    /// Checks what the member needs to start at all. `has_copy` says that the converted data has its room already.
    fn check_resources(&self, has_copy: bool) -> Result<()> {
        let view = self.opened.view();
        let chosen = Capacity::new(&self.config).choose(DataSize::of(&*view), drop);
        chosen.context("take over etcd's data")?;
        // RocksDB loads the converted file, which is removed afterwards.
        let copies = u64::from(!has_copy) + u64::from(self.engine != Engine::Memory);
        let log_bytes = LOG_SEGMENTS_COUNT * self.config.log.segment_bytes;
        Ok(self.etcd().check_room(copies * view.content_size().data_bytes(), log_bytes)?)
    }

    fn create(&self, outcome: Outcome) -> Result<()> {
        self.etcd().rename_earlier_original()?;
        match outcome {
            Outcome::Convert(conversion, term) => conversion.confirm(term),
            Outcome::Join => Ok(convert_empty(&self.new_member())?),
        }
    }

    fn new_member(&self) -> NewMember<'_> {
        let status = &self.member.status;
        NewMember {
            location: self.etcd().0,
            stamp: Stamp::new(self.engine.name(), status.cluster, status.member),
            members: &self.rows,
            master: self.master.as_ref(),
            log_segment_bytes: self.config.log.segment_bytes,
            salt: salt(),
        }
    }
}

/// etcd creates its database before its log, so a first startup that has failed leaves an empty one.
fn set_aside_empty_database(etcd: EtcdDir<'_>) -> Result<()> {
    let database = etcd.database();
    let is_unused =
        || anyhow::Ok(database.metadata()?.len() == 0 || is_unused(File::open(&database)?)?);
    if !is_unused().with_context(|| format!("read etcd's database {}", database.display()))? {
        bail!(
            "{} is a database of etcd, but {} has no log of etcd: set --wal-dir as for etcd, move the log there, or make a new cluster of the database \
             with `metastore snapshot restore --skip-hash-check`",
            database.display(),
            etcd.log().display()
        );
    }
    etcd.rename_earlier_original()?;
    Ok(etcd.set_aside()?)
}

/// `--force-new-cluster`: the operator has chosen this log. The ordinary startup then removes the other members.
async fn decide_alone(source: &Arc<Source>) -> Result<Outcome> {
    let mut conversion = Conversion::start(source)?;
    conversion.written().await?;
    source.etcd().record(Stage::Fenced)?;
    Ok(Outcome::Convert(conversion, source.next_term()))
}

fn check_forced(source: &Source) -> Result<()> {
    let Source { config, opened, .. } = source;
    let Status { cluster, member, members, .. } = &source.member.status;
    ensure!(
        members.iter().any(|row| row.member_id() == *member),
        "--force-new-cluster: this member has not received the data of its cluster: continue with another one"
    );
    let replayed = Replayed { members: members.clone(), ..Replayed::default() };
    let (ask, dialer) =
        (Ask::new(Purpose::Restart, replayed.urls_of_others(*member)), Dialer::new(config)?);
    let runtime = thread_group::runtime().enable_all().build()?;
    check_force(
        *cluster,
        *member,
        true,
        &replayed,
        &task::block_on(&runtime, Asker::new(config, &dialer).ask(&ask)),
    )?;
    if let Some(warning) = &opened.warning {
        tracing::warn!("--force-new-cluster: {warning}");
    }
    source.check_objections().context("take over etcd's data")
}
