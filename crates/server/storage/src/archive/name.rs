//! Names of backups, which say what they contain.
//!
//! ```text
//! 00000000000000000540-00000000000000000500-1766379906123.increment
//! revision 540          after revision 500   written at, in ms since 1970
//! ```
//!
//! They are sorted by revision, so that the newest one is the last of a list. In a [`Branch`] other than the first, the time is
//! followed by `-branch1`, `-branch2` and so on.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;

use state::Revision;
use state::checkpoint::CheckpointHeader;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BackupKind {
    /// The whole state.
    Full,
    /// The changes since another backup.
    Increment,
}

/// What a backup contains. The order is that of the names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BackupName {
    /// The revision of the state.
    pub revision: Revision,
    /// Every revision after this one, up to `revision`, can be restored with it: alone if it is a full backup, otherwise together
    /// with one that ends here or later.
    pub after: Revision,
    /// When the state was current, in milliseconds since 1970, by the clock of the member.
    pub time_ms: u64,
    pub kind: BackupKind,
    pub branch: Branch,
}

/// Counts the histories that have written to one directory, from 0. Below format level 4 there is only one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Branch(pub u32);

/// The newest backup of each branch. The one that was written last comes first: its history is the living one.
pub fn branches<'a>(backups: impl IntoIterator<Item = &'a BackupName>) -> Vec<BackupName> {
    let mut by_branch = BTreeMap::<Branch, Vec<&BackupName>>::new();
    for name in backups {
        by_branch.entry(name.branch).or_default().push(name);
    }
    let mut ends: Vec<BackupName> = by_branch.into_values().filter_map(newest).collect();
    ends.sort_by_key(|end| Reverse((end.time_ms, end.branch)));
    ends
}

/// The newest of the backups of one branch.
pub(super) fn newest<'a>(backups: impl IntoIterator<Item = &'a BackupName>) -> Option<BackupName> {
    backups.into_iter().max_by_key(|name| (name.revision, name.time_ms)).copied()
}

impl Branch {
    pub const FIRST: Branch = Branch(0);

    /// Those of the backups that are in this branch.
    pub fn select(self, backups: &[BackupName]) -> Vec<BackupName> {
        backups.iter().filter(|name| name.branch == self).copied().collect()
    }
}

impl BackupName {
    /// The name of a full backup of this state.
    pub fn full(header: &CheckpointHeader, branch: Branch, time_ms: u64) -> BackupName {
        let after = Revision(header.compacted.map_or(0, |compacted| compacted.0 - 1));
        BackupName { revision: header.revision, after, time_ms, kind: BackupKind::Full, branch }
    }

    pub fn is_full(&self) -> bool {
        self.kind == BackupKind::Full
    }

    /// A text that sorts before the names of all backups of this revision, and after those of lower ones.
    pub fn before(revision: Revision) -> String {
        format!("{:020}", revision.0)
    }

    /// Reads a name. `None` if it is that of another file.
    pub fn parse(text: &str) -> Option<BackupName> {
        let (numbers, kind) = text.split_once('.')?;
        let kind = match kind {
            "full" => BackupKind::Full,
            "increment" => BackupKind::Increment,
            _ => return None,
        };
        let (numbers, branch) = numbers.split_once("-branch").unwrap_or((numbers, "0"));
        let branch = Branch(branch.parse().ok()?);
        let mut numbers = numbers.split('-').map(str::parse::<u64>);
        let mut next = || numbers.next()?.ok();
        let revision = Revision(i64::try_from(next()?).ok()?);
        let after = Revision(i64::try_from(next()?).ok()?);
        let name = BackupName { revision, after, time_ms: next()?, kind, branch };
        // No other text has this meaning.
        (name.to_string() == text && after < revision).then_some(name)
    }
}

impl fmt::Display for BackupName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            BackupKind::Full => "full",
            BackupKind::Increment => "increment",
        };
        let BackupName { revision, after, time_ms, branch, .. } = self;
        write!(f, "{:020}-{:020}-{time_ms:013}", revision.0, after.0)?;
        if *branch != Branch::FIRST {
            write!(f, "-branch{}", branch.0)?;
        }
        write!(f, ".{kind}")
    }
}

#[test]
fn names_can_be_read_and_sorted() {
    let name = BackupName {
        revision: Revision(540),
        after: Revision(500),
        time_ms: 1_766_379_906_123,
        kind: BackupKind::Increment,
        branch: Branch::FIRST,
    };
    let text = "00000000000000000540-00000000000000000500-1766379906123.increment";
    assert_eq!((name.to_string().as_str(), BackupName::parse(text)), (text, Some(name)));
    assert!(BackupName::before(Revision(540)).as_str() < text);
    assert!(BackupName::before(Revision(541)).as_str() > text);
    let later = text.replace('.', "-branch2.");
    assert_eq!(BackupName::parse(&later), Some(BackupName { branch: Branch(2), ..name }));
    for other in [
        "00000000000000000540-00000000000000000500-1766379906123-branch0.full",
        "",
        "x",
        "1-0-1.full",
        "00000000000000000540-00000000000000000540-1766379906123.increment",
        "00000000000000000540-00000000000000000500-1766379906123.tmp",
        "99999999999999999999-00000000000000000500-1766379906123.full",
        "00000000000000000540-00000000000000000500-1766379906123-1.full",
    ] {
        assert_eq!(BackupName::parse(other), None, "{other}");
    }
}
