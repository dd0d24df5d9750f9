//! The limits that several modules share, or that depend on each other.

/// Bytes of commands that must wait before a second write is begun while one is in flight. Each write
/// costs a sync and the rest of a block, so a small second write wears the disk without making any client faster.
pub const SECOND_WRITE_BYTES_MIN: usize = 16 << 10;

/// Bytes of commands in one log entry. Large enough to amortise a sync, small enough that the first put of
/// a full batch does not wait long for the last. A larger command gets an entry of its own.
pub const BATCH_BYTES_MAX: usize = 1 << 20;

/// Bytes of commands that wait for a place in the log. Further ones are refused as too many requests.
pub const WAITING_BYTES_MAX: usize = 64 << 20;

/// Ticks without a write after which a marker records that the last one is durable.
pub const IDLE_TICKS: u32 = 5;
/// The markers in a row that reads may bring forward.
pub const EARLY_MARKERS_MAX: u32 = 8;

/// Ticks between heartbeats.
pub const HEARTBEAT_TICKS: usize = 1;
/// Ticks without a heartbeat before an election, at least.
pub const ELECTION_TICKS: usize = 10;

/// Bytes of a log segment, unless one record alone is larger.
pub const SEGMENT_BYTES: u64 = 16 << 20;

/// Election timeouts after which the leader keeps no log for a member that does not answer: longer than a machine needs to restart.
pub const SILENT_MEMBER_ELECTIONS: usize = 900;

/// Election timeouts without a new entry after which a follower that is behind no longer counts as progressing.
pub const STALLED_MEMBER_ELECTIONS: usize = 60;

/// Ticks after its last message for which a member is preferred as the next leader. A follower responds to a heartbeat in
/// each tick.
pub const RESPONSIVE_TICKS: usize = 2;

/// A start repeats all needed entries in its first write if they have no more bytes than this: then all
/// older segments can be removed at once.
pub const REWRITE_BYTES_MAX: u64 = 1 << 20;

const _: () = assert!(BATCH_BYTES_MAX < WAITING_BYTES_MAX);
const _: () = assert!((BATCH_BYTES_MAX as u64) < SEGMENT_BYTES);
const _: () = assert!(REWRITE_BYTES_MAX < SEGMENT_BYTES);
const _: () = assert!(HEARTBEAT_TICKS < ELECTION_TICKS);
const _: () = assert!(state::limits::EXPIRIES_PER_COMMAND <= EXPIRY_CANDIDATES_PER_TURN);

/// How long a committed batch lets its leader renew leases without the log, in milliseconds. It is also the window of a lease that
/// has no other. All members must agree on it.
pub const LEASE_RENEWAL_GRACE_MS: u64 = 1000;

/// Renewals that no client waits for are logged at multiples of this, in milliseconds. While they
/// come, they keep the time in the log recent. The rest of the grace is left for the next turn and
/// the commit.
pub const LEASE_RENEWAL_INTERVAL_MS: u64 = 400;

const _: () = assert!(2 * LEASE_RENEWAL_INTERVAL_MS < LEASE_RENEWAL_GRACE_MS);

/// Time without a leader that counts for leases, in milliseconds: more than an election takes. The rest of an outage does
/// not count. After an election, clients have as long to renew their leases.
pub const LEADERLESS_MS_MAX: u64 = 3000;

/// An idle leader logs the cluster time halfway to the first deadline of a lease or token, within
/// these bounds in milliseconds. A restart continues from the last time in the log, and leases end
/// late by the difference.
pub const LEASE_TIME_MARK_MS_MIN: u64 = 1000;
pub const LEASE_TIME_MARK_MS_MAX: u64 = 60_000;

/// A command of the member itself that has not been applied is proposed again after this, in
/// milliseconds: etcd's request timeout at default settings.
pub const OWN_COMMAND_RETRY_MS: u64 = 7000;

/// Time after which a member asks the leader again for a client, in milliseconds. The message may be lost.
pub const QUERY_RETRY_MS: u64 = 500;

/// A change of the membership is forgotten if the member of its client has not asked again within this time, in
/// milliseconds.
pub const CHANGE_ASKED_WITHIN_MS: u64 = 4 * QUERY_RETRY_MS;

/// Pause of the member's own commands after the log has refused one, in milliseconds: long enough
/// for a write to complete, short enough for a client that waits.
pub const OWN_COMMAND_PAUSE_MS: u64 = 100;

/// Leases that one turn looks at to find those that have ended: about 100 µs. With as many as one
/// command can end, leases that were renewed in time do not hide the others.
pub const EXPIRY_CANDIDATES_PER_TURN: usize = 1000;

/// Keys after which one expiry takes no further lease: deleting them takes a few milliseconds, during
/// which all other requests wait.
pub const EXPIRED_KEYS_PER_COMMAND: usize = 1000;
