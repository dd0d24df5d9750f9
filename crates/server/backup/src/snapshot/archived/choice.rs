//! Decides which branches a command may read. It does not access the store.
//!
//! ```text
//! branch 0   up to revision 9000     then all volumes are lost
//! branch 1   up to revision 2        written last, by the empty cluster: a person must choose
//! ```
//!
//! Each directory numbers its branches by itself. A *history* is a branch of `default` with the tenants' branches that belong to it.

use std::collections::{BTreeMap, BTreeSet};

use state::catalog::DEFAULT_NAME;
use state::{ClusterId, Revision};
use storage::archive::{BackupName, Branch, Moment};

use crate::arguments::BadArguments;

/// The value of `--branch`, such as `0` or `0,shop=1`.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Wanted {
    pub(super) history: Option<Branch>,
    of_tenants: BTreeMap<String, Branch>,
}

/// One branch of one directory.
#[derive(Clone, Debug)]
pub(super) struct Candidate {
    pub(super) keyspace: String,
    pub(super) directory: ClusterId,
    /// Its newest backup.
    pub(super) end: BackupName,
    /// The branches of `default` that it belongs to. There are several if it has ended before they diverged.
    pub(super) histories: Vec<Branch>,
    /// Whether it can restore the wanted moment.
    pub(super) has_moment: bool,
    /// `None` without `--branch`, and if only its number can tell.
    pub(super) share: Option<Share>,
}

/// The backups of a branch that belong to the history that `--branch` names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Share {
    All,
    Through(BackupName),
    Nothing,
}

/// What a command reads.
#[derive(Clone, Copy)]
pub(super) enum Scope<'a> {
    Cluster,
    Keyspace(&'a str),
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum ChoiceError {
    #[error(
        "an older branch of keyspace {0} has a higher revision than the one that would be restored"
    )]
    OlderIsHigher(String),
    #[error("keyspace {0} has no backups in the branch that --branch names")]
    Unknown(String),
}

/// The candidates that may be read. They must be sorted, with the one that was written last at the front.
pub(super) fn choose<'a>(
    all: &'a [Candidate],
    wanted: &Wanted,
    scope: Scope<'_>,
    moment: Moment,
) -> Result<Vec<&'a Candidate>, ChoiceError> {
    let defaults = of_keyspace(all, DEFAULT_NAME);
    reject_unknown(all, wanted, defaults.len() > 1)?;
    let keyspaces: Vec<&str> = match scope {
        Scope::Keyspace(name) => vec![name],
        Scope::Cluster => {
            let names = all.iter().map(|it| it.keyspace.as_str());
            let tenants: BTreeSet<&str> = names.filter(|name| *name != DEFAULT_NAME).collect();
            [DEFAULT_NAME].into_iter().chain(tenants).collect()
        }
    };
    let position = defaults.iter().position(|it| it.has_moment).unwrap_or(0);
    let (later, rest) = defaults.split_at(position);
    let implied = rest.first().map_or(Branch::FIRST, |it| it.end.branch);
    let mut chosen = Vec::new();
    for name in keyspaces {
        let mut rivals = of_keyspace(all, name);
        wanted.narrow(name, &mut rivals, defaults.len() > 1);
        let mut readable = rivals.clone();
        let is_named = wanted.history.is_some() || wanted.of_tenants.contains_key(name);
        let taken = match scope {
            Scope::Keyspace(_) if is_named && readable.is_empty() => {
                return Err(ChoiceError::Unknown(name.to_owned()));
            }
            Scope::Keyspace(_) => readable.iter().find(|it| it.has_moment).or(readable.first()),
            Scope::Cluster if is_named => readable.first(),
            Scope::Cluster => {
                readable.retain(|it| it.belongs_to(implied));
                // The revision has ruled out the later histories.
                rivals.retain(|it| !later.iter().any(|later| it.belongs_to(later.end.branch)));
                readable.first()
            }
        };
        let taken = taken.copied();
        if !matches!(moment, Moment::Time(_)) && rivals.iter().any(|it| it.exceeds(taken)) {
            return Err(ChoiceError::OlderIsHigher(name.to_owned()));
        }
        chosen.extend(readable);
    }
    Ok(chosen)
}

fn of_keyspace<'a>(all: &'a [Candidate], name: &str) -> Vec<&'a Candidate> {
    all.iter().filter(|it| it.keyspace == name).collect()
}

fn reject_unknown(
    all: &[Candidate],
    wanted: &Wanted,
    has_histories: bool,
) -> Result<(), ChoiceError> {
    let mut numbered = all.iter().filter(|it| !has_histories || it.keyspace == DEFAULT_NAME);
    if wanted.history.is_some_and(|branch| !numbered.any(|it| it.end.branch == branch)) {
        return Err(ChoiceError::Unknown(DEFAULT_NAME.to_owned()));
    }
    for (name, branch) in &wanted.of_tenants {
        if !all.iter().any(|it| it.keyspace == *name && it.end.branch == *branch) {
            return Err(ChoiceError::Unknown(name.clone()));
        }
    }
    Ok(())
}

impl Wanted {
    pub(super) fn parse(text: Option<&str>) -> Result<Wanted, BadArguments> {
        let mut wanted = Wanted::default();
        let Some(text) = text else { return Ok(wanted) };
        let invalid = || {
            BadArguments(format!("--branch is a number, or a list such as 0,shop=1, not {text:?}"))
        };
        for part in text.split(',') {
            let (name, number) = part.split_once('=').unwrap_or((DEFAULT_NAME, part));
            let branch = Branch(number.parse().map_err(|_| invalid())?);
            let earlier = if name == DEFAULT_NAME {
                wanted.history.replace(branch)
            } else {
                wanted.of_tenants.insert(name.to_owned(), branch)
            };
            if earlier.is_some() {
                return Err(invalid());
            }
        }
        Ok(wanted)
    }

    pub(super) fn is_given(&self) -> bool {
        *self != Wanted::default()
    }

    /// The branch that the number names: that of `default` if it has several, or else that of the
    /// keyspace which is read, or else that of the tenant which has left it first.
    pub(super) fn numbered<'a>(
        &self,
        all: &'a [Candidate],
        scope: Scope<'_>,
    ) -> Option<&'a Candidate> {
        let has_rival = |it: &&Candidate| {
            all.iter()
                .any(|other| other.keyspace == it.keyspace && other.end.branch != it.end.branch)
        };
        let numbered = all.iter().filter(|it| Some(it.end.branch) == self.history);

        numbered
            .filter(|it| !self.names_tenant(&it.keyspace))
            .filter(has_rival)
            .min_by_key(|it| (it.keyspace != DEFAULT_NAME, !scope.includes(it), it.end.time_ms))
    }

    pub(super) fn names_branch(&self, candidate: &Candidate) -> bool {
        self.of_tenants.get(&candidate.keyspace) == Some(&candidate.end.branch)
    }

    pub(super) fn names_tenant(&self, name: &str) -> bool {
        self.of_tenants.contains_key(name)
    }

    /// Removes the candidates of one keyspace that the flag rules out.
    fn narrow(&self, name: &str, candidates: &mut Vec<&Candidate>, has_histories: bool) {
        let has_branches = candidates.iter().any(|it| it.end.branch != candidates[0].end.branch);
        match (self.of_tenants.get(name).copied(), self.history) {
            (Some(branch), history) => {
                // Each history may have its own tenant of this name, with the same numbers.
                let own: Vec<ClusterId> = candidates
                    .iter()
                    .filter(|it| history.is_some_and(|history| it.belongs_to(history)))
                    .map(|it| it.directory)
                    .collect();
                candidates.retain(|it| it.end.branch == branch);
                if candidates.iter().any(|it| own.contains(&it.directory)) {
                    candidates.retain(|it| own.contains(&it.directory));
                }
            }
            (None, Some(branch)) => candidates.retain(|it| match it.share {
                Some(share) => share != Share::Nothing,
                None if has_histories => it.belongs_to(branch),
                // Only tenants have diverged, so the number is theirs.
                None => !has_branches || it.end.branch == branch,
            }),
            (None, None) => {}
        }
    }
}

impl Scope<'_> {
    fn includes(self, candidate: &Candidate) -> bool {
        match self {
            Scope::Cluster => true,
            Scope::Keyspace(name) => name == candidate.keyspace,
        }
    }
}

impl Candidate {
    /// The newest of its backups that may be read.
    pub(super) fn last(&self) -> BackupName {
        if let Some(Share::Through(last)) = self.share { last } else { self.end }
    }

    /// The `backups` of its directory that may be read.
    pub(super) fn select(&self, backups: &[BackupName]) -> Vec<BackupName> {
        let mut own = self.end.branch.select(backups);
        if let Some(Share::Through(last)) = self.share {
            own.retain(|name| (name.revision, name.time_ms) <= (last.revision, last.time_ms));
        }
        own
    }

    fn belongs_to(&self, history: Branch) -> bool {
        self.histories.contains(&history)
    }

    /// Whether this is older than `taken`, and has a higher revision. `None` means that the keyspace would be missing.
    fn exceeds(&self, taken: Option<&Candidate>) -> bool {
        let Some(taken) = taken else { return self.end.revision > Revision::FIRST };
        // Within one history, somebody has deleted or replaced the keyspace on purpose.
        let is_replaced = self.directory != taken.directory
            && self.histories.iter().any(|history| taken.belongs_to(*history));
        !is_replaced
            && self.last().time_ms <= taken.last().time_ms
            && self.last().revision > taken.last().revision
    }
}

#[cfg(test)]
mod tests {
    use storage::archive::BackupKind;

    use super::*;

    const SHOP: Scope<'static> = Scope::Keyspace("shop");

    /// Each row has a directory, a branch, its history and its revision, the oldest first. Directory 0 is `default`, the others `shop`.
    /// Returns the chosen revisions, or the error.
    fn chosen(rows: &[[u32; 4]], flag: Option<&str>, scope: Scope<'_>, moment: Moment) -> String {
        let mut all = Vec::new();
        for (time_ms, &[directory, branch, history, revision]) in (1_u64..).zip(rows) {
            let (revision, branch) = (Revision(revision.into()), Branch(branch));
            all.push(Candidate {
                keyspace: if directory == 0 { DEFAULT_NAME } else { "shop" }.to_owned(),
                directory: ClusterId(directory.into()),
                end: BackupName {
                    revision,
                    after: Revision(0),
                    time_ms,
                    kind: BackupKind::Full,
                    branch,
                },
                histories: vec![Branch(history)],
                share: None,
                has_moment: !matches!(moment, Moment::Revision(wanted) if wanted > revision),
            });
        }
        all.reverse();
        match choose(&all, &Wanted::parse(flag).expect("valid"), scope, moment) {
            Ok(chosen) => {
                format!("{:?}", chosen.iter().map(|it| it.end.revision.0).collect::<Vec<_>>())
            }
            Err(ChoiceError::OlderIsHigher(name)) => format!("higher {name}"),
            Err(ChoiceError::Unknown(name)) => format!("unknown {name}"),
        }
    }

    fn newest(rows: &[[u32; 4]], flag: Option<&str>) -> String {
        chosen(rows, flag, Scope::Cluster, Moment::Newest)
    }

    #[test]
    fn an_older_branch_with_a_higher_revision_needs_a_choice() {
        let rows = [[0, 0, 0, 90], [0, 1, 1, 2]];
        let results = [None, Some("0"), Some("1"), Some("2")].map(|flag| newest(&rows, flag));
        assert_eq!(results, ["higher default", "[90]", "[2]", "unknown default"]);
        let moments =
            [Moment::Revision(Revision(2)), Moment::Revision(Revision(3)), Moment::Time(9)];
        let results = moments.map(|moment| chosen(&rows, None, Scope::Cluster, moment));
        assert_eq!(results, ["higher default", "[90]", "[2]"]);
        assert_eq!(newest(&[[0, 0, 0, 90], [0, 1, 1, 90]], None), "[90]");
        assert_eq!(newest(&[[0, 0, 0, 90], [0, 1, 1, 2], [0, 2, 2, 3]], None), "higher default");
    }

    #[test]
    fn a_lost_tenant_needs_a_choice_and_a_replaced_one_does_not() {
        let rows = [[0, 0, 0, 1], [1, 0, 0, 90], [0, 1, 1, 2], [2, 0, 1, 3]];
        assert_eq!(newest(&rows[..3], None), "higher shop");
        assert_eq!(chosen(&rows[..3], None, SHOP, Moment::Newest), "[90]");
        let flags = [None, Some("0"), Some("1")];
        assert_eq!(flags.map(|flag| newest(&rows, flag)), ["higher shop", "[1, 90]", "[2, 3]"]);
        let exported = flags.map(|flag| chosen(&rows, flag, SHOP, Moment::Newest));
        assert_eq!(exported, ["higher shop", "[90]", "[3]"]);
        assert_eq!(newest(&[[0, 0, 0, 1], [1, 0, 0, 90], [2, 0, 0, 3]], None), "[1, 3, 90]");
    }

    #[test]
    fn tenants_number_their_branches_by_themselves() {
        let rows = [[0, 1, 1, 5], [1, 0, 1, 90], [0, 2, 2, 6], [1, 1, 2, 3]];
        let results = ["1", "2", "2,shop=0", "2,shoe=0"].map(|flag| newest(&rows, Some(flag)));
        assert_eq!(results, ["[5, 90]", "[6, 3]", "[6, 90]", "unknown shoe"]);
        let rows = [[0, 0, 0, 1], [1, 0, 0, 90], [1, 1, 0, 3]];
        let results = [None, Some("0"), Some("1")].map(|flag| newest(&rows, flag));
        assert_eq!(results, ["higher shop", "[1, 90]", "[1, 3]"]);
    }

    #[test]
    fn the_history_decides_between_tenants_with_the_same_name_and_branch() {
        let rows = [[0, 0, 0, 1], [1, 0, 0, 90], [0, 1, 1, 2], [2, 0, 1, 3]];
        let flags = [Some("0,shop=0"), Some("1,shop=0")];
        assert_eq!(flags.map(|flag| newest(&rows, flag)), ["[1, 90]", "[2, 3]"]);
        assert_eq!(flags.map(|flag| chosen(&rows, flag, SHOP, Moment::Newest)), ["[90]", "[3]"]);
    }

    #[test]
    fn a_malformed_branch_is_rejected() {
        for text in ["", "old", "-1", "0,1", "shop=", "shop=0,shop=1"] {
            Wanted::parse(Some(text)).expect_err(text);
        }
    }
}
