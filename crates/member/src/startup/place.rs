//! `--initial-cluster-state=auto`: a process that is no member asks the others until [`node::places`] lets it start.
//!
//! ```text
//! no data, or that of a former member ─▶ ask ─▶ set old files aside ─▶ start as the member that the others name
//!                  ▲                                                     │ removed, or lost by a recovery
//!                  └───────────────── the process starts again ◀─────────┘
//! ```
//!
//! Nothing is written while it waits. After a crash at any later step, the directory waits again or is fenced.

use std::time::Duration;

use anyhow::{Result, ensure};
use axum::Router;
use config::{Config, Url};
use node::identity::{Place, StartRejected};
use node::places::{Applicant, Decision, Obstacle, Volume};
use node::repair::Directory;
use state::FormatLevel;
use state::repair::Cause;
use storage::data_dir::{DataDir, DataDirError, KnownPeers, Stamp};
use storage::encryption::MasterKeys;
use storage::log_start::LogMarker as _;
use tokio::sync::watch;

use super::bootstrap::{FirstStart, Identity, IdentityError, identity_of};
use super::directory::{MemberDir, Prepared};
use super::repair::{self, empty, old_files};
use super::{encryption_key, engine_choice, log, rejoin};
use crate::cluster::place_request;
use crate::peer::dial::Dialer;

/// The pause between two rounds of requests. Each looks up the names again, and costs a member a read barrier.
const ASK_PAUSE: Duration = Duration::from_millis(500);

/// A data directory, as its startup finds it.
pub enum Found {
    /// It starts as with any other `--initial-cluster-state`.
    Member(Prepared),
    Placeless(Placeless),
}

/// A process that is no member.
pub struct Placeless {
    applicant: Applicant,
    urls: Vec<Url>,
    /// It stays locked during the wait.
    data_dir: Option<DataDir>,
    master: Option<MasterKeys>,
}

/// Locks the data directory, if there is one.
///
/// # Errors
/// It cannot be used, or the flags `--initial-*` do not fit together.
pub fn find(config: &Config) -> Result<Found> {
    let listed = &config.initial_cluster;
    let master = encryption_key::read(config.encryption_key.as_ref())?;
    let (mut urls, mut data_dir, mut former) = (listed.urls_of_others(), None, None);
    if let Some(stamp) = DataDir::stamp_of(&config.data_dir)? {
        engine_choice::recorded(config, &stamp)?;
        DataDir::reject_shared_log(super::location(config))?;
        let found = empty::open(config, &stamp, master.as_ref())?;
        repair::finish_moves(&found)?;
        former = former_volume(&found)?;
        if former.is_some() {
            urls.extend(repair::urls_of_others(&found));
        } else if !is_unused(config, &found)? {
            return Ok(Found::Member(Prepared::existing(config, found)?));
        }
        data_dir = Some(found);
    } else if config.log_dir.is_some()
        && let Err(error @ DataDirError::OtherLog { .. }) =
            DataDir::refuse_content(super::location(config))
    {
        // The disk of the data directory may not be mounted. To report no data would let the others bootstrap.
        return Err(error.into());
    }
    ensure!(
        listed.discovery.is_none(),
        "--initial-cluster-state=auto needs all members in --initial-cluster, and does not work with discovery"
    );
    let volume = match former {
        Some(volume) => volume,
        None => Volume::Empty(listed.bootstrap()?.cluster_id),
    };
    urls.sort();
    urls.dedup();
    let own = listed.initial_members.get(&listed.name).unwrap_or(&listed.advertised);
    let peer_urls = own.iter().map(|url| url.as_str().to_owned()).collect();
    let applicant = Applicant { peer_urls, volume, auto_repair: config.auto_repair };
    Ok(Found::Placeless(Placeless { applicant, urls, data_dir, master }))
}

/// Whether the member that has ended with this directory is to wait for a new place.
pub fn was_lost(config: &Config, data_dir: &DataDir) -> bool {
    config.waits_for_place() && matches!(former_volume(data_dir), Ok(Some(_)))
}

/// The same for a member whose startup has failed with this error.
pub fn was_lost_at_startup(config: &Config, error: &anyhow::Error) -> bool {
    config.waits_for_place()
        && matches!(
            error.downcast_ref(),
            Some(IdentityError::Rejected(StartRejected::Superseded(_)))
        )
}

fn former_volume(data_dir: &DataDir) -> Result<Option<Volume>> {
    let superseded = data_dir.superseded_by()?.map(|_| Volume::Superseded(data_dir.stamp().member));
    Ok(superseded.or(data_dir.left_over().map(Volume::Removed)))
}

/// Whether the first startup was interrupted before it had created the log.
fn is_unused(config: &Config, data_dir: &DataDir) -> Result<bool> {
    Ok(!data_dir.was_log_created()?
        && data_dir.directory()? == Directory::default()
        && matches!(log::check(config, data_dir), Ok(None)))
}

impl Placeless {
    /// What the process serves to the others while it waits.
    pub fn router(&self) -> Router {
        place_request::applicant_router(self.applicant.volume)
    }

    /// Asks until the process may start, and keeps the reason for the wait in `shown`. Cancel safe.
    ///
    /// # Errors
    /// This program is too old for the cluster.
    pub async fn wait(
        &self,
        config: &Config,
        dialer: &Dialer,
        shown: &watch::Sender<String>,
    ) -> Result<Identity> {
        loop {
            let question = self.applicant.question();
            let responses = place_request::send(config, dialer, &self.urls, question).await;
            match self.applicant.decide(&responses) {
                Ok(Decision::Bootstrap) => {
                    tracing::info!("no member has data: bootstrapping a new cluster");
                    return Ok(identity_of(config.initial_cluster.bootstrap()?));
                }
                Ok(Decision::Fill(Place { report, member, has_run })) => {
                    report.active_level.readable_by(FormatLevel::HIGHEST)?;
                    tracing::info!(%member, "the cluster has a place for this process");
                    let start = match has_run {
                        true => FirstStart::Return(report.members.clone()),
                        // A new cluster may not have raised its level yet.
                        false => FirstStart::Join(report.highest_level),
                    };
                    return Ok(Identity { cluster: report.cluster, member, start });
                }
                Err(obstacle) => self.show(&obstacle, shown),
            }
            tokio::time::sleep(ASK_PAUSE).await;
        }
    }

    fn show(&self, obstacle: &Obstacle, shown: &watch::Sender<String>) {
        let cause = match self.applicant.volume {
            Volume::Empty(_) => "it has no data",
            Volume::Removed(_) => "its member was removed",
            Volume::Superseded(_) => "the cluster was recovered without its member",
        };
        let reason = format!("this process waits, because {cause}; {obstacle}");
        if shown.send_replace(reason.clone()) != reason {
            tracing::warn!("{reason}");
        }
    }

    /// Gives the directory to the member that [`Placeless::wait`] has returned.
    ///
    /// # Errors
    /// The old files cannot be moved.
    pub fn fill(self, config: &Config, identity: Identity) -> Result<Prepared> {
        let Some(mut data_dir) = self.data_dir else {
            return Prepared::new(config, identity, None, self.master);
        };
        let (cluster, member) = (identity.cluster, identity.member);
        let stamp = Stamp { cluster, member, ..data_dir.stamp().clone() };
        let end = match self.applicant.volume {
            Volume::Superseded(_) => {
                rejoin::set_aside(data_dir)?;
                let engine = engine_choice::recorded(config, &stamp)?;
                return Prepared::new(config, identity, Some(engine), self.master);
            }
            Volume::Removed(left_over) => Some(left_over.last),
            Volume::Empty(_) => None,
        };
        if end.is_some() || stamp != *data_dir.stamp() {
            data_dir.plan_set_aside(Cause::Outdated, end)?;
            repair::finish_moves(&data_dir)?;
            old_files::make_room(config, &data_dir)?;
            data_dir.reassign(stamp, self.master.as_ref())?;
            data_dir.save_peers(&KnownPeers::default())?;
            // The first write fences a member that has run.
            data_dir.save_directory(Directory::default())?;
        }
        Ok(Prepared::Existing(MemberDir { data_dir, first_start: Some(identity.start) }))
    }
}
