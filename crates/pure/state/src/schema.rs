//! The tables besides the history, with an example row of each.
//!
//! | table | key | value | example |
//! |---|---|---|---|
//! | `Meta` | name | see [`meta`] | `applied` → log index 17, term 2 |
//! | `Lease` | lease id, 8 bytes big-endian | `LeaseRow` | `…32695410dcc0ca06` → ttl 60 s, deadline |
//! | `Member` | member id, 8 bytes big-endian | `MemberRow` | `8e9e05c52164694d` → `default`, URLs |
//! | `Alarm` | member id, alarm type (one byte, or four) | empty, `disk` or `following` | `8e9e05c52164694d`, 1 (NOSPACE) |
//! | `User` | name | [`UserRow`](crate::auth::UserRow) | `ada` → hash of the password, roles |
//! | `Role` | name | [`RoleRow`](crate::auth::RoleRow) | `reader` → read `a` to `b` |
//! | `Token` | SHA-256 of the token | [`Token`](crate::auth::Token) | → `ada`, deadline |
//! | `Keyspace` | see [`catalog`](crate::catalog) | | `i`, 7 → `shop`, quota, port offset |
//!
//! Each keyspace has its own history and tables. Only `default` has members and keyspaces.
//!
//! Each table has a one-byte prefix, so that an engine with one ordered key space can hold them all.
//! The prefix of a removed table is never used again: `k` was reserved once.

/// A table of small rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Table {
    /// Single values, see [`meta`].
    Meta = b'm',
    Lease = b'l',
    Member = b'c',
    Alarm = b'a',
    User = b'u',
    Role = b'r',
    /// Tokens of clients by their hashes.
    Token = b't',
    Keyspace = b's',
}

impl Table {
    /// All tables, in the order of their prefixes.
    pub const ALL: [Table; 8] = [
        Table::Alarm,
        Table::Member,
        Table::Lease,
        Table::Meta,
        Table::Role,
        Table::Keyspace,
        Table::Token,
        Table::User,
    ];

    /// Its index in [`Table::ALL`].
    pub fn position(self) -> usize {
        Table::ALL.iter().position(|&other| other == self).expect("ALL lists every table")
    }

    /// The byte in front of each key in an engine with one key space.
    pub fn prefix(self) -> u8 {
        self as u8
    }

    pub fn from_prefix(prefix: u8) -> Option<Table> {
        Table::ALL.into_iter().find(|table| table.prefix() == prefix)
    }
}

/// Row keys of [`Table::Meta`]. Numbers are 8 bytes, big-endian.
pub mod meta {
    use crate::types::{EntryId, LogIndex, Revision, Term};

    /// Log index and term of the last applied entry: 16 bytes.
    pub const APPLIED: &[u8] = b"applied";
    /// Cluster time of the last batch applied.
    pub const CLUSTER_TIME: &[u8] = b"cluster-time";
    /// Revision of the store at the last compaction, which may remove the newest change.
    pub const REVISION: &[u8] = b"revision";
    /// Lowest revision that may be read; absent before the first compaction.
    pub const COMPACTED: &[u8] = b"compacted";
    /// The revision to which a restore was bumped; absent if there was none. etcd keeps an entry without a key and a value
    /// there for ever. No client sees it, but it is a part of every hash and snapshot.
    pub const BUMPED: &[u8] = b"bumped";
    /// Cluster version as text, `3.7.0`.
    pub const CLUSTER_VERSION: &[u8] = b"cluster-version";
    /// Version to which the cluster is downgraded, as text; absent if it is not.
    pub const DOWNGRADE_TARGET: &[u8] = b"downgrade-target";
    /// The version of etcd that the data came from, as text, `3.5`; absent unless it is older than 3.7.
    pub const SOURCE_VERSION: &[u8] = b"source-version";
    /// The active [format level](crate::format_level); absent at level 1.
    pub const FORMAT_LEVEL: &[u8] = b"format-level";
    /// Voters and learners at the applied index, as the consensus needs them on opening.
    pub const CONF_STATE: &[u8] = b"conf-state";
    /// Whether authentication is on, and the revision of users and roles: 9 bytes.
    pub const AUTH: &[u8] = b"auth";
    /// The [`Deletion`](crate::tenant::Deletion) that is under way in a tenant, if any.
    pub const DELETION: &[u8] = b"deletion";
    /// How far the restore of a tenant is; absent before its first part and after its end.
    pub const RESTORE: &[u8] = b"restore";
    /// The region in which the leader should be, as text; absent or empty if there is none.
    pub const PREFERRED_REGION: &[u8] = b"preferred-region";
    /// The [`Recoveries`](crate::recovery::Recoveries); absent before the first.
    pub const RECOVERIES: &[u8] = b"recoveries";
    /// The [`TermHistory`](crate::terms::TermHistory); absent before the first term with an id.
    pub const TERMS: &[u8] = b"terms";
    /// The [`Repairs`](crate::repair::Repairs); absent before the first directory is registered.
    pub const REPAIRS: &[u8] = b"repairs";

    /// The row at [`APPLIED`].
    pub fn encode_applied(index: LogIndex, term: Term) -> [u8; 16] {
        (u128::from(index.0) << 64 | u128::from(term.0)).to_be_bytes()
    }

    /// Reads the row at [`APPLIED`]; `None` if it is not 16 bytes long.
    pub fn decode_applied(row: &[u8]) -> Option<EntryId> {
        let (index, term) = row.split_first_chunk::<8>()?;
        let term = u64::from_be_bytes(term.try_into().ok()?);
        Some(EntryId { index: LogIndex(u64::from_be_bytes(*index)), term: Term(term) })
    }

    /// The row at [`AUTH`].
    pub fn encode_auth(is_enabled: bool, revision: u64) -> [u8; 9] {
        let mut row = [0; 9];
        row[0] = u8::from(is_enabled);
        row[1..].copy_from_slice(&revision.to_be_bytes());
        row
    }

    /// Reads the row at [`AUTH`]; `None` if it is not 9 bytes long.
    pub fn decode_auth(row: &[u8]) -> Option<(bool, u64)> {
        let (is_enabled, revision) = row.split_first()?;
        Some((*is_enabled != 0, u64::from_be_bytes(revision.try_into().ok()?)))
    }

    /// Reads a row that is a number: [`CLUSTER_TIME`], [`FORMAT_LEVEL`].
    pub fn decode_number(row: &[u8]) -> Option<u64> {
        row.try_into().ok().map(u64::from_be_bytes)
    }

    /// A row that is a revision: [`REVISION`], [`COMPACTED`], [`BUMPED`].
    pub fn encode_revision(revision: Revision) -> [u8; 8] {
        revision.0.to_be_bytes()
    }

    /// Reads a row that is a revision; `None` if it is not 8 bytes long or negative.
    pub fn decode_revision(row: &[u8]) -> Option<Revision> {
        let number = i64::from_be_bytes(row.try_into().ok()?);
        (number >= 0).then_some(Revision(number))
    }
}
