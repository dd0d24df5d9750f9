//! `metastore snapshot restore`, `export` and `list` with a store: what scheduled backups contain.
//!
//! ```text
//! /backups  --revision 600      full ─▶ increment ─▶ increment, up to revision 600
//! /backups  --time 2026-…Z      the last backup at or before this time
//! s3://bucket/path              the newest state; the backups are copied beside the new data directory
//! ```
//!
//! A restore joins the backups of `default` with those of each tenant in its catalog. An export reads those of one keyspace.

mod choice;
mod contents;
mod leads;
pub(crate) mod list;
mod one_history;
mod reading;
mod selection;
mod tenants;

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result};
use config::{StoreTimeouts, chain};
use state::catalog::{Catalog, DEFAULT_NAME};
use state::{ClusterId, KeyspaceId, Revision};
use storage::archive::{BackupName, Moment, Plan, PlanError, lacks_tenants, with_tenants};
use storage::encryption::MasterKeys;
use storage::restore::Progress;
use tokio::runtime::Runtime;

use super::keyspaces::{self, unknown_keyspace};
use super::opened::Opened;
use crate::archive::store::BackupStore;
use crate::arguments::{Arguments, BadArguments};
use choice::{Scope, Wanted};
use contents::Contents;
use reading::Reading;
use selection::Selection;
use tenants::Tenants;

/// A moment in a store of scheduled backups.
#[derive(Debug)]
pub(crate) struct Archive {
    address: String,
    /// Necessary if the store has backups of several clusters.
    cluster: Option<ClusterId>,
    moment: Moment,
    branch: Wanted,
    timeouts: StoreTimeouts,
}

impl Archive {
    pub(crate) fn new(address: &str, arguments: &Arguments) -> Result<Archive, BadArguments> {
        let moment = match (arguments.revision()?, arguments.get("time")) {
            (None, None) => Moment::Newest,
            (Some(revision), None) => Moment::Revision(revision),
            (None, Some(text)) => Moment::Time(time_ms(text)?),
            (Some(_), Some(_)) => {
                return Err(BadArguments("--revision and --time are both set".to_owned()));
            }
        };
        let (cluster, timeouts) = (cluster(arguments)?, timeouts(arguments)?);
        let branch = Wanted::parse(arguments.get("branch"))?;
        Ok(Archive { address: address.to_owned(), cluster, moment, branch, timeouts })
    }

    /// Reads and checks everything that the cluster needs at the moment, without the `skipped` tenants. Copies from S3 are put
    /// beside `target`.
    pub(crate) fn open(
        &self,
        skipped: &BTreeSet<&str>,
        master: Option<&MasterKeys>,
        target: &Path,
        report: &mut dyn FnMut(Progress),
    ) -> Result<Opened> {
        let mut reading = self.reading(master, target)?;
        // The directories of other clusters may be unreadable.
        let contents = if self.cluster.is_some() {
            reading.readable_contents()
        } else {
            reading.contents()?
        };
        let cluster = self.cluster.map_or_else(|| contents.only_cluster(&self.address), Ok)?;
        let labels = contents.tenants_of(cluster).filter(|it| !skipped.contains(it.name.as_str()));
        let named = labels.map(|label| (label.name.as_str(), label.directory())).collect();
        let selection = self.select(&reading, &contents, cluster, named, Scope::Cluster)?;
        let backups = reading.list(cluster)?;
        let mut warning = selection.warning.clone();
        let selected = selection
            .filter_or_warn(DEFAULT_NAME, cluster, &backups, |text| warning = Some(text))?;
        let plan = Plan::new(&selected, self.moment)?;
        let mut opened = Opened { warning, ..reading.open(cluster, &plan, report)? };
        opened.newest.extend(newest(&backups).map(|newest| (KeyspaceId::DEFAULT, newest)));
        warn_of_branches(&mut opened, DEFAULT_NAME, &backups, &plan);
        let moment = moment_of_tenants(self.moment, &backups, &plan.tables);
        let catalog = Catalog::read(&*opened.view())?;
        keyspaces::skip(&mut opened, skipped)?;
        let tenants = Tenants { cluster, contents: &contents, selection: &selection, moment };
        let tenants = tenants.open(&mut opened, &mut reading, report)?;
        for label in contents.tenants_of(cluster).filter(|label| !label.is_serving_in(&catalog)) {
            let backups = selection.filter(label.directory(), &reading.list(label.directory())?);
            let is_new = backups.iter().all(|name| name.time_ms > plan.tables.time_ms);
            if is_new && Plan::new(&backups, moment).is_ok() {
                opened.warn(&format!(
                    "keyspace {} is newer than the backup of the catalog, and is left out: `metastore snapshot export` saves it",
                    label.name
                ));
                opened.missing.push(label.name.clone());
            }
        }
        if lacks_tenants(&*opened.view())? {
            opened.backup.view = with_tenants(opened.view(), tenants)?;
        }
        opened.leads = leads::find(&*opened.view(), &contents, &reading)?;
        Ok(Opened { _copies: reading.into_copies(), ..opened })
    }

    /// The same for one keyspace. Of several that have had this name, it is the one whose backup of the moment was written last.
    pub(crate) fn open_keyspace(
        &self,
        name: &str,
        master: Option<&MasterKeys>,
        target: &Path,
        report: &mut dyn FnMut(Progress),
    ) -> Result<Opened> {
        let mut reading = self.reading(master, target)?;
        let contents = reading.contents()?;
        let cluster = self.cluster.map_or_else(|| contents.only_cluster(&self.address), Ok)?;
        let directories = contents.directories_of(cluster, name)?;
        let has_several = directories.len() > 1;
        let named = directories.iter().map(|directory| (name, *directory)).collect();
        let selection = self.select(&reading, &contents, cluster, named, Scope::Keyspace(name))?;
        let listed =
            directories.into_iter().map(|directory| Ok((directory, reading.list(directory)?)));
        let mut directories = listed.collect::<Result<Vec<_>>>()?;
        if selection.is_explicit {
            directories
                .retain(|(directory, backups)| !selection.filter(*directory, backups).is_empty());
        }
        // Not by id: a keyspace that the cluster has lost may have a higher one than its successor.
        directories.sort_by_cached_key(|(directory, backups)| {
            self.moment
                .branches(&selection.filter(*directory, backups))
                .first()
                .map(|end| end.time_ms)
        });
        while let Some((directory, backups)) = directories.pop() {
            let plan = match Plan::new(&selection.filter(directory, &backups), self.moment) {
                Err(PlanError::Empty | PlanError::TooEarly | PlanError::Missing { .. })
                    if !directories.is_empty() =>
                {
                    continue;
                }
                plan => plan?,
            };
            let mut opened = reading.open(directory, &plan, report)?;
            opened.warning.clone_from(&selection.warning);
            warn_of_branches(&mut opened, name, &backups, &plan);
            if has_several {
                opened.warn(&format!(
                    "several keyspaces have had this name, and this is {:016x} of `metastore snapshot list`: --time chooses among them",
                    directory.0
                ));
            }
            return Ok(Opened { _copies: reading.into_copies(), ..opened });
        }
        Err(unknown_keyspace(name, contents.tenants_of(cluster).map(|label| label.name.as_str())))
    }

    /// Chooses among the branches of `default`, and of the keyspaces with these names and directories.
    fn select(
        &self,
        reading: &Reading<'_>,
        contents: &Contents,
        cluster: ClusterId,
        mut directories: Vec<(&str, ClusterId)>,
        scope: Scope<'_>,
    ) -> Result<Selection> {
        if directories.iter().all(|(_, directory)| *directory != cluster) {
            directories.push((DEFAULT_NAME, cluster));
        }

        let tenants = contents.tenants_of(cluster).map(|it| (it.name.as_str(), it.directory()));
        let others: Vec<_> = tenants.filter(|it| !directories.contains(it)).collect();
        Selection::read(reading, &directories, &others, &self.branch, scope, self.moment)
    }

    fn reading<'a>(&self, master: Option<&'a MasterKeys>, target: &'a Path) -> Result<Reading<'a>> {
        let store = BackupStore::open(&self.address, self.timeouts)?;
        Ok(Reading::new(runtime()?, store, master, target))
    }
}

fn warn_of_branches(opened: &mut Opened, keyspace: &str, backups: &[BackupName], plan: &Plan) {
    let branch = plan.tables.branch;
    if backups.iter().any(|name| name.branch != branch) {
        opened.warn(&format!(
            "keyspace {keyspace} has backups of several histories, and this is branch {} of `metastore snapshot list`: --time chooses among them",
            branch.0
        ));
    }
}

fn newest(backups: &[BackupName]) -> Option<Revision> {
    backups.iter().map(|name| name.revision).max()
}

/// A revision is one of `default`, and means nothing to a tenant. It stands for the time until a later one, or another branch,
/// was saved.
fn moment_of_tenants(moment: Moment, of_default: &[BackupName], chosen: &BackupName) -> Moment {
    let Moment::Revision(revision) = moment else { return moment };
    let later = of_default.iter().filter(|name| match name.branch == chosen.branch {
        true => name.revision > revision,
        false => name.time_ms > chosen.time_ms,
    });
    let end_ms = later.map(|name| name.time_ms).min();
    end_ms.map_or(Moment::Newest, |end_ms| Moment::Time(end_ms.saturating_sub(1)))
}

/// The timeouts of S3, with the flags and the defaults of a member.
fn timeouts(arguments: &Arguments) -> Result<StoreTimeouts, BadArguments> {
    let loaded = arguments.config(&StoreTimeouts::FLAGS, &[]);
    let loaded = loaded.map_err(|error| BadArguments(chain(&error)))?;
    StoreTimeouts::read(&loaded.settings).map_err(|error| BadArguments(chain(&error)))
}

fn runtime() -> Result<Runtime> {
    thread_group::runtime().enable_all().build().context("start the runtime")
}

fn cluster(arguments: &Arguments) -> Result<Option<ClusterId>, BadArguments> {
    let Some(text) = arguments.get("from-cluster") else { return Ok(None) };
    let invalid = |_| BadArguments(format!("--from-cluster is a hexadecimal number, not {text:?}"));
    Ok(Some(ClusterId(u64::from_str_radix(text, 16).map_err(invalid)?)))
}

/// Milliseconds since 1970 of a time such as `2026-12-22T05:07:33Z`.
fn time_ms(text: &str) -> Result<u64, BadArguments> {
    let time = humantime::parse_rfc3339(text).ok().and_then(|time| {
        let since = time.duration_since(UNIX_EPOCH).ok()?;
        u64::try_from(since.as_millis()).ok()
    });
    time.ok_or_else(|| {
        BadArguments(format!("--time is a time such as 2026-12-22T05:07:33Z, not {text:?}"))
    })
}

fn time(ms: u64) -> SystemTime {
    // Only a name that somebody has invented contains a later one.
    UNIX_EPOCH.checked_add(Duration::from_millis(ms)).unwrap_or(UNIX_EPOCH)
}

#[test]
fn tenants_are_restored_up_to_the_next_revision_of_default() {
    let backups = [(2, 100), (2, 200), (5, 300), (6, 400)].map(|(revision, time_ms)| BackupName {
        revision: Revision(revision),
        after: Revision(1),
        time_ms,
        kind: storage::archive::BackupKind::Increment,
        branch: storage::archive::Branch::FIRST,
    });
    let moment =
        |revision| moment_of_tenants(Moment::Revision(Revision(revision)), &backups, &backups[0]);
    assert_eq!([2, 4, 5].map(moment), [299, 299, 399].map(Moment::Time));
    assert_eq!(moment(6), Moment::Newest);
}

#[test]
fn the_timeouts_of_a_store_can_be_set() {
    let seconds = |words: &[&str]| {
        let arguments = Arguments::parse(&[&["snapshot", "list"], words].concat())?;
        let StoreTimeouts { answer, retry } = timeouts(&arguments)?;
        Ok::<_, BadArguments>((answer.as_secs(), retry.as_secs()))
    };
    assert_eq!(seconds(&[]), Ok((60, 60)));
    assert_eq!(seconds(&["--backup-request-timeout=5s", "--backup-retry-timeout=0s"]), Ok((5, 0)));
    seconds(&["--backup-request-timeout=soon"]).expect_err("it is no duration");
}
