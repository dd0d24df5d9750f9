//! Members compare their data. A member whose data differs does not show it to clients.
//!
//! ```text
//! the leader, once a minute ─▶ digests of all members at one entry ─▶ a minority differs ─▶ alarm CORRUPT for each
//! a member with this alarm  ─▶ the same comparison ─▶ it differs itself ─▶ it serves no data and does not lead
//! ```
//!
//! The alarm refuses all writes, as in etcd, until an operator clears it. Clients can raise it as well, and can still
//! read then. Only a comparison refuses reads.
//!
//! It finds members that have applied different changes, not bytes that were damaged on a disk: those have checksums.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use futures_util::future::join_all;
use node::comparison::{Responses, Verdict, has_overtaken, judge};
use state::command::{Alarm, Operation};
use state::digest::Digest;
use state::outcome::{AlarmMember, AlarmType};
use state::{LogIndex, MemberId, Revision};

use crate::handle::MemberHandle;
use crate::peer::{HashError, digest_up_to};

/// Comparisons in a row while members differ and it is not clear which of them is right, or a member could not be compared.
const COMPARISON_ATTEMPTS: usize = 5;

/// The pause between them.
const COMPARISON_PAUSE: Duration = Duration::from_secs(1);

/// The instruction for an operator whose member has different data.
const WHAT_TO_DO: &str = "stop it and start it with --rebuild, which replaces its data by that of the leader; then \
                          clear the alarm with `metastorectl alarm disarm` if it is still active";

/// The member id of an alarm that no single member has caused, as in etcd.
const NOBODY: MemberId = MemberId(0);

/// Compares the data of all members, as far as they answer.
///
/// # Errors
/// This member cannot hash its data.
pub(crate) async fn compare(handle: &MemberHandle) -> Result<Verdict, HashError> {
    compare_since(handle, LogIndex(0)).await
}

/// Compares `default`, and then the tenants that have had a command after an entry, until members differ.
async fn compare_since(handle: &MemberHandle, since: LogIndex) -> Result<Verdict, HashError> {
    let mut verdict = compare_keyspace(handle, COMPARISON_ATTEMPTS).await?;
    for tenant in handle.keyspaces().iter().filter(|it| !it.keyspace().is_default()) {
        if !matches!(verdict, Verdict::Same | Verdict::Incomplete) {
            break;
        }
        if tenant.reader().revision() == Revision::FIRST || tenant.published().applied <= since {
            continue;
        }
        // Pauses for thousands of busy tenants would take hours: a difference lasts until the next comparison.
        match compare_keyspace(tenant, 1).await? {
            Verdict::Same => {}
            Verdict::Incomplete => verdict = Verdict::Incomplete,
            Verdict::Minority(_) | Verdict::Unclear { .. } => {
                verdict = compare_keyspace(tenant, COMPARISON_ATTEMPTS).await?;
                tracing::warn!(
                    keyspace = tenant.keyspace().0,
                    ?verdict,
                    "compared a keyspace a second time"
                );
            }
        }
    }
    Ok(verdict)
}

async fn compare_keyspace(handle: &MemberHandle, attempts: usize) -> Result<Verdict, HashError> {
    let mut attempt = 1;
    loop {
        let own = digest_up_to(handle.reader(), i64::MAX).await?;
        let responses = ask_all(handle, own).await;
        let verdict = judge(&own, &responses);
        let may_change = match verdict {
            // With the responses of more members the majority may become known.
            Verdict::Unclear { is_complete } => !is_complete,
            Verdict::Incomplete => has_overtaken(&own, &responses),
            Verdict::Same | Verdict::Minority(_) => false,
        };
        if !may_change || attempt == attempts {
            return Ok(verdict);
        }
        attempt += 1;
        tokio::time::sleep(COMPARISON_PAUSE).await;
    }
}

async fn ask_all(handle: &MemberHandle, own: Digest) -> Responses {
    let members = handle.members().into_iter().map(|member| member.member_id());
    let responses = members.map(async |member| match member == handle.member_id() {
        true => (member, Some(own.into())),
        false => (
            member,
            handle
                .peers
                .digest_of(member, handle.keyspace(), own.applied, own.history.hash_revision)
                .await,
        ),
    });
    join_all(responses).await.into_iter().collect()
}

/// Compares before the member serves clients, if the configuration asks for it or an alarm names this member.
///
/// # Errors
/// The data differs, and the feature gate `InitialCorruptCheck` is on.
pub async fn check_at_start(handle: &MemberHandle) -> Result<()> {
    let is_required = handle.config().comparisons.at_start;
    if handle.members().len() < 2 || !(is_required || handle.has_corrupt_alarm()) {
        return Ok(());
    }
    let verdict = compare(handle).await.context("compare the data with that of other members")?;
    let is_compared = !matches!(verdict, Verdict::Incomplete);
    let differs = match verdict {
        Verdict::Same | Verdict::Incomplete => false,
        Verdict::Minority(members) => members.contains(&handle.member_id()),
        // Either an alarm says that a majority had other data, or the operator wants to be sure.
        Verdict::Unclear { .. } => true,
    };
    if differs && is_required {
        bail!("{} found data inconsistency with peers: {WHAT_TO_DO}", handle.member_id());
    }
    if differs {
        fence(handle);
    } else if is_required && is_compared {
        tracing::info!("initial corruption checking passed; no corruption");
    }
    Ok(())
}

/// Compares again and again.
pub async fn run(handle: MemberHandle) {
    let pause = handle.config().raft.election;
    let mut monitor =
        Monitor { handle, last: Instant::now(), same_until: LogIndex(0), has_judged_alarm: false };
    loop {
        tokio::time::sleep(pause).await;
        if let Err(error) = monitor.tick().await {
            let error = anyhow::Error::new(error);
            tracing::warn!("failed to compare the data with that of other members: {error:#}");
        }
    }
}

struct Monitor {
    handle: MemberHandle,
    /// When this member has compared last.
    last: Instant,
    /// All members have had the same tenants after this entry.
    same_until: LogIndex,
    /// Whether an alarm named this member then, and enough members answered to know whether it is right.
    has_judged_alarm: bool,
}

impl Monitor {
    async fn tick(&mut self) -> Result<(), HashError> {
        let handle = &self.handle;
        let has_corrupt_alarm = handle.has_corrupt_alarm();
        self.has_judged_alarm &= has_corrupt_alarm;
        let is_news = has_corrupt_alarm && !self.has_judged_alarm && !handle.is_fenced();
        let interval = handle.config().comparisons.interval;
        let is_due = interval.is_some_and(|interval| self.last.elapsed() >= interval);
        if handle.members().len() > 1 && (is_news || is_due && handle.leads()) {
            self.last = Instant::now();
            let (applied, earlier_alarms) = (handle.published().applied, handle.alarms());
            let verdict =
                compare_since(handle, if is_news { LogIndex(0) } else { self.same_until }).await?;
            if verdict == Verdict::Same {
                self.same_until = applied;
            }
            self.has_judged_alarm = has_corrupt_alarm && verdict.is_final();
            // Without the gate, nobody waits for it, and a line each minute would hide the others.
            if handle.config().gates.is_on("CompactHashCheck") {
                tracing::info!("finished compaction hash check");
            }
            let differing = match verdict {
                Verdict::Same | Verdict::Incomplete => Vec::new(),
                Verdict::Minority(members) => members,
                Verdict::Unclear { .. } => vec![NOBODY],
            };
            if differing.contains(&handle.member_id()) {
                fence(handle);
            }
            if handle.leads() {
                for member in differing {
                    raise_alarm(handle, member, &earlier_alarms).await;
                }
            }
        }
        if handle.is_fenced() && handle.leads() {
            handle.transfer_leadership();
        }
        Ok(())
    }
}

/// Refuses all requests of clients for the data of this member.
fn fence(handle: &MemberHandle) {
    if handle.fence() {
        tracing::error!(
            "the data of this member differs from that of the majority; it serves no data and does not lead: {WHAT_TO_DO}"
        );
    }
}

/// An alarm of `earlier_alarms`, from before the comparison, is left to the next one: the member may have been rebuilt since it
/// responded.
async fn raise_alarm(handle: &MemberHandle, member: MemberId, earlier_alarms: &[AlarmMember]) {
    const RAISE: i32 = 1;
    let is_raised = |active: &AlarmMember| {
        // Perhaps only the members differ that have an alarm, and the others are down. Writes are refused in any case.
        active.alarm == AlarmType::CORRUPT && (active.member == member || member == NOBODY)
    };
    if handle.alarms().iter().chain(earlier_alarms).any(is_raised) {
        return;
    }
    if member == NOBODY {
        tracing::error!(
            "members have different data, and no majority has the same; all writes are refused: find out which member is \
             right, and for each other one: {WHAT_TO_DO}"
        );
    } else {
        tracing::error!(
            %member,
            "the data of a member differs from that of the majority; all writes are refused: {WHAT_TO_DO}"
        );
    }
    let alarm = AlarmType::CORRUPT.number();
    let alarm = Operation::Alarm(Alarm { action: RAISE, member: member.0, alarm, is_disk: false });
    if let Err(error) = handle.propose(alarm).await {
        // The next comparison raises it.
        tracing::warn!("failed to raise the alarm CORRUPT: {error}");
    }
}
