//! `--force-new-cluster`: a member continues without the others, which are lost.
//!
//! ```text
//! log of b, before    …  97 98 │ 99              98 is known to be committed
//! the first write adds         │    100 remove a, 101 remove c
//! b decides alone     ─────────┴──────────────▶ all of it is committed
//! ```
//!
//! The last entries may have been acknowledged although this member has not learned that they are committed, so they stay.
//! A new leader would keep them as well. The removals have a term of their own, because index and term identify an entry.
//!
//! It does *not* check that the others have stopped.

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message;
use raft::RawNode;
use state::members::{MemberChange, MembershipEntry};
use state::{LogIndex, MemberId, RequestId};

use crate::messages::MembershipChange;
use crate::wal::{Entry, EntryKind, HardState, Recovered};

use super::open::OpenError;
use crate::consensus::members::membership_changes::apply_change;
use crate::consensus::raft_adapter::raft_storage::RaftStorage;
use crate::consensus::raft_adapter::wire;

/// Appends entries that make `member` the only member, and commits the whole log. The first write of this start makes both
/// durable.
///
/// `hard` is the hard state of the log. `raft` knows the membership at `replayed`.
pub(crate) fn remove_others(
    recovered: &mut Recovered,
    hard: HardState,
    raft: &mut RawNode<RaftStorage>,
    replayed: LogIndex,
    member: MemberId,
) -> Result<(), OpenError> {
    for (index, entry) in (recovered.first_index..).zip(&recovered.entries) {
        if index > replayed.0 && entry.kind != EntryKind::Normal {
            apply_change(raft, &wire::from_log(index, entry.clone()))?;
        }
    }
    let members = raft.raft.prs().conf().to_conf_state();
    let is_voter = members.voters.contains(&member.0);
    if !is_voter && !members.learners.contains(&member.0) {
        return Err(OpenError::NotAMember(member));
    }
    // The promotion comes first, because there must always be a voter.
    let promotion = (!is_voter).then_some(MemberChange::Promote(member));
    let others = members.voters.iter().chain(&members.learners).map(|id| MemberId(*id));
    let others: BTreeSet<MemberId> = others.filter(|other| *other != member).collect();
    let removals = others.into_iter().map(MemberChange::Remove);
    let changes: Vec<MemberChange> = promotion.into_iter().chain(removals).collect();
    let first = recovered.last_index() + 1;
    let mut new = HardState { commit: recovered.last_index(), ..hard };
    if !changes.is_empty() {
        new = HardState { term: hard.term + 1, vote: member.0, ..new };
        recovered.again_from = Some(recovered.again_from.map_or(first, |from| from.min(first)));
    }
    for change in &changes {
        new.commit += 1;
        recovered.terms.push(new.commit, new.term);
        recovered.entries.push(entry(new.term, change));
    }
    recovered.hard = new;
    Ok(())
}

fn entry(term: u64, change: &MemberChange) -> Entry {
    let member = change.member();
    let data = wire::encode_conf_change(match change {
        MemberChange::Remove(_) => MembershipChange::Removed(member),
        MemberChange::Demote(_) => MembershipChange::Demoted(member),
        MemberChange::Add(_) | MemberChange::Promote(_) => MembershipChange::Voter(member),
    });
    // No client waits for it.
    let context = MembershipEntry::new(RequestId(0), change).encode_to_vec();
    Entry { term, kind: EntryKind::ConfChange, data, context: Bytes::from(context) }
}
