//! Renews and expires leases on the leader.
//!
//! ```text
//!  keep-alive ─▶ in the window of its lease, and the log is current? ─ yes ─▶ answer at once, log it with others later
//!                  └─ no ─▶ LeaseRenew, one for all that came together ─▶ applied ─▶ answer
//!  deadline passed ─▶ LeaseExpire ─▶ applied unless a renewal got into the log before it
//! ```
//!
//! A renewal that a client was told of must survive a change of leader. So the newest renewal in the log has a *window*, and
//! a new leader assumes that the lease was renewed as late as that window and its own election allow:
//!
//! ```text
//!  log      renewed at 5 s, ttl 60 s ├──────── window ────────┤ 36 s
//!  asked                               25 s ✓ at once            37 s ─▶ waits for the log
//!  elected                             27 s ─▶ ends at 88 s      50 s ─▶ ends at 96 s
//! ```
//!
//! A lease never ends early. `docs/design/leases.md` has the proof, and how late it can end.
//!
//! However many leases end together, one command at a time ends a limited number of them: other
//! requests are applied between these commands.
//!
//! It does not change the state: its decisions are commands for the log.

use std::collections::{BTreeMap, BTreeSet};

use state::command::{LeaseExpire, LeaseRenew, Operation};
use state::lease::{Lease, Leases, deadline};
use state::limits::EXPIRIES_PER_COMMAND;
use state::mutants::{self, Mutant};
use state::{ClusterTime, FormatLevel, LeaseId, Term};

use crate::limits::{
    EXPIRED_KEYS_PER_COMMAND, EXPIRY_CANDIDATES_PER_TURN, LEADERLESS_MS_MAX,
    LEASE_RENEWAL_GRACE_MS, LEASE_RENEWAL_INTERVAL_MS, OWN_COMMAND_PAUSE_MS, OWN_COMMAND_RETRY_MS,
};

#[cfg(test)]
mod tests;

/// With this many unlogged renewals, the leader does not wait for the end of the interval. A larger command would delay other requests.
const UNLOGGED_RENEWALS_MAX: usize = 1000;

/// Renews and expires leases, see the module.
#[derive(Debug, Default)]
pub struct Lessor {
    /// `None` if this member is not the leader.
    leadership: Option<Leadership>,
}

#[derive(Debug)]
struct Leadership {
    term: Term,
    since: ClusterTime,
    log: AppliedLog,
    /// Batches from this time on are of this term, and the machine has not been suspended since their creation.
    awake_since: ClusterTime,
    /// The times from which lifetimes count, where they are later than the log says.
    renewed: BTreeMap<LeaseId, ClusterTime>,
    /// When renewals that the log has caught up with are removed next.
    next_cleanup: ClusterTime,
    /// Renewals that have not been proposed, with their times.
    unlogged: BTreeMap<LeaseId, ClusterTime>,
    /// When these are proposed.
    unlogged_due: ClusterTime,
    /// Renewals that have been proposed, with their times.
    logging: BTreeMap<LeaseId, ClusterTime>,
    /// The expiry that has been proposed and not applied.
    expiry: Option<PendingExpiry>,
    /// Nothing is proposed before: the log would refuse it.
    paused_until: ClusterTime,
    /// The last search for ended leases. A keep-alive may have waited for the applier since then, and is in time if its
    /// lease had not ended by then.
    searched_at: ClusterTime,
}

/// What the applied entries say about the whole cluster.
#[derive(Clone, Copy, Debug, Default)]
pub struct AppliedLog {
    /// The time of the last batch.
    pub time: ClusterTime,
    /// Whether there are other members, one of which may lead already.
    pub has_peers: bool,
    pub format_level: FormatLevel,
}

/// A command that takes leases off the front of the deadlines: it ends them, or closes their inherited windows.
#[derive(Debug)]
struct PendingExpiry {
    /// Those that it ends.
    leases: BTreeSet<LeaseId>,
    /// One of its leases, with its deadline: once it is gone or has another one, the command was applied.
    first: LeaseId,
    first_deadline: ClusterTime,
    /// When the command counts as lost.
    retry_at: ClusterTime,
}

impl PendingExpiry {
    fn is_applied(&self, leases: &Leases) -> bool {
        leases.get(self.first).is_none_or(|lease| lease.deadline != self.first_deadline)
    }
}

/// The answer to a keep-alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeepAlive {
    /// The lease lives for its whole lifetime from now on.
    Renewed {
        /// In seconds.
        ttl_s: i64,
    },
    /// The renewal must be in the log first: ask [`Lessor::logged`] when something has been
    /// applied.
    Logging,
    /// There is no such lease, or a recovery lets it run out.
    Unknown,
    /// The lease has expired and is about to be removed: ask again when something has been applied.
    Ending,
    /// This member is not the leader.
    NotLeader,
}

impl Lessor {
    /// Begins to lead in `term`, or ends it. What was logged before `since` may be of another leader.
    pub fn set_leadership(&mut self, term: Option<Term>, since: ClusterTime) {
        if self.term() != term {
            self.leadership = term.map(|term| Leadership {
                term,
                since,
                log: AppliedLog::default(),
                awake_since: since,
                renewed: BTreeMap::new(),
                next_cleanup: since,
                unlogged: BTreeMap::new(),
                unlogged_due: since,
                logging: BTreeMap::new(),
                expiry: None,
                paused_until: ClusterTime::default(),
                searched_at: ClusterTime::default(),
            });
        }
    }

    /// Tells a leader what has been applied.
    pub fn set_log(&mut self, log: AppliedLog) {
        if let Some(leadership) = &mut self.leadership {
            leadership.log = log;
        }
    }

    /// The machine was suspended before `now`. Other members have counted that time, and its clock has not.
    pub fn resumed(&mut self, now: ClusterTime) {
        if let Some(leadership) = &mut self.leadership {
            leadership.awake_since = ClusterTime(now.0.saturating_add(1));
        }
    }

    /// The term in which this member renews and expires leases.
    pub fn term(&self) -> Option<Term> {
        self.leadership.as_ref().map(|leadership| leadership.term)
    }

    /// Whether this member renews and expires leases.
    pub fn is_leader(&self) -> bool {
        self.leadership.is_some()
    }

    /// For how long this member has renewed and expired leases, in milliseconds; `None` if it does not.
    pub fn leads_for_ms(&self, now: ClusterTime) -> Option<u64> {
        self.leadership.as_ref().map(|leadership| now.0.saturating_sub(leadership.since.0))
    }

    /// Renews a lease.
    pub fn keep_alive(&mut self, leases: &Leases, id: LeaseId, now: ClusterTime) -> KeepAlive {
        let Some(leadership) = &mut self.leadership else { return KeepAlive::NotLeader };
        let Some(lease) = leases.get(id).filter(|lease| !lease.runs_out) else {
            return KeepAlive::Unknown;
        };
        if leadership.is_expiring(id) || leadership.ends(id, lease) <= leadership.searched_at {
            return KeepAlive::Ending;
        }
        // The leader before this one may have promised more than this renewal does.
        leadership.count_from(id, now.max(leadership.inherited_renewal(lease).unwrap_or(now)));
        let is_proposed = leadership.is_proposed(id, now);
        if !leadership.covers(lease, now) && !mutants::is(Mutant::RenewalNotLogged) {
            if !is_proposed {
                leadership.log_renewal(id, now, now);
            }
            return KeepAlive::Logging;
        }
        let is_logged = lease.has_window && now <= after_grace(logged_at(lease));
        if leadership.has_windows() && !is_logged && !is_proposed {
            // The intervals are the same in all keyspaces, so that these share a sync.
            let due =
                now.0.saturating_add(LEASE_RENEWAL_INTERVAL_MS - now.0 % LEASE_RENEWAL_INTERVAL_MS);
            leadership.log_renewal(id, now, ClusterTime(due));
        }
        KeepAlive::Renewed { ttl_s: lease.ttl_s }
    }

    /// The answer to a keep-alive `asked` for at that time, which had to be logged.
    pub fn logged(
        &mut self,
        leases: &Leases,
        id: LeaseId,
        asked: ClusterTime,
        now: ClusterTime,
    ) -> KeepAlive {
        let Some(leadership) = &mut self.leadership else { return KeepAlive::NotLeader };
        let Some(lease) = leases.get(id) else { return KeepAlive::Unknown };
        if logged_at(lease) < asked && !leadership.covers(lease, asked) {
            // It has waited for an earlier renewal, which a suspension has made useless.
            if !leadership.is_proposed(id, asked) {
                leadership.log_renewal(id, now, now);
            }
            return KeepAlive::Logging;
        }
        // The client counts the lifetime from the reply. So the lease is prolonged by the time that
        // logging took, as far as the log covers it.
        leadership.count_from(id, asked.max(now.min(after_grace(logged_at(lease)))));
        KeepAlive::Renewed { ttl_s: lease.ttl_s }
    }

    /// The log refused a command of [`Lessor::due`]: all of them are due again, after a pause.
    pub fn refused(&mut self, now: ClusterTime) {
        let Some(leadership) = &mut self.leadership else { return };
        leadership.paused_until = ClusterTime(now.0.saturating_add(OWN_COMMAND_PAUSE_MS));
        for (id, at) in std::mem::take(&mut leadership.logging) {
            leadership.log_renewal(id, at, now);
        }
        if let Some(expiry) = &mut leadership.expiry {
            expiry.retry_at = leadership.paused_until.min(expiry.retry_at);
        }
    }

    /// The state may have refused the expiry that is on its way: it is due again.
    pub fn repeat_expiry(&mut self, now: ClusterTime) {
        if let Some(expiry) = self.leadership.as_mut().and_then(|it| it.expiry.as_mut()) {
            expiry.retry_at = expiry.retry_at.min(now);
        }
    }

    /// When the lease ends unless it is renewed.
    pub fn ends(&self, id: LeaseId, lease: &Lease) -> ClusterTime {
        match &self.leadership {
            Some(leadership) => leadership.ends(id, lease),
            None => lease.deadline,
        }
    }

    /// Follows the leadership of `other`. All lessors of a member lead since the same time, however seldom they are asked.
    pub fn lead_like(&mut self, other: &Lessor) {
        let leadership = other.leadership.as_ref();
        let since = leadership.map(|leadership| leadership.since).unwrap_or_default();
        self.set_leadership(leadership.map(|leadership| leadership.term), since);
        if let (Some(own), Some(other)) = (&mut self.leadership, leadership) {
            (own.log, own.awake_since) = (other.log, other.awake_since);
        }
    }

    /// Until then [`Lessor::due`] has nothing to do, unless a lease is granted, a keep-alive comes or a command is refused.
    pub fn next_due(&self, leases: &Leases) -> Option<ClusterTime> {
        let leadership = self.leadership.as_ref()?;
        let due = leadership.unlogged_due.max(leadership.paused_until);
        let renewals = (!leadership.unlogged.is_empty()).then_some(due);
        leases.by_deadline().next().map(|(deadline, _)| deadline).into_iter().chain(renewals).min()
    }

    /// The commands that are due now.
    pub fn due(&mut self, leases: &Leases, now: ClusterTime, mut propose: impl FnMut(Operation)) {
        let Some(leadership) = &mut self.leadership else { return };
        leadership.searched_at = now;
        leadership.remove_logged(leases, now);
        if now < leadership.paused_until {
            return;
        }
        if let Some(renew) = leadership.next_renewals(leases, now) {
            propose(Operation::LeaseRenew(renew));
        }
        if let Some(operation) = leadership.next_expiry(leases, now) {
            propose(operation);
        }
    }
}

impl Leadership {
    fn is_expiring(&self, id: LeaseId) -> bool {
        self.expiry.as_ref().is_some_and(|expiry| expiry.leases.contains(&id))
    }

    /// Whether a proposed renewal will cover one at this time.
    fn is_proposed(&self, id: LeaseId, at: ClusterTime) -> bool {
        let covers = |proposed: &ClusterTime| {
            at <= *proposed || *proposed >= self.awake_since && at <= after_grace(*proposed)
        };
        self.logging.get(&id).is_some_and(covers)
    }

    fn has_windows(&self) -> bool {
        self.log.format_level >= FormatLevel::REPAIR
    }

    /// Whether every later leader honors a renewal at this time, although the log lacks it.
    fn covers(&self, lease: &Lease, at: ClusterTime) -> bool {
        let is_current = self.log.time >= self.awake_since && at <= after_grace(self.log.time);
        at <= window_end(lease) && (is_current || !self.log.has_peers)
    }

    fn count_from(&mut self, id: LeaseId, at: ClusterTime) {
        let renewed = self.renewed.entry(id).or_insert(at);
        *renewed = (*renewed).max(at);
    }

    /// Notes a renewal, which is proposed no later than `due`.
    fn log_renewal(&mut self, id: LeaseId, at: ClusterTime, due: ClusterTime) {
        self.unlogged_due = if self.unlogged.is_empty() { due } else { self.unlogged_due.min(due) };
        let unlogged = self.unlogged.entry(id).or_insert(at);
        *unlogged = (*unlogged).max(at);
    }

    fn ends(&self, id: LeaseId, lease: &Lease) -> ClusterTime {
        let renewed = self.renewed.get(&id).map(|at| deadline(*at, lease.ttl_s));
        let inherited =
            self.inherited_renewal(lease).map(|at| self.inherited_ends(at, lease.ttl_s));
        renewed.into_iter().chain(inherited).fold(lease.deadline, ClusterTime::max)
    }

    /// The latest renewal that a former leader may have promised; `None` if the last one in the log is of this leader.
    fn inherited_renewal(&self, lease: &Lease) -> Option<ClusterTime> {
        let is_inherited =
            logged_at(lease) < self.since && !mutants::is(Mutant::InheritedLeaseEndsEarly);
        is_inherited.then(|| window_end(lease).min(after_grace(self.since)))
    }

    /// The election has used up a part of the TTL, although the client could not renew the lease meanwhile. So a lease that would end right
    /// after the election gets that time back. The limit is relative to the deadline, so that elections do not add up.
    fn inherited_ends(&self, renewed: ClusterTime, ttl_s: i64) -> ClusterTime {
        let after_election =
            |time: ClusterTime| ClusterTime(time.0.saturating_add(LEADERLESS_MS_MAX));
        let earliest = deadline(renewed, ttl_s);
        let renewable = after_election(self.since).min(deadline(self.since, ttl_s));
        if self.log.has_peers {
            renewable.clamp(earliest, after_election(earliest))
        } else {
            earliest
        }
    }

    /// Keeps the table of renewals no larger than the number of leases. Once a second, because it
    /// visits all of them.
    fn remove_logged(&mut self, leases: &Leases, now: ClusterTime) {
        if now < self.next_cleanup {
            return;
        }
        self.next_cleanup = after_grace(now);
        self.renewed.retain(|id, at| {
            leases.get(*id).is_some_and(|lease| lease.deadline < deadline(*at, lease.ttl_s))
        });
        self.logging.retain(|id, at| leases.get(*id).is_some_and(|lease| logged_at(lease) < *at));
    }

    /// All renewals that have not been proposed, if one of them is due.
    fn next_renewals(&mut self, leases: &Leases, now: ClusterTime) -> Option<LeaseRenew> {
        if now < self.unlogged_due && self.unlogged.len() < UNLOGGED_RENEWALS_MAX {
            return None;
        }
        let mut renew = LeaseRenew { opens_windows: self.has_windows(), ..LeaseRenew::default() };
        for (id, at) in std::mem::take(&mut self.unlogged) {
            if leases.contains(id) {
                self.logging.insert(id, at);
                renew.ids.push(id.0);
                renew.at_ms.push(at.0);
            }
        }
        (!renew.ids.is_empty()).then_some(renew)
    }

    /// The command for the leases whose deadlines have passed, unless one is on its way already. Both the leases looked at
    /// and the keys that the command deletes are limited. Leases in front that live on move back, or end within four seconds:
    /// those behind them end late by that, at most.
    fn next_expiry(&mut self, leases: &Leases, now: ClusterTime) -> Option<Operation> {
        let is_pending =
            |expiry: &PendingExpiry| !expiry.is_applied(leases) && now < expiry.retry_at;
        if self.expiry.as_ref().is_some_and(is_pending) {
            return None;
        }
        self.expiry = None;
        let (mut ended, mut moved) = (Vec::new(), LeaseRenew::default());
        let mut keys = 0;
        let candidates = leases.by_deadline().take_while(|(deadline, _)| *deadline <= now);
        for (_, id) in candidates.take(EXPIRY_CANDIDATES_PER_TURN) {
            let Some(lease) = leases.get(id) else { continue };
            if self.ends(id, lease) <= now {
                ended.push(id.0);
                keys += lease.keys.len();
            } else if lease.has_window
                && !self.renewed.contains_key(&id)
                && let Some(at) = self.inherited_renewal(lease)
            {
                // It would stay among the candidates for up to half its TTL. Its window has ended, so its new deadline is final.
                moved.ids.push(id.0);
                moved.at_ms.push(at.0);
            }
            if ended.len() >= EXPIRIES_PER_COMMAND || keys >= EXPIRED_KEYS_PER_COMMAND {
                break;
            }
        }
        let first = LeaseId(*ended.first().or(moved.ids.first())?);
        self.expiry = Some(PendingExpiry {
            leases: ended.iter().copied().map(LeaseId).collect(),
            first,
            first_deadline: leases.get(first)?.deadline,
            retry_at: ClusterTime(now.0.saturating_add(OWN_COMMAND_RETRY_MS)),
        });
        Some(match ended.is_empty() {
            true => Operation::LeaseRenew(moved),
            false => Operation::LeaseExpire(LeaseExpire { ids: ended, term: self.term.0 }),
        })
    }
}

/// The last time at which the lease may be renewed without the log. Clients renew after a third or half of the TTL, and the last
/// renewal in the log may be a second older than their last. All members must agree on this rule, so a change needs a format level.
fn window_end(lease: &Lease) -> ClusterTime {
    let ttl_ms = deadline(ClusterTime(0), lease.ttl_s).0;
    let window_ms =
        if lease.has_window { ttl_ms.min(ttl_ms / 2 + LEASE_RENEWAL_GRACE_MS) } else { 0 };
    ClusterTime(logged_at(lease).0.saturating_add(window_ms.max(LEASE_RENEWAL_GRACE_MS)))
}

/// The time of the newest renewal in the log, or of the grant.
fn logged_at(lease: &Lease) -> ClusterTime {
    let ttl_ms = deadline(ClusterTime(0), lease.ttl_s).0;
    ClusterTime(lease.deadline.0.saturating_sub(ttl_ms))
}

fn after_grace(time: ClusterTime) -> ClusterTime {
    ClusterTime(time.0.saturating_add(LEASE_RENEWAL_GRACE_MS))
}
