//! Limits of the API, each with its unit and its reason.

use std::time::Duration;

/// Bytes of headers that honest clients need: the longest token, and some more.
pub const USUAL_HEADER_BYTES: u32 = 10 << 10;

/// Lists with up to this many bytes of key-values are encoded at once.
pub const WHOLE_LIST_BYTES: usize = 512 << 10;

/// Charged for each request on top of its own bytes: about what its stream, its task and its answer take.
pub(super) const REQUEST_OVERHEAD_BYTES: u64 = 4 << 10;

/// Each connection may use so much for health checks and for renewing leases when its other requests are refused: eight streams, and the headers with a long
/// token. That is about as much as its HTTP/2 buffers take anyway.
pub(super) const LIVENESS_BYTES_MAX: u64 = 8 * REQUEST_OVERHEAD_BYTES + USUAL_HEADER_BYTES as u64;

/// Levels of transactions inside transactions. A log entry nests one message deeper than the
/// request, and both decoders stop at 100 messages, two per level: what is accepted here can be
/// read back from the log.
pub(super) const TXN_DEPTH_MAX: usize = 40;
const _: () = assert!(2 * TXN_DEPTH_MAX + 4 < 100);

/// By default, the operations on all levels of a transaction may be this many times `--max-txn-ops`, which limits each list.
pub(super) const TXN_OPS_FACTOR: usize = 8;

/// Keys, live or not, that a read may look at on the thread of its connection: some 50 µs. Beyond, others come
/// first.
pub(super) const INLINE_READ_KEYS: usize = 512;

/// Bytes of key-values that one step of a read collects. Some 100 µs of work: a put whose connection
/// shares the thread waits no longer.
pub(super) const READ_STEP_BYTES: usize = 512 << 10;

/// Bytes of a token in a request. JSON web tokens of other programs can be long.
pub(super) const TOKEN_BYTES_MAX: usize = 8 << 10;

/// The requests of a batch that wait together. `join_all` gives each request a waker of its own if there are more.
pub(super) const JOINED_REQUESTS: usize = 30;

/// Random bytes of a token: nobody guesses 256 bits.
pub(super) const TOKEN_BYTES: usize = 32;

/// Users whose password needs no bcrypt any more, and pairs of user and address whose failed attempts are counted: a few
/// hundred bytes each.
pub(super) const LOGINS_REMEMBERED: usize = 10_000;

/// The first delay after `--login-free-attempts`. It doubles with each wrong password, up to `--login-delay-max`.
pub(super) const ATTEMPT_WAIT_FIRST: Duration = Duration::from_millis(100);

/// Wrong passwords no longer count after this time without another one.
pub(super) const FAILURES_FORGOTTEN_AFTER: Duration = Duration::from_secs(60);

/// A token in use is renewed after this part of its lifetime, so that the log gets few commands.
pub(super) const TOKEN_RENEWALS_PER_LIFETIME: u64 = 8;

/// Threads for snapshots and hashes: one that waits for its client takes none, see `snapshot`.
pub(super) const SCAN_THREADS: usize = 4;

/// Bytes of data in one message of a snapshot; etcd's number.
pub(super) const SNAPSHOT_MESSAGE_BYTES: usize = 32 << 10;

/// Bytes of a snapshot that are read at a time, while the client takes those before: hides the time of a
/// hand-over between threads.
pub(super) const SNAPSHOT_STEP_BYTES: usize = 512 << 10;

/// The longest time of one step of measuring a snapshot that counts as work. More is waiting for the disk or a processor.
pub(super) const SNAPSHOT_STEP_TIME_MAX: Duration = Duration::from_millis(1);

/// Clients tell a snapshot with a checksum by its size: the data is a multiple of this, and the 32
/// bytes of the checksum follow.
pub(super) const SNAPSHOT_BLOCK_BYTES: u64 = 512;

/// The pause between two attempts to delete the key of a cancelled lock request: about the time of an election.
pub(super) const LOCK_CLEANUP_PAUSE: Duration = Duration::from_secs(1);
/// These attempts continue for an hour at least.
pub(super) const LOCK_CLEANUP_ATTEMPTS_MAX: u32 = 3600;

/// How long the member waits for a write of a lock request that has timed out, to undo it: longer than most outages.
pub(super) const LATE_OUTCOME_MAX: Duration = Duration::from_secs(600);
/// Charged for the task that waits for it.
pub(super) const LOCK_TASK_BYTES: usize = 4 << 10;

/// Charged for each key of a list on top of its bytes: finding it takes as long as sending these.
pub(super) const LIST_KEY_BYTES: u64 = 128;
/// Lists of up to so many bytes cost little more than a get, and never pause.
pub(super) const UNPACED_LIST_BYTES: u64 = 16 << 10;
/// Keys that a sorted or filtered read may drop without a charge: each waiter of a lock reads the whole queue.
pub(super) const UNPACED_SCAN_KEYS: u64 = 10_000;

/// Keys of a watcher above this size are charged to its connection.
pub(super) const UNCHARGED_KEY_BYTES_MAX: usize = 512;
