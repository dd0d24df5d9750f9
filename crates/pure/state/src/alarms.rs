//! Alarms and the quota.
//!
//! While a NOSPACE alarm is active, commands that grow the data are refused; while a CORRUPT alarm is active, all that change
//! it. Alarms stay until an operator clears them, except that a member clears the alarm of its own disk or memory.
//!
//! A full disk or memory is different from a reached quota: it concerns one member, and the others
//! go on. So its alarm refuses nothing as long as a majority of the voters is not full.
//!
//! From [`FormatLevel::REPAIR`] on, the alarms of a member without a vote refuse nothing. An older log is replayed by its own rules.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;

use crate::command::{Adds, Changes, Operation, Txn, TxnOp, TxnOperation};
use crate::format_level::FormatLevel;
use crate::keyspace::Keyspace;
use crate::limits::{LEASE_OVERHEAD_BYTES, PUT_OVERHEAD_BYTES};
use crate::members::Member;
use crate::mutants::{self, Mutant};
use crate::outcome::{AlarmMember, AlarmType, Refusal};
use crate::schema::Table;
use crate::types::MemberId;
use crate::view::Tables;

/// The active alarms.
#[derive(Clone, Debug, Default)]
pub struct Alarms {
    active: BTreeSet<AlarmMember>,
    /// Members whose NOSPACE alarm is about their disk or their memory.
    full_members: BTreeSet<MemberId>,
    /// The alarm that a restored store has as long as it follows another one.
    following: Option<AlarmMember>,
}

/// The row of the alarm of a full member. The stored text is the same for full memory.
pub(crate) const FULL_MEMBER_ROW: &[u8] = b"disk";
/// The row of [`AlarmType::FOLLOWING`] in a store that was restored to follow another one. All other rows are empty: a client
/// can raise an alarm with any number, and older members know no effect of this one.
pub const FOLLOWING_ROW: &[u8] = b"following";

impl Alarms {
    /// All of them, in order of the members.
    pub fn iter(&self) -> impl Iterator<Item = AlarmMember> + '_ {
        self.active.iter().copied()
    }

    /// Whether any member has raised this one.
    pub fn is_active(&self, alarm: AlarmType) -> bool {
        self.iter().any(|active| active.alarm == alarm)
    }

    pub fn contains(&self, alarm: AlarmMember) -> bool {
        self.active.contains(&alarm)
    }

    /// The members whose NOSPACE alarm is about their disk or their memory.
    pub fn full_members(&self) -> &BTreeSet<MemberId> {
        &self.full_members
    }

    /// Whether the store takes only the changes of another one.
    pub fn is_following(&self) -> bool {
        self.following.is_some()
    }

    /// Adds an alarm that a row describes.
    pub(crate) fn insert_row(&mut self, alarm: AlarmMember, row: &[u8]) {
        self.insert(alarm, row == FULL_MEMBER_ROW);
        if alarm.alarm == AlarmType::FOLLOWING && row == FOLLOWING_ROW {
            self.following = Some(alarm);
        }
    }

    /// Returns whether something has changed. A member has one NOSPACE alarm, and the quota counts
    /// more than its disk or its memory.
    pub(crate) fn insert(&mut self, alarm: AlarmMember, is_member_full: bool) -> bool {
        let is_new = self.active.insert(alarm);
        if alarm.alarm != AlarmType::NO_SPACE {
            return is_new;
        }
        match is_member_full {
            true => is_new && self.full_members.insert(alarm.member),
            false => self.full_members.remove(&alarm.member) || is_new,
        }
    }

    pub(crate) fn remove(&mut self, alarm: AlarmMember) -> bool {
        if alarm.alarm == AlarmType::NO_SPACE {
            self.full_members.remove(&alarm.member);
        }
        if self.following == Some(alarm) {
            self.following = None;
        }
        self.active.remove(&alarm)
    }
}

impl Tables {
    /// Whether an alarm concerns only a member without a vote, and so refuses nothing.
    pub fn is_local_alarm(&self, alarm: AlarmMember) -> bool {
        self.format_level >= FormatLevel::REPAIR
            && [AlarmType::NO_SPACE, AlarmType::CORRUPT].contains(&alarm.alarm)
            && self.members.get(alarm.member).is_some_and(|member| member.is_learner)
            && !mutants::is(Mutant::LearnerAlarmStopsWrites)
    }

    pub(crate) fn local_alarms(&self) -> Vec<AlarmMember> {
        self.alarms.iter().filter(|alarm| self.is_local_alarm(*alarm)).collect()
    }

    fn cluster_alarms(&self, kind: AlarmType) -> impl Iterator<Item = AlarmMember> {
        self.alarms.iter().filter(move |it| it.alarm == kind && !self.is_local_alarm(*it))
    }

    /// Whether commands that grow the data are refused.
    pub fn is_out_of_space(&self) -> bool {
        let full_members = &self.alarms.full_members;
        if self.cluster_alarms(AlarmType::NO_SPACE).any(|it| !full_members.contains(&it.member)) {
            return true;
        }
        let voters = || self.members.iter().filter(|member| !member.is_learner);
        let has_space = |member: &&Member| !full_members.contains(&member.member_id());
        !full_members.is_empty() && voters().filter(has_space).count() * 2 <= voters().count()
    }

    /// Refuses a command that an active alarm forbids. Corruption comes first, as in etcd.
    ///
    /// # Errors
    /// The command must not be applied.
    pub fn check_alarms(&self, operation: &Operation) -> Result<(), Refusal> {
        if self.alarms.active.is_empty() {
            return Ok(());
        }
        if changes_data(operation) && self.cluster_alarms(AlarmType::CORRUPT).next().is_some() {
            return Err(Refusal::Corrupt);
        }
        if cost(operation) > 0 && self.is_out_of_space() {
            return Err(Refusal::NoSpace);
        }
        Ok(())
    }
}

impl Keyspace {
    /// Follows a change of the membership. The alarm of a removed learner would begin to refuse writes, and the space of a demoted
    /// voter no longer matters. CORRUPT stays with its member, which must not become a voter.
    pub(crate) fn clear_local_alarms(&mut self, local_before: Vec<AlarmMember>) {
        for alarm in local_before.into_iter().chain(self.tables.local_alarms()) {
            let is_over =
                alarm.alarm == AlarmType::NO_SPACE || self.tables.members.was_removed(alarm.member);
            if is_over {
                self.clear_alarm(alarm);
            }
        }
        // Only a full member itself clears its alarm. Below level 4, that of a removed voter stays.
        for member in self.tables.alarms.full_members.clone() {
            if self.tables.format_level >= FormatLevel::REPAIR
                && self.tables.members.was_removed(member)
            {
                self.clear_alarm(AlarmMember { member, alarm: AlarmType::NO_SPACE });
            }
        }
    }

    /// A member begins again without its files, and its alarms were about those.
    pub(crate) fn clear_alarms_of(&mut self, member: MemberId) {
        for alarm in [AlarmType::NO_SPACE, AlarmType::CORRUPT] {
            self.clear_alarm(AlarmMember { member, alarm });
        }
    }

    pub(crate) fn clear_alarm(&mut self, alarm: AlarmMember) {
        if Arc::make_mut(&mut self.tables).alarms.remove(alarm) {
            self.delete_row(Table::Alarm, row_key(alarm));
        }
    }
}

/// Whether an operation is refused while the data is corrupt.
pub(crate) fn changes_data(operation: &Operation) -> bool {
    !matches!(operation.properties().changes, Changes::Nothing)
}

/// The row key of an alarm: member id big-endian, then the type: one byte, or four if it needs them.
///
/// ```
/// use state::alarms::{from_row_key, row_key};
/// use state::outcome::{AlarmMember, AlarmType};
/// for (number, key) in [(1, &b"\0\0\0\0\0\0\0\x05\x01"[..]), (-2, b"\0\0\0\0\0\0\0\x05\xff\xff\xff\xfe")] {
///     let alarm = AlarmType::from_number(number).unwrap();
///     let alarm = AlarmMember { member: state::MemberId(5), alarm };
///     assert_eq!(row_key(alarm), key);
///     assert_eq!(from_row_key(key), Some(alarm));
/// }
/// ```
pub fn row_key(alarm: AlarmMember) -> Bytes {
    let mut key = alarm.member.0.to_be_bytes().to_vec();
    let number = alarm.alarm.number();
    match u8::try_from(number) {
        Ok(byte) => key.push(byte),
        Err(_) => key.extend(number.to_be_bytes()),
    }
    Bytes::from(key)
}

/// Reads a row key.
pub fn from_row_key(key: &[u8]) -> Option<AlarmMember> {
    let (id, alarm) = key.split_first_chunk::<8>()?;
    let number = match *alarm {
        [byte] => i32::from(byte),
        // A number that fits into one byte is never written in four: each alarm has one row.
        [a, b, c, d] => {
            Some(i32::from_be_bytes([a, b, c, d])).filter(|n| u8::try_from(*n).is_err())?
        }
        _ => return None,
    };
    let alarm = AlarmType::from_number(number)?;
    Some(AlarmMember { member: MemberId(u64::from_be_bytes(*id)), alarm })
}

/// The most bytes that an operation may add to the data, as etcd counts them; 0 if it never grows the
/// data.
///
/// ```
/// use state::command::{Operation, Put};
/// let put = Put { key: "k".into(), value: "value".into(), ..Put::default() };
/// assert_eq!(state::alarms::cost(&Operation::Put(put)), 256 + 1 + 5);
/// ```
pub fn cost(operation: &Operation) -> u64 {
    match operation.properties().adds {
        Adds::Nothing => 0,
        Adds::Key(put) => put_cost(put.key.len(), put.value.len()),
        Adds::KeysOf(txn) => txn_cost(txn),
        Adds::Lease => LEASE_OVERHEAD_BYTES,
        Adds::Part(part) => part.encoded_len() as u64,
    }
}

fn put_cost(key_bytes: usize, value_bytes: usize) -> u64 {
    PUT_OVERHEAD_BYTES + key_bytes as u64 + value_bytes as u64
}

fn txn_cost(txn: &Txn) -> u64 {
    let list = |ops: &[TxnOp]| ops.iter().map(op_cost).sum::<u64>();
    list(&txn.success).max(list(&txn.failure))
}

fn op_cost(op: &TxnOp) -> u64 {
    match &op.operation {
        Some(TxnOperation::Put(put)) => put_cost(put.key.len(), put.value.len()),
        Some(TxnOperation::Txn(txn)) => txn_cost(txn),
        Some(TxnOperation::Range(_) | TxnOperation::DeleteRange(_)) | None => 0,
    }
}

/// The quota that a member compares its data with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quota(pub Option<u64>);

impl Quota {
    /// Whether an operation of this cost fits in addition to `size_bytes` of data.
    pub fn admits(self, size_bytes: u64, cost: u64) -> bool {
        match self.0 {
            None => true,
            Some(_) if cost == 0 => true,
            Some(quota_bytes) => size_bytes.saturating_add(cost) < quota_bytes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// These voters, and the learner 99.
    fn voters(count: u64) -> Tables {
        let learner = Member { id: 99, is_learner: true, ..Member::default() };
        let voters = (1..=count).map(|id| Member { id, ..Member::default() });
        Tables { members: voters.chain([learner]).collect(), ..Tables::default() }
    }

    fn no_space(member: u64) -> AlarmMember {
        AlarmMember { member: MemberId(member), alarm: AlarmType::NO_SPACE }
    }

    #[test]
    fn the_alarm_of_a_learner_refuses_writes_only_while_older_releases_may_run() {
        let put = Operation::Put(crate::command::Put::default());
        for alarm in [AlarmType::NO_SPACE, AlarmType::CORRUPT] {
            let admits = |member, format_level| {
                let mut tables = Tables { format_level, ..voters(3) };
                tables.alarms.insert(AlarmMember { member: MemberId(member), alarm }, false);
                tables.check_alarms(&put).is_ok()
            };
            assert_eq!([0, 1, 99].map(|id| admits(id, FormatLevel::REPAIR)), [false, false, true]);
            assert!(!admits(99, FormatLevel::REGIONS));
        }
    }

    #[test]
    fn full_members_refuse_writes_when_no_majority_has_space() {
        for (count, enough) in [(1, 1), (2, 1), (3, 2), (4, 2), (5, 3)] {
            let mut tables = voters(count);
            for full in 1..=count {
                assert!(tables.alarms.insert(no_space(full), true));
                assert_eq!(tables.is_out_of_space(), full >= enough, "{full} of {count}");
            }
        }
        let mut tables = voters(1);
        tables.alarms.insert(no_space(99), true);
        assert!(!tables.is_out_of_space(), "a learner is not needed");
    }

    #[test]
    fn the_quota_counts_more_than_a_full_member() {
        let mut tables = voters(3);
        tables.alarms.insert(no_space(1), true);
        assert!(tables.alarms.insert(no_space(1), false), "its row changes");
        assert!(tables.is_out_of_space());
        assert!(!tables.alarms.insert(no_space(1), true));
        assert!(tables.is_out_of_space());
        assert!(tables.alarms.remove(no_space(1)));
        assert!(!tables.is_out_of_space());
    }
}
