//! Reads from the store what [`choose`] needs, and applies its decision to lists of backups.

use std::cmp::Reverse;
use std::fmt::Write as _;

use anyhow::{Context as _, Result, bail, ensure};
use conventions::size;
use state::ClusterId;
use state::catalog::DEFAULT_NAME;
use storage::archive::{BackupName, Branch, Moment, Plan, branches};

use super::choice::{Candidate, ChoiceError, Scope, Wanted, choose};
use super::one_history;
use super::reading::Reading;
use super::time;

/// The branches that a command may read.
pub(super) struct Selection {
    /// `None` if the time alone decides.
    chosen: Option<Vec<Candidate>>,
    /// Whether the operator has passed `--branch`.
    pub(super) is_explicit: bool,
    /// Why the keyspaces may be of different histories.
    pub(super) warning: Option<String>,
}

impl Selection {
    /// Chooses among the branches in these directories, each of which comes with the name of its keyspace.
    /// The command reads no keyspace in `others`, but `--branch` may mean one of their branches.
    pub(super) fn read(
        reading: &Reading<'_>,
        directories: &[(&str, ClusterId)],
        others: &[(&str, ClusterId)],
        wanted: &Wanted,
        scope: Scope<'_>,
        moment: Moment,
    ) -> Result<Selection> {
        let is_explicit = wanted.is_given();
        if matches!(moment, Moment::Time(_)) && !is_explicit {
            return Ok(Selection { chosen: None, is_explicit, warning: None });
        }

        let mut all = candidates(reading, directories, moment)?;
        assign_histories(reading, &mut all)?;

        // A tenant may be skipped because its directory cannot be listed.
        let others = others.chunks(1).filter(|_| is_explicit);
        let others: Vec<_> =
            others.filter_map(|it| candidates(reading, it, moment).ok()).flatten().collect();
        let known = [&all[..], &others].concat();

        let of_tenants =
            known.iter().filter(|it| wanted.history.is_some() && wanted.names_branch(it));
        let named: Vec<_> = of_tenants.chain(wanted.numbered(&known, scope)).cloned().collect();
        let followed = one_history::follow(reading, wanted, &named, &mut all)?;

        if let Scope::Keyspace(_) = scope {
            all.extend(others);
        }
        let chosen: Vec<_> = match choose(&all, wanted, scope, moment) {
            Ok(chosen) => chosen.into_iter().cloned().collect(),
            Err(error) => bail!("{error}:\n{}", describe(reading, &all, &error)?),
        };

        let named = followed.or_else(|| chosen.iter().find(|it| wanted.names_branch(it)));
        let warning =
            named.map_or(Ok(None), |named| one_history::doubt(reading, named, &chosen))?;
        Ok(Selection { chosen: Some(chosen), is_explicit, warning })
    }

    /// Those of the backups in a directory that are in a chosen branch.
    pub(super) fn filter(&self, directory: ClusterId, backups: &[BackupName]) -> Vec<BackupName> {
        let Some(chosen) = &self.chosen else { return backups.to_vec() };
        let here = chosen.iter().filter(|it| it.directory == directory);
        here.flat_map(|it| it.select(backups)).collect()
    }

    /// The same for a keyspace that a restore of the cluster needs. Another history may have
    /// continued its only branch, and the backups from before may have expired.
    pub(super) fn filter_or_warn(
        &self,
        name: &str,
        directory: ClusterId,
        backups: &[BackupName],
        warn: impl FnOnce(String),
    ) -> Result<Vec<BackupName>> {
        let selected = self.filter(directory, backups);
        if !selected.is_empty() || backups.is_empty() {
            return Ok(selected);
        }
        if self.is_explicit {
            ensure!(
                branches(backups).len() == 1,
                "keyspace {name} has no branch that belongs to the chosen one: add its own from `metastore snapshot list`, as in --branch N,{name}=M"
            );
            warn(format!(
                "the last backups of keyspace {name} may be of another history: --time chooses an earlier state"
            ));
        }
        Ok(backups.to_vec())
    }
}

/// The branches in these directories, with the one that was written last at the front.
fn candidates(
    reading: &Reading<'_>,
    directories: &[(&str, ClusterId)],
    moment: Moment,
) -> Result<Vec<Candidate>> {
    let mut all = Vec::new();
    for &(name, directory) in directories {
        let backups = reading.list(directory).with_context(|| format!("keyspace {name}"))?;
        all.extend(branches(&backups).into_iter().map(|end| Candidate {
            keyspace: name.to_owned(),
            directory,
            end,
            histories: vec![end.branch],
            share: None,
            // A gap in the last branch is an error, and no reason to take an older one.
            has_moment: moment == Moment::Newest
                || Plan::new(&end.branch.select(&backups), moment).is_ok(),
        }));
    }

    all.sort_by_key(|it| Reverse((it.end.time_ms, it.end.branch)));
    Ok(all)
}

/// Matches the branches of tenants with those of `default`, by their origins. Times cannot do that, because the first backups of a
/// branch expire. A backup that cannot be read belongs to no history.
fn assign_histories(reading: &Reading<'_>, all: &mut [Candidate]) -> Result<()> {
    let (defaults, tenants): (Vec<_>, Vec<_>) =
        all.iter_mut().partition(|it| it.keyspace == DEFAULT_NAME);
    if defaults.len() < 2 || tenants.is_empty() {
        let only = defaults.first().map_or(Branch::FIRST, |it| it.end.branch);
        for tenant in tenants {
            tenant.histories = vec![only];
        }
        return Ok(());
    }
    let mut origins = Vec::new();
    for default in defaults {
        let origin = reading.inspect(default.directory, &default.end)?.and_then(|it| it.origin);
        origins.extend(origin.map(|origin| (default.end.branch, origin)));
    }
    for tenant in tenants {
        tenant.histories = match reading.inspect(tenant.directory, &tenant.end)?.map(|it| it.origin)
        {
            Some(Some(own)) => {
                let same = origins.iter().filter(|(_, origin)| own.is_same_history(origin));
                same.map(|(branch, _)| *branch).collect()
            }
            // It is from before format level 4, when there was only one branch.
            Some(None) => vec![Branch::FIRST],
            None => Vec::new(),
        };
    }
    Ok(())
}

/// Lists the branches of `default` and of the keyspace that the error names, and says how to choose.
fn describe(reading: &Reading<'_>, all: &[Candidate], error: &ChoiceError) -> Result<String> {
    let (ChoiceError::OlderIsHigher(name) | ChoiceError::Unknown(name)) = error;
    let mut text = String::new();
    for candidate in
        all.iter().rev().filter(|it| it.keyspace == DEFAULT_NAME || it.keyspace == *name)
    {
        let Candidate { keyspace, directory, end, histories, .. } = candidate;
        let mut sizes = reading.sizes_bytes(*directory)?;
        sizes.retain(|name, _| name.branch == end.branch);
        let first_ms = sizes.keys().map(|name| name.time_ms).fold(end.time_ms, u64::min);
        let [from, to] =
            [first_ms, end.time_ms].map(|ms| humantime::format_rfc3339_seconds(time(ms)));
        let (branch, revision, total) = (end.branch.0, end.revision.0, size(sizes.values().sum()));
        write!(
            text,
            "  branch {branch} of {keyspace}: up to revision {revision}, from {from} to {to}, {total}"
        )?;
        if keyspace != DEFAULT_NAME {
            for history in histories {
                write!(text, ", belongs to branch {} of default", history.0)?;
            }
        }
        text.push('\n');
    }
    text.push_str("Choose with --branch N (restore.branch in the Helm chart), or with --time");
    if name != DEFAULT_NAME {
        write!(
            text,
            ". Tenants follow the branch of default, unless you name theirs: --branch N,{name}=M"
        )?;
    }
    Ok(text)
}
