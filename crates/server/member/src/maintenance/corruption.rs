//! Members compare their data. A member whose data differs does not show it to clients, and replaces it if it is outvoted.
//!
//! ```text
//! the leader, once a minute ─▶ digests of the voters at one entry ─▶ a minority differs ─▶ alarm CORRUPT for each
//! a member with this alarm ─┬▶ examines itself ─▶ it differs: serves no data, does not lead ─▶ it is outvoted: repair
//! a learner, once a minute ─┘
//! ```
//!
//! The alarm refuses all writes, as in etcd. Clients can raise it as well, and can still read then. Only a member's own comparison
//! refuses reads or begins a repair.
//!
//! It finds members that have applied different changes, not bytes that were damaged on a disk: [`read_back`](super::read_back)
//! finds those.

use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context as _, Result, bail};
use futures_util::future::BoxFuture;
use replication::comparison::{Standing, Verdict};
use state::outcome::{AlarmMember, AlarmType};
use state::repair::Cause;
use state::view::Tables;
use state::{LogIndex, MemberId};
use storage::data_dir::DataDir;
use tokio::time::{sleep, timeout};

use super::digests::{COMPARISON_ATTEMPTS, COMPARISON_PAUSE, compare, examine, voters};
use super::replacement::{self, AlarmAction, corrupt_alarm, is_automatic};
use crate::handle::MemberHandle;

/// Election timeouts between two examinations of a member that waits for more responses. Each costs every voter a hash.
const RETRY_ELECTIONS: u32 = 4;

/// The instruction for an operator whose member has different data.
const WHAT_TO_DO: &str = "stop it and start it with --rebuild, which replaces its data by that of the leader; then \
                          clear the alarm with `metastorectl alarm disarm` if it is still active";

/// The member id of an alarm that no single member has caused, as in etcd.
const NOBODY: MemberId = MemberId(0);

/// Compares before the member serves clients, if the configuration asks for it or its data may be known to differ.
///
/// # Errors
/// The data differs and is not repaired, and the feature gate `InitialCorruptCheck` is on.
pub fn check_at_start<'a>(
    handle: &'a MemberHandle,
    data_dir: &'a Arc<DataDir>,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let is_required = handle.config().comparisons.at_start;
        let is_repairing = data_dir.outvoted_repair().is_some();
        if !(is_required || is_repairing || handle.has_corrupt_alarm()) {
            // No alarm remembers that a learner differs. One that is cut off must still start.
            let patience = handle.config().raft.election;
            if checks_itself(handle)
                && let Ok(Ok(Standing::Minority | Standing::Outvoted)) =
                    timeout(patience, examine(handle, LogIndex(0))).await
            {
                fence(handle);
            }
            return Ok(());
        }
        let mut standing = examine_patiently(handle).await?;
        if standing == Standing::Outvoted && is_required && is_automatic(handle) {
            standing = repair(handle, data_dir).await?;
        }
        match standing {
            Standing::Confirmed | Standing::SameHistory => {
                if data_dir.outvoted_repair().is_some() {
                    finish_repair(handle, data_dir).await?;
                }
                if is_required && handle.members().len() > 1 {
                    tracing::info!("initial corruption checking passed; no corruption");
                }
            }
            Standing::Unknown if is_repairing => fence(handle),
            Standing::Unknown => {}
            _ if is_required => {
                bail!("{} found data inconsistency with peers: {WHAT_TO_DO}", handle.member_id())
            }
            // Even without a majority against it now, there was one before.
            Standing::Disputed | Standing::Minority | Standing::Outvoted => fence(handle),
        }
        Ok(())
    })
}

/// Gives voters that start at the same time the chance to settle a dispute.
async fn examine_patiently(handle: &MemberHandle) -> Result<Standing> {
    let mut attempt = 1;
    loop {
        let standing = examine(handle, LogIndex(0)).await;
        let standing = standing.context("compare the data with that of other members")?;
        if standing != Standing::Disputed || attempt == COMPARISON_ATTEMPTS {
            return Ok(standing);
        }
        attempt += 1;
        sleep(COMPARISON_PAUSE).await;
    }
}

/// Whether comparisons are on, and those of the leader leave this member out.
fn checks_itself(handle: &MemberHandle) -> bool {
    handle.is_learner()
        && handle.config().comparisons.interval.is_some()
        && !voters(handle).contains(&handle.member_id())
}

/// Compares again and again.
pub fn run(handle: MemberHandle, data_dir: Arc<DataDir>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let pause = handle.config().raft.election;
        let mut monitor = Monitor {
            handle,
            data_dir,
            compared: Instant::now(),
            examined: None,
            same_until: LogIndex(0),
            is_alarm_refuted: false,
            has_raised_unnamed_alarm: false,
        };
        loop {
            sleep(pause).await;
            if let Err(error) = monitor.tick().await {
                tracing::warn!(
                    "failed to compare the data with that of other members, or to repair it: {error:#}"
                );
            }
        }
    })
}

struct Monitor {
    handle: MemberHandle,
    data_dir: Arc<DataDir>,
    /// When this member has begun its last regular comparison.
    compared: Instant,
    /// When it has last examined itself because it is in doubt.
    examined: Option<Instant>,
    /// The tenants were the same after this entry.
    same_until: LogIndex,
    /// An alarm names this member, although a majority has its data.
    is_alarm_refuted: bool,
    /// The active alarm of [`NOBODY`] comes from this member, and not from a person or a migration.
    has_raised_unnamed_alarm: bool,
}

impl Monitor {
    async fn tick(&mut self) -> Result<()> {
        let handle = self.handle.clone();
        if handle.status.repair.borrow().is_fenced {
            return Ok(());
        }
        self.is_alarm_refuted &= handle.has_corrupt_alarm();
        self.has_raised_unnamed_alarm &= handle.inspect(|it| has_alarm(&it.tables, NOBODY));
        let interval = handle.config().comparisons.interval;
        if interval.is_some_and(|interval| self.compared.elapsed() >= interval) {
            if handle.leads() && voters(&handle).len() > 1 {
                self.compare_voters().await?;
            } else if checks_itself(&handle) && !handle.has_wrong_data() {
                self.compare_learner().await?;
            }
        }
        if handle.has_wrong_data() && handle.leads() {
            handle.transfer_leadership();
        }
        let pause = RETRY_ELECTIONS * handle.config().raft.election;
        if self.examined.is_none_or(|at| at.elapsed() >= pause) && self.is_in_doubt()? {
            let settled = self.settle().await;
            self.examined = Some(Instant::now());
            settled?;
        }
        Ok(())
    }

    async fn compare_voters(&mut self) -> Result<()> {
        let handle = &self.handle;
        self.compared = Instant::now();
        let (applied, before) = handle.inspect(|it| (it.applied, Arc::clone(&it.tables)));
        let verdict = compare(handle, self.same_until).await?;
        // Without the gate, nobody waits for it, and a line each minute would hide the others.
        if handle.config().gates.is_on("CompactHashCheck") {
            tracing::info!("finished compaction hash check");
        }
        match verdict {
            Verdict::Same => self.same_until = applied,
            Verdict::Incomplete => {}
            Verdict::Unclear { .. } => {
                self.has_raised_unnamed_alarm |= raise_alarm(handle, NOBODY, &before).await;
            }
            Verdict::Minority(members) => {
                if members.contains(&handle.member_id()) {
                    fence(handle);
                }
                let mut are_named = true;
                for member in members {
                    are_named &= raise_alarm(handle, member, &before).await;
                }
                if are_named && self.has_raised_unnamed_alarm && is_automatic(handle) {
                    // It would outlast the repair.
                    handle.propose(corrupt_alarm(AlarmAction::Clear, NOBODY)).await?;
                }
            }
        }
        Ok(())
    }

    async fn compare_learner(&mut self) -> Result<()> {
        self.compared = Instant::now();
        let applied = self.handle.published().applied;
        match examine(&self.handle, self.same_until).await? {
            Standing::Confirmed | Standing::SameHistory => self.same_until = applied,
            Standing::Unknown | Standing::Disputed => {}
            Standing::Minority | Standing::Outvoted => fence(&self.handle),
        }
        Ok(())
    }

    /// Whether an examination can change what this member does.
    fn is_in_doubt(&self) -> Result<bool> {
        Ok(match self.handle.has_wrong_data() {
            true => is_automatic(&self.handle) || self.data_dir.outvoted_repair().is_some(),
            false => self.handle.has_corrupt_alarm() && !self.is_alarm_refuted,
        })
    }

    /// Examines all data of this member, and acts on the result.
    async fn settle(&mut self) -> Result<()> {
        let Monitor { handle, data_dir, .. } = &*self;
        let mut standing = examine(handle, LogIndex(0)).await?;
        if standing == Standing::Outvoted && is_automatic(handle) {
            standing = repair(handle, data_dir).await?;
        }
        match standing {
            Standing::Minority | Standing::Outvoted => fence(handle),
            Standing::Confirmed | Standing::SameHistory if data_dir.outvoted_repair().is_some() => {
                finish_repair(handle, data_dir).await?;
            }
            Standing::Confirmed => {
                if handle.show_data() {
                    tracing::info!("a majority has the data of this member; it serves again");
                }
                self.is_alarm_refuted = handle.has_corrupt_alarm();
            }
            Standing::SameHistory | Standing::Unknown | Standing::Disputed => {}
        }
        Ok(())
    }
}

/// Replaces the data of this member, which is outvoted. Returns the standing of the new data.
async fn repair(handle: &MemberHandle, data_dir: &Arc<DataDir>) -> Result<Standing> {
    fence(handle);
    // The copy may take minutes.
    handle.transfer_leadership();
    replacement::keep_copy(handle, data_dir).await?;
    replacement::replace(handle, Cause::Outvoted).await?;
    let standing = examine(handle, LogIndex(0)).await?;
    if standing == Standing::Outvoted {
        data_dir.end_outvoted_repair()?;
    }
    Ok(standing)
}

async fn finish_repair(handle: &MemberHandle, data_dir: &DataDir) -> Result<()> {
    replacement::finish(handle, data_dir).await?;
    tracing::info!(
        "this member was outvoted, and has the data of the majority now; it serves again"
    );
    Ok(())
}

/// Refuses all requests of clients for the data of this member.
fn fence(handle: &MemberHandle) {
    if handle.hide_data() {
        tracing::error!(
            "the data of this member differs from that of the majority; it serves no data and does not lead: {}",
            advice(handle)
        );
    }
}

fn advice(handle: &MemberHandle) -> String {
    let automatic = "it repairs itself if all other voters, at least two, have the same data and run its version; otherwise ";
    format!("{}{WHAT_TO_DO}", if is_automatic(handle) { automatic } else { "" })
}

fn has_alarm(tables: &Tables, member: MemberId) -> bool {
    tables.alarms.contains(AlarmMember { member, alarm: AlarmType::CORRUPT })
}

/// Returns whether it has raised the alarm. `before` are the tables from before the comparison: a member that had an alarm or a
/// repair since then may have replaced its data after it responded, and is left to the next one.
async fn raise_alarm(handle: &MemberHandle, member: MemberId, before: &Tables) -> bool {
    let is_known = |tables: &Tables| {
        // Without a majority, perhaps only those members differ, and the others are down.
        let mut suspects = tables.members.iter().map(|it| it.member_id());
        has_alarm(tables, member)
            || suspects.any(|it| {
                [it, NOBODY].contains(&member)
                    && (has_alarm(tables, it) || is_replacing(tables, it))
            })
    };
    let now = handle.inspect(|it| Arc::clone(&it.tables));
    if !handle.leads()
        || is_known(before)
        || is_known(&now)
        || before.repairs.recent != now.repairs.recent
    {
        return false;
    }
    if member == NOBODY {
        tracing::error!(
            "members have different data, and no majority has the same; all writes are refused: find out which member is \
             right, and for each other one: {WHAT_TO_DO}"
        );
    } else {
        tracing::error!(
            %member,
            "the data of a member differs from that of the majority; all writes are refused: {}",
            advice(handle)
        );
    }
    let raised = handle.propose(corrupt_alarm(AlarmAction::Raise, member)).await;
    // After a failure, the next comparison raises it.
    raised.inspect_err(|error| tracing::warn!("failed to raise the alarm CORRUPT: {error}")).is_ok()
}

/// Whether a member serves no data because it is replacing it.
fn is_replacing(tables: &Tables, member: MemberId) -> bool {
    let repair = tables.repairs.under_way(member);
    repair.is_some_and(|it| matches!(it.cause(), Cause::Outvoted | Cause::Requested))
}
