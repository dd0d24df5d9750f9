//! Checks that need the whole run, or all members.

use replication::comparison::{Verdict, judge};
use state::digest::digest;
use state::mvcc::hash::hash_kv;
use state::{KeyspaceId, MemberId};

use super::Cluster;
use super::report::{Fault, Rare, Report};
use super::watchers::Watcher;
use crate::checks::history::{self, Change};
use crate::checks::{Violation, search};

/// Operations that are checked without regard to revisions as well.
const SEARCHED_OPERATIONS_MAX: usize = 60;

impl Cluster {
    /// Checks the whole run.
    pub(super) fn judge(mut self) -> Result<Report, Violation> {
        self.check_operations()?;
        self.committed.check_revisions()?;
        let keyspaces = self.committed.keyspaces();
        self.watchers.iter().try_for_each(|watcher| watcher.check(&self.committed, true))?;
        keyspaces.serving().try_for_each(|(id, _)| self.compare_hashes(id))?;
        self.check_newer_commands()?;
        let report = &mut self.report;
        if self.watchers.iter().any(|watcher| watcher.compactions > 0) {
            report.rare.add(Rare::WatcherCompacted);
        }
        report.runs = 1;
        report.simulated_ms = self.now_ms;
        report.operations = self.observed.values().map(|it| it.operations.len() as u64).sum();
        report.entries = self.committed.last();
        report.leaders = self.leaders.count() as u64;
        report.changes_watched = self.watchers.iter().map(Watcher::received).sum::<usize>() as u64;
        Ok(self.report)
    }

    /// Checks what clients have seen of the present history.
    pub(super) fn check_operations(&self) -> Result<(), Violation> {
        for (id, observed) in self.observed.iter().filter(|(_, it)| !it.operations.is_empty()) {
            let changes = self.committed.keyspaces().model(*id).changes();
            let checked = history::check(changes, &observed.operations);
            let checked = checked.and_then(|()| self.search(*id, changes, &observed.operations));
            checked.map_err(|what| format!("{id}: {what}"))?;
        }
        Ok(())
    }

    /// The first operations again, without their revisions.
    fn search(
        &self,
        id: KeyspaceId,
        changes: &[Change],
        operations: &[history::Operation],
    ) -> Result<(), Violation> {
        if self.settings.leases > 0 || self.settings.compacts {
            // Leases change keys although no client asks for it, and a compaction lets a put fail.
            return Ok(());
        }
        if self.settings.faults.contains(&Fault::Disaster) {
            // Nobody records the writes to the lost members.
            return Ok(());
        }
        let is_restored = self.committed.keyspaces().model(id).compacted() > 0;
        let in_steps = self.settings.deletes_in_steps && !id.is_default();
        if is_restored || in_steps || self.settings.deletes_ranges {
            // The search begins without keys, and deletes single ones.
            return Ok(());
        }
        let mut first: Vec<&history::Operation> = operations.iter().collect();
        first.sort_by_key(|operation| operation.called);
        first.truncate(SEARCHED_OPERATIONS_MAX);
        let mut first: Vec<history::Operation> = first.into_iter().cloned().collect();
        let Some(end) = first.last().map(|last| last.called) else { return Ok(()) };
        // An answer that came later may depend on operations that are left out.
        for operation in first.iter_mut().filter(|operation| operation.returned > end) {
            operation.outcome = history::Outcome::Unknown;
        }
        search::check(&first, &|revision| {
            let change = changes.iter().find(|change| change.revision == revision)?;
            change.value.clone()
        })
    }

    /// The comparison of the product, begun by this member: it must never blame one.
    pub(super) fn compare_members(&self, id: MemberId) -> Result<(), Violation> {
        let mut keyspaces = self.committed.keyspaces().serving();
        keyspaces.try_for_each(|(keyspace, _)| self.compare_keyspace(id, keyspace))
    }

    fn compare_keyspace(&self, id: MemberId, keyspace: KeyspaceId) -> Result<(), Violation> {
        let reader_of = |id: &MemberId| {
            let running = self.members[id].running.as_ref().filter(|_| self.is_in_present(*id))?;
            Some(running.applier.state().keyspace(keyspace)?.reader())
        };
        let Some(own) = reader_of(&id).and_then(|reader| digest(reader, i64::MAX)) else {
            return Ok(());
        };
        let response = |member| {
            let reader = reader_of(member)
                .filter(|it| it.inspect_cluster(|all| all.applied) >= own.applied)?;
            Some(digest(reader, own.history.hash_revision)?.into())
        };
        let responses = self.members.keys().map(|member| (*member, response(member))).collect();
        match judge(&own, &responses) {
            Verdict::Same | Verdict::Incomplete => Ok(()),
            verdict => {
                Err(format!("{keyspace}: the comparison of {id} finds {verdict:?}: {responses:?}"))
            }
        }
    }

    fn compare_hashes(&self, id: KeyspaceId) -> Result<(), Violation> {
        let members = self.present_members();
        let running = members.filter_map(|member| member.running.as_ref());
        let mut hashes = running.map(|running| {
            let reader =
                running.applier.state().keyspace(id).expect("it has applied everything").reader();
            let hash = hash_kv(reader, 0).expect("the newest revision is there");
            (hash.hash_revision, hash.compact_revision, hash.hash)
        });
        let first = hashes.next();
        if hashes.all(|hash| Some(hash) == first) {
            return Ok(());
        }
        Err(format!("members at the same entry have different data in {id}"))
    }
}
