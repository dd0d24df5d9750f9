//! Chooses the branch of the backups that this data continues.
//!
//! ```text
//! branch 0   full ─ increment ─ increment          then all members return from old copies
//! branch 1            full ─ increment ─ …         the same revisions, with other changes
//! ```
//!
//! A member never continues or expires the backups of another branch: they may be the only good copy.

use anyhow::Result;
use state::Revision;
use storage::archive::{Branch, branches};

use super::Archiver;
use super::comparison::Relation;

impl Archiver {
    /// The branch that this member writes to.
    ///
    /// # Errors
    /// The store cannot be read, or it has only backups of other data, and this data must not take their place as the newest.
    pub(super) async fn own_branch(&self) -> Result<Branch> {
        // Full backups and increments both ask, and a search reads whole backups.
        let _only_search = self.branch_search.lock().await;
        if let Some(branch) = self.branch.get() {
            return Ok(branch);
        }
        if let Some(name) = self.tenant_name()
            && self.folder.is_of_other_tenant(name).await?
        {
            return Err(self.other_history());
        }
        let ends = branches(&self.folder.list().await?);
        let last_written = ends.first().map_or(Branch::FIRST, |end| end.branch);
        for end in &ends {
            match self.compare(end).await? {
                Relation::Superseding => return Err(self.other_history()),
                Relation::Other => {}
                // Only proof leads back to a branch that another one has followed.
                Relation::Plausible | Relation::Unreadable if end.branch != last_written => {}
                _ => return Ok(self.enter(end.branch, last_written)),
            }
        }
        let new = match ends.iter().map(|end| end.branch.0).max() {
            None => Some(0),
            Some(highest) => highest.checked_add(1).filter(|_| self.may_begin_branch()),
        };
        Ok(self.enter(Branch(new.ok_or_else(|| self.other_history())?), last_written))
    }

    /// Releases below the format level do not know branches. And a cluster that has started empty by mistake is about to be restored
    /// from the newest backup, which must not be its own.
    fn may_begin_branch(&self) -> bool {
        let has_data = self.handle.reader().revision() > Revision::FIRST
            || self.handle.catalog().tenants().next().is_some();
        // Until a person has chosen between two histories, the other one may be right.
        let is_undisputed = self.handle.own_repair().borrow().other_histories.is_empty();
        has_data && is_undisputed && self.origin().is_some()
    }

    fn enter(&self, branch: Branch, last_written: Branch) -> Branch {
        if branch != last_written {
            tracing::warn!(
                keyspace = self.tenant_name(),
                branch = branch.0,
                "the last backups are of another history: they are kept, and new ones go to another branch"
            );
            self.history.borrow_mut().require_full_backup();
            self.fulls.end_pause();
        }
        self.branch.set(Some(branch));
        branch
    }
}
