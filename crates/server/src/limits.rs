//! Limits of the server, each with its unit and its reason.

use std::time::Duration;

/// Inputs that one turn of the core thread takes together: bounds how long a turn holds up the
/// answers of its first request.
pub const CORE_INPUTS_PER_TURN: usize = 4096;

/// Bytes of commands that wait for the core thread and for the log. Far above what a healthy member has: it bounds
/// memory, not load.
pub const COMMANDS_BYTES_MAX: usize = 256 << 20;

/// While requests arrive, the pause after a sweep is this many times as long as the sweep.
pub const SWEEP_PAUSE_FACTOR: u32 = 3;

/// The longest delay that one sweep compensates for, and the longest pause between two sweeps.
pub const SWEEP_LATE_MAX: Duration = Duration::from_millis(300);

/// The first pause while an open view holds all garbage. It doubles up to [`SWEEP_RETRY_MAX`].
pub const SWEEP_RETRY: Duration = Duration::from_millis(1);
/// See [`SWEEP_RETRY`].
pub const SWEEP_RETRY_MAX: Duration = Duration::from_millis(64);

/// A message with this many replies is sent before the turn ends, so that the connection thread starts early.
pub const REPLIES_PER_MESSAGE: usize = 64;

/// A connection thread sends this many requests to the core thread even if more tasks are ready, so that the log starts early.
/// Measured: with 16, a put takes more processor time than with 64 or 256.
pub const REQUESTS_PER_MESSAGE: usize = 128;

/// A long stream pauses this many times as long as it has worked while other requests arrive.
pub const STREAM_PAUSE_FACTOR: u32 = 3;

/// Log writes whose times are kept until their entries are committed. A leader without a majority has more, whose commands
/// time out anyway.
pub const WRITES_TIMED_MAX: usize = 1024;

/// Commands of other members whose requests are traced and that are not applied yet. Further ones have no spans.
pub const TRACED_COMMANDS_MAX: usize = 1024;
/// How long such a command may take until it is applied. Most requests time out earlier.
pub const TRACED_COMMAND_WAIT_MAX: Duration = Duration::from_secs(10);

/// How often the core thread checks the deadlines of pending requests. A timeout can be this late.
pub const DEADLINE_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Size of the block whose release makes the allocator return free memory to the system.
pub const ALLOCATOR_RELEASE_BYTES: usize = 1 << 20;

/// Election timeouts after startup during which probes of the client port wait for the member to become ready. An election
/// takes up to two.
pub const PROBE_WAIT_ELECTIONS: u32 = 3;

/// How often a stop checks whether the core thread has ended.
pub const CORE_STOP_POLL: Duration = Duration::from_millis(2);

/// Messages in the queue of one watch stream. When it is full, the stream reads the history.
pub const WATCH_QUEUE_INPUTS_MAX: usize = 128;

/// Watch streams of one thread that make a fan-out large. Fewer take less time than the shortest pause of a timer.
pub const FAN_OUT_STREAMS_MIN: usize = 128;
/// The pause after a large fan-out is this many times as long as the fan-out.
pub const FAN_OUT_PAUSE_FACTOR: u32 = 2;
/// The longest such pause, and so the longest delay of an event.
pub const FAN_OUT_PAUSE_MAX: Duration = Duration::from_millis(8);

/// Bytes of events in a short queue. A stream that keeps up collects some during the pause of a fan-out.
pub const WATCH_QUEUE_BYTES_SHORT: usize = 64 << 10;

/// After this many bytes of new events, the core thread checks which older ones are still in memory. That takes a
/// fraction of a millisecond.
pub const WATCH_EVENTS_BYTES_PRUNED: usize = 2 << 20;

/// How often a member looks for received snapshots that it no longer needs. The check does not touch the disk.
pub const LEFTOVERS_INTERVAL: Duration = Duration::from_secs(2);

/// Snapshot files kept: the newest, and one to fall back to.
pub const SNAPSHOT_FILES_KEPT: usize = 2;

/// Deleted versions in the memory of RocksDB before it is flushed. Readers of the history skip each of them, which
/// takes 10 ms for this many.
#[cfg(feature = "rocksdb")]
pub const UNFLUSHED_DELETIONS_MAX: u64 = 100_000;

/// Free disk space that RocksDB needs, in write buffers: one that is being flushed, one that fills meanwhile, and
/// one for writes before the next check.
#[cfg(feature = "rocksdb")]
pub const FREE_SPACE_BUFFERS: u64 = 3;

/// After this many log bytes, the free disk space is checked at once: a fast disk can be full before the next
/// regular check.
pub const FREE_SPACE_CHECK_BYTES: u64 = 256 << 10;

/// Bytes of a file with encryption keys that are read: a thousand keys.
pub const KEY_FILE_BYTES_MAX: u64 = 64 << 10;

/// How often the file with the encryption key is read again. An operator who has replaced it waits for the result.
pub const KEY_FILE_INTERVAL: Duration = Duration::from_secs(2);

/// Bytes of a snapshot file read at a time.
pub const SNAPSHOT_READ_BYTES: usize = 1 << 20;

/// Pause between two attempts to publish a member that has just started.
pub const READY_POLL: Duration = Duration::from_millis(20);

/// An address may send a burst of useless frames, the allowed rate times this duration: a client that gives up cancels all its requests together.
pub const THROTTLE_BURST: Duration = Duration::from_secs(100);
/// The longest pause of a connection for useless frames. Another client at its address may have sent most of them.
pub const THROTTLE_PAUSE_MAX: Duration = Duration::from_secs(1);
/// Bytes that a connection reads between two such pauses: about twenty requests.
pub const THROTTLED_READ_BYTES: usize = 512;
/// Addresses whose useless frames are remembered, also without a connection: a hundred bytes each.
pub const THROTTLED_ADDRESSES_MAX: usize = 10_000;
/// Useless frames that each connection may send, whatever others at its address do.
pub const FREE_USELESS_FRAMES: u32 = 16;
/// A request that is cancelled after this time may have reached its deadline.
pub const RAPID_RESET_TIME: Duration = Duration::from_millis(50);
/// Bytes of headers that honest clients need: the longest token, and some more.
pub const USUAL_HEADER_BYTES: u32 = 10 << 10;
/// Headers of up to so many bytes are not charged as memory of their request: nearly all are smaller, and to charge takes time.
pub const UNCHARGED_HEADER_BYTES_MAX: usize = 2 << 10;
/// Pings, settings and priorities that honest clients send together.
pub const CONTROL_FRAMES_PER_READ: u32 = 8;

/// Pings that may come too early before a connection is closed; the number of gRPC for Go.
pub const EARLY_PINGS_MAX: u32 = 2;

/// How often the files of TLS are compared with those that were read. A change is used after two looks.
pub const TLS_FILES_INTERVAL: Duration = Duration::from_secs(1);

/// How often a certificate is reported that ends soon.
pub const CERTIFICATE_END_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);

/// How long a member that bootstraps a cluster waits for the others to say whether it has run before. They may not run yet;
/// etcd's number.
pub const BOOTSTRAP_REQUEST_MAX: Duration = Duration::from_secs(1);

/// Comparisons in a row while members differ and it is not clear which of them is right, or a member could not be compared.
pub const COMPARISON_ATTEMPTS: usize = 5;
/// The pause between them.
pub const COMPARISON_PAUSE: Duration = Duration::from_secs(1);

/// How long a member that is asked for a hash may take to apply what the other one has applied.
pub const HASH_APPLY_MAX: Duration = Duration::from_secs(2);
/// How often it checks whether it has.
pub const HASH_POLL: Duration = Duration::from_millis(5);
/// How long the member that asks waits for the hash.
pub const HASH_ANSWER_MAX: Duration = Duration::from_secs(10);
const _: () = assert!(HASH_APPLY_MAX.as_nanos() < HASH_ANSWER_MAX.as_nanos());

/// How often `--rebuild` checks whether the data has been replaced.
pub const REBUILD_POLL: Duration = Duration::from_millis(20);

/// Bytes of a list of members: thousands of them.
pub const MEMBER_LIST_BYTES_MAX: usize = 1 << 20;

/// The first pause before the discovery service is asked again. It doubles up to [`DISCOVERY_RETRY_MAX`].
pub const DISCOVERY_RETRY: Duration = Duration::from_secs(1);
/// See [`DISCOVERY_RETRY`].
pub const DISCOVERY_RETRY_MAX: Duration = Duration::from_secs(64);

/// One request in so many is looked at for the prefixes with the most requests: looking at each would cost a lock.
pub const PREFIX_SAMPLING: u64 = 64;
/// Prefixes that are counted.
pub const PREFIXES_MAX: usize = 100;
/// Bytes of a prefix. Longer ones are not counted.
pub const PREFIX_BYTES_MAX: usize = 100;

/// The pause between two turns whose watch events are timed. There may be thousands of streams, and each reads the clock.
pub const WATCH_DELAY_INTERVAL: Duration = Duration::from_millis(100);

/// How often the flight recorder takes a sample.
pub const FLIGHT_SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
/// Samples in memory: those of a minute, 100 kB.
pub const FLIGHT_SAMPLES_MAX: usize = 600;
/// Decisions in memory. There are few in a minute, unless something is wrong.
pub const FLIGHT_DECISIONS_MAX: usize = 500;
/// The pause between two files of the flight recorder, unless an operator wants one: a client may be able to cause a panic with each request.
pub const FLIGHT_FILES_PAUSE: Duration = Duration::from_secs(10);
/// How long the end of the process waits for the last of them.
pub const FLIGHT_WRITE_MAX: Duration = Duration::from_secs(2);

/// The longest time that reading the stacks of all threads may take. A thread that waits for a broken disk cannot be stopped.
pub const STACKS_TIME_MAX: Duration = Duration::from_secs(30);

/// How long the end of the process waits until the last traces are sent.
pub const TRACES_FLUSH_MAX: Duration = Duration::from_secs(3);

/// Lines in the queue of a log output, a few MB. Further lines are dropped and counted.
pub const LOG_QUEUE_LINES: usize = 1 << 13;

/// Lines that repeat are counted, and the count is written after this time. It doubles up to [`LOG_REPEAT_INTERVAL_MAX`].
pub const LOG_REPEAT_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// See [`LOG_REPEAT_INTERVAL_MIN`].
pub const LOG_REPEAT_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// Lines that are compared with new ones, each for a second at least. Further lines are not compared.
pub const LOG_LINES_REMEMBERED: usize = 1000;

/// Bytes of the levels in a request to change them: some hundred modules.
pub const LOG_LEVELS_BYTES_MAX: usize = 16 << 10;

/// Reloads that wait for the one before. Each reads one file.
pub const RELOADS_WAITING: usize = 4;

/// Bytes of messages that wait on one connection to another member. Beyond, messages are dropped: raft sends them again.
pub const PEER_QUEUE_BYTES_MAX: usize = 64 << 20;

/// Bytes of messages that have arrived in part, from all members: two of the largest size.
pub const PEER_PENDING_BYTES_MAX: usize = 520 << 20;

/// Bytes of complete messages of other members that wait for one machine: more than the largest message.
pub const PEER_INBOX_BYTES_MAX: usize = 260 << 20;
/// Charged for each such message on top of its own bytes: its place in the channels.
pub const PEER_MESSAGE_OVERHEAD_BYTES: usize = 256;

/// Connections that other members may have open to one address of this member. Each has two, and more for snapshots and
/// hashes; the rest is for tools that ask for versions and members.
pub const PEER_CONNECTIONS_MAX: usize = 512;

/// The same under a low limit on open files: enough for a cluster of seven.
pub const PEER_CONNECTIONS_MIN: usize = 16;

/// Open files for the log, snapshots, backups, the audit log, connections to members, and the files that RocksDB writes and
/// merges; etcd's number.
pub const FILES_RESERVED: usize = 150;

/// Open files of the runtime of a thread: two for its poller, and one each for wake-ups and signals.
pub const FILES_PER_THREAD: usize = 4;

/// A listening socket, and the accepted connection that waits for a slot.
pub const FILES_PER_LISTENER: usize = 2;

/// Open files if the process may open as many as it likes.
pub const FILES_UNLIMITED: usize = 1 << 20;

/// Table files that RocksDB keeps open. It accepts no lower number.
pub const TABLE_FILES_MIN: usize = 20;

/// The most table files that RocksDB keeps open: 256 GiB of data. With more files, a look-up may have to open one again.
pub const TABLE_FILES_MAX: usize = 4096;

/// Requests on one connection of another member. Members send one.
pub const PEER_STREAMS_MAX: u32 = 16;

/// Messages to another member are sent together up to this size.
pub const PEER_BODY_BYTES: usize = 256 << 10;

/// The pause before a broken connection to another member is opened again. It doubles up to [`PEER_RECONNECT_MAX`].
pub const PEER_RECONNECT_MIN: Duration = Duration::from_millis(20);
/// See [`PEER_RECONNECT_MIN`]: short, because a member that comes back has to be found soon.
pub const PEER_RECONNECT_MAX: Duration = Duration::from_millis(500);

/// The longest pause while the machine of that member refuses connections. Such an attempt costs little.
pub const PEER_RECONNECT_DOWN_MAX: Duration = Duration::from_millis(100);

/// How long a sole voter waits after its startup before it leads, in milliseconds. If its data directory is older than its cluster,
/// the other members tell it meanwhile.
pub const SOLE_VOTER_WAIT_MS: u64 = 200;
const _: () = assert!(PEER_RECONNECT_DOWN_MAX.as_millis() < SOLE_VOTER_WAIT_MS as u128);

/// How long a member waits for the format levels of another one.
pub const REPORT_RESPONSE_MAX: Duration = Duration::from_secs(2);

/// How often another member is asked for its report. Each request also measures the round trip, and the alert on it needs dozens of samples in five minutes.
pub const PEER_ROUND_TRIP_INTERVAL: Duration = Duration::from_secs(2);

/// A connection between members is closed after this time without a sign of life, unless a flag allows more. A ping is sent
/// after half of it.
pub const PEER_SILENCE_MIN: Duration = Duration::from_secs(4);

/// Attempts to send a snapshot before the consensus is told that it failed. Each goes on where the last one broke.
pub const SNAPSHOT_ATTEMPTS: usize = 3;

/// The pause after an attempt to send a snapshot has failed. It doubles with each.
pub const SNAPSHOT_PAUSE_MIN: Duration = Duration::from_millis(500);

/// Parts of a snapshot in memory on their way between disk and network: 128 KiB each.
pub const SNAPSHOT_PARTS_WAITING: usize = 8;

/// The longest time that a change of the membership waits for a leader and a quorum. etcd has no limit but its client's.
pub const MEMBER_CHANGE_MAX: Duration = Duration::from_secs(600);

/// How often a transfer of the leadership checks whether the new leader is known.
pub const LEADER_POLL: Duration = Duration::from_millis(5);

/// Records of the audit log that wait for the disk: some megabytes. More are lost, or what they are about is refused.
pub const AUDIT_RECORDS_WAITING: usize = 10_000;

/// Records that are synced together. Some hundred lines are on the disk as fast as one.
pub const AUDIT_RECORDS_TOGETHER: usize = 1000;

/// How often an audit log that cannot be written is tried again.
pub const AUDIT_RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Keys of a transaction that a record shows, and bytes of each.
pub const AUDIT_KEYS: usize = 16;
pub const AUDIT_KEY_BYTES: usize = 256;

/// Messages to systemd in the time of its watchdog: a late one does no harm.
pub const WATCHDOG_MESSAGES: u32 = 3;

/// A clock that is so far behind the last write to the log was set back; time services correct less without notice.
pub const CLOCK_BEHIND_MAX: Duration = Duration::from_secs(10);

/// Writes that measure the disk at the start, and the time after which no further one begins.
pub const SYNC_TEST_WRITES: usize = 5;
/// See [`SYNC_TEST_WRITES`].
pub const SYNC_TEST_TIME_MAX: Duration = Duration::from_millis(100);

/// Fewer possible connections are reported at the start. A cluster of Kubernetes has some thousand.
pub const CONNECTIONS_FEW: usize = 4000;

/// How often the memory of the process is compared with its limit. Reading it takes some 20 µs, and requests can add some
/// 50 MB in this time.
pub const MEMORY_SAMPLE_INTERVAL: Duration = Duration::from_millis(50);

/// The default reserve is the memory limit divided by this. Memory is scarce when less than the reserve is free. The reserve is
/// for requests that are served already.
pub const MEMORY_RESERVE_DIVISOR: u64 = 8;
/// The largest reserve is the memory limit divided by this, because twice the reserve must become free again.
pub const MEMORY_RESERVE_DIVISOR_MIN: u64 = 3;

/// Bytes of a request that is served although memory is scarce: what frees memory is smaller.
pub const SCARCE_REQUEST_BYTES_MAX: u64 = 64 << 10;

/// The pause before a task that has panicked starts again.
pub const TASK_RESTART_PAUSE: Duration = Duration::from_secs(1);

/// How often the member checks whether a backup is due.
pub const BACKUP_POLL: Duration = Duration::from_secs(1);

/// The beginning of a backup that shows which key and which release it needs.
pub const BACKUP_HEADING_BYTES: usize = 256 << 10;

/// Bytes that are sent to S3 together: the least that it accepts. A smaller backup is one request.
pub const BACKUP_PART_BYTES: u64 = 5 << 20;

/// Parts of a backup in S3, which accepts 10,000. A larger backup has larger parts.
pub const BACKUP_PARTS_MAX: u64 = 9000;

/// Parts that are sent at the same time. Each is in memory.
pub const BACKUP_PARTS_IN_FLIGHT: usize = 2;

/// An incomplete backup in a directory is deleted if nobody has written to it for this time.
pub const BACKUP_ABANDONED: Duration = Duration::from_secs(3600);

/// How often a member notes its revision: the precision of `metastorectl get --at`.
pub const REVISION_TIMES_INTERVAL: Duration = Duration::from_secs(1);

/// Noted revisions, of 24 bytes each: more than a day with changes in every second.
pub const REVISION_TIMES_MAX: usize = 100_000;

/// Entries of etcd's log that an import applies before it forgets their events.
pub const REPLAY_ENTRIES_PER_TURN: usize = 1000;

/// The shortest lease of an etcd with default settings, in seconds. Its log contains what clients have asked for.
pub const ETCD_LEASE_TTL_MIN_S: i64 = 2;

/// The logarithm of the rounds of bcrypt in an etcd with default settings.
pub const ETCD_BCRYPT_COST: u32 = 10;
