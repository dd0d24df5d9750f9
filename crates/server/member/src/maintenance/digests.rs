//! Collects the digests of the voters, keyspace by keyspace. [`replication::comparison`] judges them.

use std::time::Duration;

use futures_util::future::join_all;
use replication::comparison::{
    Findings, Responses, Standing, Verdict, has_overtaken, judge, witnesses,
};
use state::digest::Digest;
use state::{LogIndex, MemberId, Revision};

use crate::handle::MemberHandle;
use crate::peer::{HashError, digest_up_to};

/// Comparisons in a row while members differ and it is not clear which of them is right, or a member could not be compared.
pub(super) const COMPARISON_ATTEMPTS: usize = 5;

/// The pause between them.
pub(super) const COMPARISON_PAUSE: Duration = Duration::from_secs(1);

/// See [`witnesses`].
pub(super) fn voters(handle: &MemberHandle) -> Vec<MemberId> {
    handle.inspect_cluster(|cluster| witnesses(&cluster.tables))
}

/// Compares the data of this member with that of the voters: `default`, and the tenants that have had a command after an entry.
pub(crate) async fn examine(handle: &MemberHandle, since: LogIndex) -> Result<Standing, HashError> {
    let mut findings = Findings::default();
    for keyspace in [handle.clone()].into_iter().chain(changed_tenants(handle, since)) {
        let (own, responses) = ask_voters(&keyspace).await?;
        findings.add(handle.member_id(), &own, &responses);
    }
    Ok(findings.standing())
}

/// Compares the voters with each other in the same keyspaces, until they differ.
pub(super) async fn compare(handle: &MemberHandle, since: LogIndex) -> Result<Verdict, HashError> {
    let mut verdict = compare_keyspace(handle, COMPARISON_ATTEMPTS).await?;
    let is_empty = |tenant: &MemberHandle| tenant.reader().revision() == Revision::FIRST;
    for tenant in changed_tenants(handle, since) {
        if !matches!(verdict, Verdict::Same | Verdict::Incomplete) {
            break;
        }
        if is_empty(&tenant) {
            continue;
        }
        // Pauses for thousands of busy tenants would take hours: a difference lasts until the next comparison.
        match compare_keyspace(&tenant, 1).await? {
            Verdict::Same => {}
            Verdict::Incomplete => verdict = Verdict::Incomplete,
            Verdict::Minority(_) | Verdict::Unclear { .. } => {
                verdict = compare_keyspace(&tenant, COMPARISON_ATTEMPTS).await?;
                let keyspace = tenant.keyspace().0;
                tracing::warn!(keyspace, ?verdict, "compared a keyspace a second time");
            }
        }
    }
    Ok(verdict)
}

fn changed_tenants(handle: &MemberHandle, since: LogIndex) -> Vec<MemberHandle> {
    let mut tenants = handle.keyspaces();
    tenants.retain(|it| !it.keyspace().is_default() && it.published().applied > since);
    tenants
}

async fn compare_keyspace(handle: &MemberHandle, attempts: usize) -> Result<Verdict, HashError> {
    let mut attempt = 1;
    loop {
        let (own, responses) = ask_voters(handle).await?;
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

async fn ask_voters(handle: &MemberHandle) -> Result<(Digest, Responses), HashError> {
    let own = own_digest(handle).await?;
    let (keyspace, revision) = (handle.keyspace(), own.history.hash_revision);
    let responses =
        voters(handle).into_iter().map(async |voter| match voter == handle.member_id() {
            true => (voter, Some(own.into())),
            false => (voter, handle.peers.digest_of(voter, keyspace, own.applied, revision).await),
        });
    Ok((own, join_all(responses).await.into_iter().collect()))
}

/// Waits while this member installs a snapshot.
async fn own_digest(handle: &MemberHandle) -> Result<Digest, HashError> {
    loop {
        match digest_up_to(handle.reader(), i64::MAX).await {
            Err(HashError::Unloaded) if handle.published().is_deleted => {
                return Err(HashError::Deleted);
            }
            Err(HashError::Unloaded) if !handle.has_stopped() => {
                tokio::time::sleep(COMPARISON_PAUSE).await
            }
            digest => return digest,
        }
    }
}
