//! Limits of consensus, log and leases, each with its unit and its reason.

/// Log writes in flight. One is being synced while the next is being written;
/// a third would only wait behind the second and make its batch smaller.
pub const WRITES_IN_FLIGHT_MAX: usize = 2;

/// Bytes of commands that must wait before a second write is begun while one is in flight. Each write
/// costs a sync and the rest of a block, so a small second write wears the disk without making any client faster.
pub const SECOND_WRITE_BYTES_MIN: usize = 16 << 10;

/// Bytes of commands in one log entry. Large enough to amortise a sync, small enough that the first put of
/// a full batch does not wait long for the last. A larger command gets an entry of its own.
pub const BATCH_BYTES_MAX: usize = 1 << 20;

/// Bytes of commands that wait for a place in the log. Further ones are refused as too many requests.
pub const WAITING_BYTES_MAX: usize = 64 << 20;

/// Bytes of entries in the log that are not applied yet. Above it commands wait, so that a slow engine
/// does not fill the memory.
pub const UNAPPLIED_BYTES_MAX: u64 = 64 << 20;

/// Bytes of entries proposed and not yet committed, as raft counts them: the data only.
pub const UNCOMMITTED_BYTES_MAX: u64 = 64 << 20;

/// Bytes of committed entries in one Ready.
pub const COMMITTED_BYTES_PER_READY_MAX: u64 = 8 << 20;

/// Bytes of entries in one message to a peer.
pub const PEER_MESSAGE_BYTES_MAX: u64 = 1 << 20;

/// Unanswered append messages per peer.
pub const PEER_APPENDS_IN_FLIGHT_MAX: usize = 256;

/// ReadIndex rounds that wait for a confirmation of leadership.
pub const READS_PENDING_MAX: usize = 1024;

/// Ticks without a write after which a marker records that the last one is durable.
pub const IDLE_TICKS: u32 = 5;

/// Ticks after which a command that has not reached the log is dropped: its client has been told that the request timed out.
/// Etcd's request timeout is 5 seconds and two election timeouts; this is longer at usual settings.
pub const PROPOSAL_ELECTIONS_MAX: usize = 8;

/// Milliseconds between two ticks; etcd's number.
pub const TICK_MS: u64 = 100;
/// Ticks between heartbeats.
pub const HEARTBEAT_TICKS: usize = 1;
/// Ticks without a heartbeat before an election, at least.
pub const ELECTION_TICKS: usize = 10;

/// Bytes of a log segment, unless one record alone is larger.
pub const SEGMENT_BYTES: u64 = 16 << 20;

/// Bytes of applied entries kept in memory for followers that are a little behind.
pub const CACHED_LOG_BYTES: u64 = 4 << 20;

/// Bytes of log segments kept for other members: those that were away for longer get a snapshot.
pub const FOLLOWER_LOG_BYTES_MAX: u64 = 1 << 30;

/// Election timeouts after which the leader keeps no log for a member that does not answer: longer than a machine needs to restart.
pub const SILENT_MEMBER_ELECTIONS: usize = 900;

/// Bytes of old entries read from disk at once for a member that is behind: several messages, because one read is answered
/// before the next begins.
pub const FETCH_BYTES_MAX: u64 = 4 << 20;

/// Bytes of entries that a follower takes before they are durable and applied. Further ones are dropped as if they were lost,
/// and the leader sends them again: its own limit counts messages, not what they need here.
pub const BACKLOG_BYTES_MAX: u64 = 256 << 20;

/// Bytes of a member's own commands that are not known to be committed: further ones are refused. More than can wait for the
/// log and for a majority together.
pub const UNCONFIRMED_BYTES_MAX: usize = 160 << 20;

/// How much of the leader's log a learner must have before it can become a voter; etcd's number.
pub const LEARNER_READY_PERCENT: u8 = 90;

/// Ticks after its last message for which a member is preferred as the next leader. A follower responds to a heartbeat in
/// each tick.
pub const RESPONSIVE_TICKS: usize = 2;

/// Election timeouts during which a leader's disk must have been slower than a majority of the others before it transfers the
/// leadership: a short load on its disk is no reason.
pub const SLOW_DISK_ELECTIONS: usize = 5;

/// Election timeouts in which the applier of a leader must complete an entry. A large entry takes long on every member, and
/// must not cause an election.
pub const STALLED_APPLIER_ELECTIONS: usize = 30;

/// A disk that needs so much longer than those of a majority is slow, in milliseconds. Clients notice it, and disks that are
/// equally good differ by less most of the time.
pub const SLOW_DISK_MS: u64 = 20;

/// A start repeats all needed entries in its first write if they have no more bytes than this: then all
/// older segments can be removed at once.
pub const REWRITE_BYTES_MAX: u64 = 1 << 20;

/// Bytes of one log record: a greater length is damage, not data.
pub const RECORD_BYTES_MAX: u32 = 1 << 30;

/// Greater numbers in messages of peers are invalid. No sum of two smaller ones overflows.
pub const PEER_NUMBER_MAX: u64 = 1 << 62;

const _: () = assert!(BATCH_BYTES_MAX < WAITING_BYTES_MAX);
const _: () = assert!((BATCH_BYTES_MAX as u64) < SEGMENT_BYTES);
const _: () = assert!(REWRITE_BYTES_MAX < SEGMENT_BYTES);
const _: () = assert!(HEARTBEAT_TICKS < ELECTION_TICKS);
const _: () = assert!(state::limits::EXPIRIES_PER_COMMAND <= EXPIRY_CANDIDATES_PER_TURN);

/// How long the newest logged renewal of a lease covers further ones, in milliseconds: a sole member
/// answers those without logging them, and a lease that a new leader inherits ends later by this.
pub const LEASE_RENEWAL_GRACE_MS: u64 = 1000;

/// Time without a leader that counts for leases, in milliseconds: more than an election takes. The rest of an outage does
/// not count. After an election, clients have as long to renew their leases.
pub const LEADERLESS_MS_MAX: u64 = 3000;

/// While there are leases, cluster time is logged at least this often, in milliseconds, even by an idle
/// member: a restart continues from the last time in the log, and leases end late by the difference.
pub const LEASE_TIME_MARK_MS: u64 = 5000;
/// The same for the leader of several members.
pub const LEASE_TIME_MARK_MS_MAX: u64 = 1000;
/// The same right after its election.
pub const LEASE_TIME_MARK_MS_MIN: u64 = 200;
/// Between these two, the interval is the age of the term divided by this.
pub const LEASE_TIME_MARKS_PER_TERM: u64 = 20;

/// The longest time between two turns of the applier, in milliseconds. A lease can expire this late.
pub const APPLIER_TURN_INTERVAL_MS: u64 = 250;

/// How often a member tells the others how far it has applied the log, if keys have changed, in milliseconds. A copy of its data
/// directory that is older than this is recognized by every member.
pub const PROGRESS_INTERVAL_MS: u64 = 5000;

/// A command of the member itself that has not been applied is proposed again after this, in
/// milliseconds: etcd's request timeout at default settings.
pub const OWN_COMMAND_RETRY_MS: u64 = 7000;

/// Time after which a member asks the leader again for a client, in milliseconds. The message may be lost.
pub const QUERY_RETRY_MS: u64 = 500;

/// A change of the membership is forgotten if the member of its client has not asked again within this time, in
/// milliseconds.
pub const CHANGE_ASKED_WITHIN_MS: u64 = 4 * QUERY_RETRY_MS;

/// Changes of the membership that a leader remembers, so that it does not refuse them when they are asked for again. More
/// than can be made while a client waits.
pub const APPLIED_CHANGES_KEPT: usize = 64;

/// Pause of the member's own commands after the log has refused one, in milliseconds: long enough
/// for a write to complete, short enough for a client that waits.
pub const OWN_COMMAND_PAUSE_MS: u64 = 100;

/// Longest time between two automatic compactions of a policy by time, in milliseconds; etcd's.
pub const COMPACTION_INTERVAL_MS_MAX: u64 = 60 * 60 * 1000;

/// Time between two automatic compactions of a policy by revisions, in milliseconds; etcd's.
pub const COMPACTION_REVISIONS_INTERVAL_MS: u64 = 5 * 60 * 1000;

/// Leases that one turn looks at to find those that have ended: about 100 µs. With as many as one
/// command can end, leases that were renewed in time do not hide the others.
pub const EXPIRY_CANDIDATES_PER_TURN: usize = 1000;

/// Keys after which one expiry takes no further lease: deleting them takes a few milliseconds, during
/// which all other requests wait.
pub const EXPIRED_KEYS_PER_COMMAND: usize = 1000;

/// Waiting keep-alives that one turn tries to answer: about 2 ms.
pub const KEEP_ALIVES_PER_TURN: usize = 10_000;

/// Bytes of entries that a replay applies before it removes superseded versions: few compared with the
/// data, enough to make publishing a state cheap.
pub const REPLAY_PUBLISH_BYTES: usize = 4 << 20;
