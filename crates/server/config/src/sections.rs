//! From settings to a [`Config`]: checks of single values and of values that depend on each other.
//!
//! Each file below reads one section of the configuration, such as TLS or backups. This one reads the rest.

pub(crate) mod audit;
pub(crate) mod auth;
pub(crate) mod backup;
pub mod cluster;
pub(crate) mod compaction;
mod default_host;
pub(crate) mod discovery;
pub(crate) mod encryption;
pub(crate) mod listeners;
pub(crate) mod logging;
#[cfg(feature = "rocksdb")]
pub(crate) mod rocksdb;
mod same_address;
pub(crate) mod tls;
pub(crate) mod traces;

use std::num::{NonZeroU32, NonZeroU64, NonZeroUsize};
use std::path::{Path, PathBuf};
use std::time::Duration;

use state::placement::is_region_name;

use crate::duration::GoDuration;
use crate::error::InvalidConfig;
use crate::flags::gates::GateSupport;
use crate::flags::urls::Url;
use crate::notice::Notice;
use crate::settings::Settings;
use crate::settings::numbers::{Bounds, bounded, bounded_size, clamped, nonzero, positive};
use crate::{
    AutoCompaction, Comparisons, Config, ConsoleAccess, Diagnosis, Engine, Keepalive, Limits,
    Listeners, Loaded, LogFiles, MemoryLimits, RECOMMENDED_REQUEST_BYTES, REQUEST_BYTES_MAX,
    RaftTiming, RestAccess, SnapshotFormat, Threads, Timeouts,
};
use crate::{PREFIXES_MAX, WATCH_QUEUE_BYTES_SHORT, WATCH_QUEUES_BYTES_MIN};
use cluster::{InitialCluster, InitialState};
use discovery::Discovery;

/// A connection between members is closed after this time without a sign of life, unless a flag allows more. A ping is sent
/// after half of it.
const PEER_SILENCE_MIN: Duration = Duration::from_secs(4);

/// etcd's default.
const DEFAULT_QUOTA_BYTES: u64 = 2 * 1024 * 1024 * 1024;
/// etcd warns above this quota.
const LARGE_QUOTA_BYTES: u64 = 8 * 1024 * 1024 * 1024;
/// With a shorter interval most messages of a watcher would be progress notifications.
const PROGRESS_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// etcd's value when the flag is zero.
const PROGRESS_INTERVAL_DEFAULT: Duration = Duration::from_secs(600);
/// etcd's value when the flag is zero.
const SLOW_REQUEST: Duration = Duration::from_millis(300);
/// The value when the flag is zero: without checks, the version would stay low after a cancelled downgrade.
const DOWNGRADE_CHECK: Duration = Duration::from_secs(5);
/// gRPC's shortest time between two pings. It replaces a time below a millisecond, which a file has if it means another unit.
const KEEPALIVE_MIN: Duration = Duration::from_secs(1);
/// The longest duration of Go: 292 years.
const PERIOD_SECONDS_MAX: u64 = i64::MAX.unsigned_abs() / 1_000_000_000;
/// A lost leader must be noticed within this.
const ELECTION_MS_MAX: u64 = 50_000;
/// The list of operations of a transaction is allocated at once.
const TXN_OPS_MAX: u64 = 1 << 24;
/// Tenants are protected from each other by default. Users are not, because their large lists would time out where etcd's do not.
const TENANT_LIST_BYTES_PER_SECOND: u64 = 32 << 20;
/// A smaller segment holds too few requests; preallocating a larger one blocks the disk.
const SEGMENT_BYTES: Bounds = Bounds { min: 1 << 20, max: 1 << 30 };
const SNAPSHOT_BYTES: Bounds = Bounds { min: 1 << 20, max: 1 << 40 };
const FOLLOWER_LOG_BYTES: Bounds = Bounds { min: 0, max: 1 << 40 };
/// More than any machine has, and sums of them do not overflow.
const MEMORY_BYTES: Bounds = Bounds { min: 0, max: 1 << 44 };
const UNREAD_BYTES: Bounds = Bounds { min: 1 << 20, ..MEMORY_BYTES };
/// The HTTP library reads so much at once. Above, a request of headers alone would take more memory than most with data.
const HEADER_BYTES: Bounds = Bounds { min: 8 << 10, max: 16 << 20 };
/// Each key of a batch that is not atomic is a request in memory.
const BATCH_KEYS: Bounds = Bounds { min: 1, max: 100_000 };
const WATCH_QUEUES_BYTES: Bounds = Bounds { min: WATCH_QUEUES_BYTES_MIN, ..MEMORY_BYTES };
const WATCH_QUEUE_BYTES: Bounds = Bounds { min: WATCH_QUEUE_BYTES_SHORT as u64, ..MEMORY_BYTES };
const CLIENT_THREADS: Bounds = Bounds { min: 0, max: 1024 };
const READER_THREADS: Bounds = Bounds { min: 1, ..CLIENT_THREADS };
const FLIGHT_FILES: Bounds = Bounds { min: 1, max: 100_000 };
const PREFIXES: Bounds = Bounds { min: 0, max: PREFIXES_MAX as u64 };

/// The configuration of the given settings, without the lenient ones that are invalid.
pub(crate) fn from_given(mut given: Settings) -> Result<Loaded, InvalidConfig> {
    loop {
        match given.clone().settle().and_then(build) {
            Err(error) if given.ignore_cause_of(&error) => {}
            loaded => return loaded,
        }
    }
}

fn build(mut settings: Settings) -> Result<Loaded, InvalidConfig> {
    let logging = logging::read(&mut settings)?;
    let listen = listeners::read(&settings)?;
    let data_dir = settings.choose_data_dir()?;
    let tls = tls::read(&mut settings, &listen, &data_dir)?;
    let raft = raft_timing(&settings)?;
    check_unused_settings(&mut settings)?;
    let advertise_client_urls = advertise_client_urls(&settings, &listen);
    let initial_cluster = initial_cluster(&mut settings, &listen, &data_dir)?;
    let config = Config {
        is_embedded: false,
        data_dir,
        log_dir: path(&settings, "wal-dir"),
        engine: engine(&settings)?,
        is_engine_automatic: settings.text("engine") == "auto",
        snapshot_format: snapshot_format(&settings),
        encryption_key: encryption::read(&settings)?,
        #[cfg(feature = "rocksdb")]
        rocksdb: rocksdb::read(&settings)?,
        listen,
        client_tls: tls.clients,
        peer_tls: tls.members,
        advertise_client_urls,
        initial_cluster,
        raft,
        timeouts: timeouts(&settings)?,
        threads: threads(&settings)?,
        pre_vote: settings.switch("pre-vote"),
        initial_election_tick_advance: settings.switch("initial-election-tick-advance"),
        strict_reconfig_check: settings.switch("strict-reconfig-check"),
        max_learners: usize::try_from(settings.int("max-learners")).unwrap_or(0),
        force_new_cluster: settings.switch("force-new-cluster"),
        drops_v2_keys: !["", "write-only"].contains(&settings.text("v2-deprecation")),
        adopt_etcd_data: path(&settings, "adopt-etcd-data"),
        auto_repair: settings.switch("auto-repair"),
        rebuild: settings.switch("rebuild"),
        region: region(&settings)?,
        rejoin: rejoin(&settings)?,
        comparisons: comparisons(&settings),
        downgrade_check: positive(&settings, "downgrade-check-time").unwrap_or(DOWNGRADE_CHECK),
        log: log_files(&mut settings)?,
        limits: limits(&mut settings)?,
        locks_memory: settings.switch("memory-mlock"),
        auto_compaction: auto_compaction(&mut settings)?,
        compaction_batches: compaction::batches(&settings),
        auth: auth::read(&mut settings)?,
        audit: audit::read(&settings)?,
        traces: traces::read(&settings),
        backup: backup::read(&settings)?,
        watch_progress_interval: progress_interval(&mut settings),
        slow_apply: settings.duration("warning-apply-duration").as_std(),
        stall: positive(&settings, "warning-stall-duration"),
        slow_request: positive(&settings, "warning-unary-request-duration").unwrap_or(SLOW_REQUEST),
        diagnosis: diagnosis(&settings)?,
        keepalive: Keepalive {
            interval: keepalive(&mut settings, "grpc-keepalive-interval"),
            timeout: keepalive(&mut settings, "grpc-keepalive-timeout"),
        },
        json_gateway: settings.switch("enable-grpc-gateway"),
        rest: rest(&settings),
        console: console(&settings),
        cors: settings.texts("cors").to_vec(),
        host_names: settings.texts("host-whitelist").to_vec(),
        share_ports: settings.switch("socket-reuse-port"),
        logging,
        gates: settings.gates("feature-gates"),
        name: settings.text("name").to_owned(),
    };
    Ok(Loaded { config, notices: settings.take_notices(), settings, file: None })
}

fn path(settings: &Settings, flag: &str) -> Option<PathBuf> {
    let path = settings.text(flag);
    (!path.is_empty()).then(|| path.into())
}

fn region(settings: &Settings) -> Result<String, InvalidConfig> {
    match settings.text("region") {
        name if name.is_empty() || is_region_name(name) => Ok(name.to_owned()),
        name => Err(InvalidConfig::Region(name.to_owned())),
    }
}

fn rejoin(settings: &Settings) -> Result<Vec<Url>, InvalidConfig> {
    let urls = Url::parse_list(settings.text("rejoin")).map_err(InvalidConfig::Rejoin)?;
    if !urls.is_empty() && settings.switch("force-new-cluster") {
        return Err(InvalidConfig::RejoinAlone);
    }
    Ok(urls)
}

fn timeouts(settings: &Settings) -> Result<Timeouts, InvalidConfig> {
    let optional =
        |flag: &'static str| positive(settings, flag).map(|_| nonzero(settings, flag)).transpose();
    Ok(Timeouts {
        connection_age: optional("max-connection-age")?,
        connection_age_grace: optional("max-connection-age-grace")?,
        peer_dial: nonzero(settings, "peer-dial-timeout")?,
        join: nonzero(settings, "join-timeout")?,
        stop: nonzero(settings, "stop-timeout")?,
    })
}

fn threads(settings: &Settings) -> Result<Threads, InvalidConfig> {
    Ok(Threads {
        clients: NonZeroUsize::new(bounded_size(settings, "client-threads", CLIENT_THREADS)?),
        readers: bounded_size(settings, "reader-threads", READER_THREADS)?,
        has_default_readers: !settings.is_set("reader-threads"),
    })
}

fn diagnosis(settings: &Settings) -> Result<Diagnosis, InvalidConfig> {
    Ok(Diagnosis {
        shows_stacks: settings.switch("enable-pprof"),
        flight_files: bounded_size(settings, "flight-records-keep", FLIGHT_FILES)?,
        prefixes: bounded_size(settings, "metrics-prefixes", PREFIXES)?,
        slow_sync: settings.duration("warning-sync-duration").as_std(),
        certificate_notice: settings.duration("cert-expiry-warning").as_std(),
    })
}

fn snapshot_format(settings: &Settings) -> Option<SnapshotFormat> {
    match settings.text("snapshot-format") {
        "metastore" => Some(SnapshotFormat::MetaStore),
        "etcd" => Some(SnapshotFormat::Etcd),
        _ => None,
    }
}

fn rest(settings: &Settings) -> RestAccess {
    match settings.text("enable-rest") {
        "on" => RestAccess::On,
        "off" => RestAccess::Off,
        // The flag accepts no other word.
        _ => RestAccess::Auto,
    }
}

fn console(settings: &Settings) -> ConsoleAccess {
    match settings.text("enable-console") {
        "on" => ConsoleAccess::On,
        "read-only" => ConsoleAccess::ReadOnly,
        "off" => ConsoleAccess::Off,
        _ => ConsoleAccess::Auto,
    }
}

fn engine(settings: &Settings) -> Result<Engine, InvalidConfig> {
    match settings.text("engine") {
        "auto" => Ok(Engine::Memory),
        name => Engine::named(name).ok_or_else(|| InvalidConfig::Engine(name.to_owned())),
    }
}

fn keepalive(settings: &mut Settings, flag: &'static str) -> Option<Duration> {
    let time = positive(settings, flag)?;
    if time.as_millis() > 0 {
        return Some(time);
    }
    settings.note(Notice::Adjusted { flag, used: format!("{KEEPALIVE_MIN:?}") });
    Some(KEEPALIVE_MIN)
}

fn advertise_client_urls(settings: &Settings, listen: &Listeners) -> Vec<Url> {
    const FLAG: &str = "advertise-client-urls";
    let is_given = settings.is_set(FLAG) && !settings.urls(FLAG).is_empty();
    let detected = if is_given { None } else { default_host::url_of(&listen.client) };
    detected.map_or_else(|| settings.urls_or_default(FLAG), |url| vec![url])
}

fn raft_timing(settings: &Settings) -> Result<RaftTiming, InvalidConfig> {
    let heartbeat = settings.uint("heartbeat-interval");
    let election = settings.uint("election-timeout");
    if heartbeat == 0 {
        return Err(InvalidConfig::Heartbeat(heartbeat));
    }
    if heartbeat.saturating_mul(5) > election {
        return Err(InvalidConfig::ElectionShort { election, heartbeat });
    }
    if election > ELECTION_MS_MAX {
        return Err(InvalidConfig::ElectionLong(election));
    }
    let (heartbeat, election) = (Duration::from_millis(heartbeat), Duration::from_millis(election));
    let silence = |flag| settings.duration(flag).as_std().max(PEER_SILENCE_MIN);
    Ok(RaftTiming {
        heartbeat,
        election,
        request: positive(settings, "request-timeout")
            .map(|_| nonzero(settings, "request-timeout"))
            .transpose()?,
        incoming_silence: silence("raft-read-timeout"),
        outgoing_silence: silence("raft-write-timeout"),
    })
}

/// Checks settings that the configuration does not contain.
fn check_unused_settings(settings: &mut Settings) -> Result<(), InvalidConfig> {
    if settings.text("discovery-fallback") == "proxy" {
        return Err(InvalidConfig::ProxyFallback);
    }
    let check_time = settings.duration("compact-hash-check-time");
    if check_time.0 <= 0 {
        return Err(InvalidConfig::CompactHashCheckTime(check_time));
    }
    let gates = settings.gates("feature-gates");
    if gates.is_on("LeaseCheckpointPersist") && !gates.is_on("LeaseCheckpoint") {
        return Err(InvalidConfig::GateNeeds("LeaseCheckpointPersist", "LeaseCheckpoint"));
    }
    for (gate, on) in gates.iter() {
        if let (GateSupport::Warned(instead), true) = (gate.support, on) {
            let setting = format!("feature gate {}", gate.name);
            settings.note(Notice::Ignored { setting, why: instead.to_owned() });
        }
    }
    Ok(())
}

fn initial_cluster(
    settings: &mut Settings,
    listen: &Listeners,
    data_dir: &Path,
) -> Result<InitialCluster, InvalidConfig> {
    const ADVERTISED: &str = "initial-advertise-peer-urls";
    let name = settings.text("name").to_owned();
    let discovery = discovery::read(settings)?;
    let listed = discovery::listed_members(settings).map(InitialCluster::parse_initial_cluster);
    let (listed, malformed) = match listed.transpose() {
        Ok(listed) => (listed, None),
        Err(source) if !data_dir.exists() => return Err(InvalidConfig::InitialCluster { source }),
        // A restart does not need it.
        Err(error) => {
            let setting = "--initial-cluster".to_owned();
            settings.note(Notice::Ignored { setting, why: error.to_string() });
            (Some(Default::default()), Some(error))
        }
    };
    let mut advertised = match listed {
        Some(_) => settings.urls(ADVERTISED),
        None => settings.urls_or_default(ADVERTISED),
    };
    // Other members must reach this one, and `localhost` is only the default.
    let own = listed.as_ref().and_then(|listed| listed.get(&name));
    let is_elsewhere = |url: &Url| advertised.iter().all(|own| own.resolved() != url.resolved());
    if !settings.is_set(ADVERTISED)
        && (discovery.is_some() || own.is_some_and(|own| own.iter().any(is_elsewhere)))
        && let Some(url) = default_host::url_of(&listen.peer)
    {
        advertised = vec![url];
    }
    let initial_members = listed.unwrap_or_else(|| [(name.clone(), advertised.clone())].into());
    Ok(InitialCluster {
        state: match settings.text("initial-cluster-state") {
            "existing" => InitialState::Existing,
            "auto" => InitialState::Auto,
            _ => InitialState::New,
        },
        token: match &discovery {
            Some(Discovery::Service(service)) => service.token.clone(),
            _ => settings.text("initial-cluster-token").to_owned(),
        },
        name,
        advertised,
        initial_members,
        malformed,
        discovery,
    })
}

fn log_files(settings: &mut Settings) -> Result<LogFiles, InvalidConfig> {
    let sync = !settings.switch("unsafe-no-fsync");
    if !sync {
        settings.note(Notice::NoSync);
    }
    let segment_bytes = bounded(settings, "log-segment-bytes", SEGMENT_BYTES)?;
    let files_kept = match settings.uint("max-wals") {
        0 => u64::MAX,
        files => files,
    };
    Ok(LogFiles {
        segment_bytes,
        kept_bytes: segment_bytes.saturating_mul(files_kept),
        snapshot_after_bytes: bounded(settings, "snapshot-log-bytes", SNAPSHOT_BYTES)?,
        follower_log_bytes_max: bounded(settings, "follower-log-bytes", FOLLOWER_LOG_BYTES)?,
        has_default_follower_log: !settings.is_set("follower-log-bytes"),
        has_default_snapshot_after: !settings.is_set("snapshot-log-bytes"),
        snapshot_rate: NonZeroU64::new(settings.uint("snapshot-bytes-per-second")),
        sync,
    })
}

fn limits(settings: &mut Settings) -> Result<Limits, InvalidConfig> {
    let request_bytes =
        clamped(settings, "max-request-bytes", Bounds { min: 0, max: REQUEST_BYTES_MAX });
    if request_bytes > RECOMMENDED_REQUEST_BYTES {
        settings.note(Notice::LargeRequests(request_bytes));
    }
    let quota_bytes = match settings.int("quota-backend-bytes") {
        0 => Some(DEFAULT_QUOTA_BYTES),
        bytes => u64::try_from(bytes).ok(),
    };
    if let Some(bytes) = quota_bytes.filter(|bytes| *bytes > LARGE_QUOTA_BYTES)
        && settings.text("engine") != "rocksdb"
    {
        settings.note(Notice::LargeQuota(bytes));
    }
    let txn_ops = clamped(settings, "max-txn-ops", Bounds { min: 0, max: TXN_OPS_MAX });
    let header_bytes = bounded(settings, "max-header-bytes", HEADER_BYTES)?;
    let reset_streams = rate(settings, "max-reset-streams").map_or(u32::MAX, NonZeroU32::get);
    let list_rate = u64::try_from(settings.int("max-user-list-bytes-per-second")).ok();
    Ok(Limits {
        quota_bytes,
        txn_ops: usize::try_from(txn_ops).expect("the bound fits"),
        request_bytes: usize::try_from(request_bytes).expect("the bound fits"),
        streams: rate(settings, "max-concurrent-streams").map_or(u32::MAX, NonZeroU32::get),
        header_bytes: u32::try_from(header_bytes).expect("the bound fits"),
        reset_streams: usize::try_from(reset_streams).expect("the bound fits"),
        useless_frame_rate: rate(settings, "max-useless-frames-per-second"),
        ping_interval_min: settings.duration("grpc-keepalive-min-time").as_std(),
        txn_total_ops: NonZeroUsize::new(count(settings, "max-txn-total-ops")),
        request_receive: positive(settings, "request-receive-timeout").unwrap_or(Duration::MAX),
        memory: memory(settings)?,
        connections: NonZeroUsize::new(count(settings, "max-connections")),
        source_connections: NonZeroUsize::new(count(settings, "max-connections-per-source")),
        watches: count(settings, "max-watches"),
        stream_watches: count(settings, "max-watches-per-stream"),
        leases: count(settings, "max-leases"),
        request_rate: rate(settings, "max-requests-per-second"),
        user_request_rate: rate(settings, "max-user-requests-per-second"),
        user_list_rate: list_rate.and_then(NonZeroU64::new),
        tenant_list_rate: NonZeroU64::new(list_rate.unwrap_or(TENANT_LIST_BYTES_PER_SECOND)),
        unread_view: nonzero(settings, "unread-stream-timeout")?,
        tls_handshake: nonzero(settings, "tls-handshake-timeout")?,
        batch_keys: bounded_size(settings, "max-batch-keys", BATCH_KEYS)?,
    })
}

fn memory(settings: &Settings) -> Result<MemoryLimits, InvalidConfig> {
    let bytes = |flag, bounds| match settings.uint(flag) {
        0 => Ok(None),
        _ => bounded(settings, flag, bounds).map(NonZeroU64::new),
    };
    Ok(MemoryLimits {
        limit: NonZeroU64::new(settings.uint("max-memory-bytes")),
        reserve: NonZeroU64::new(settings.uint("memory-reserve-bytes")),
        requests: bytes("max-in-flight-bytes", MEMORY_BYTES)?,
        connection_requests: bytes("max-in-flight-bytes-per-connection", MEMORY_BYTES)?,
        unread: bytes("max-unread-bytes", UNREAD_BYTES)?,
        watch_events: bytes("max-watch-queue-bytes", WATCH_QUEUES_BYTES)?,
        stream_events: bounded_size(
            settings,
            "max-watch-queue-bytes-per-stream",
            WATCH_QUEUE_BYTES,
        )?,
    })
}

fn count(settings: &Settings, flag: &str) -> usize {
    usize::try_from(settings.uint(flag)).unwrap_or(usize::MAX)
}

fn rate(settings: &Settings, flag: &str) -> Option<NonZeroU32> {
    NonZeroU32::new(u32::try_from(settings.uint(flag)).expect("the row says 32 bits"))
}

fn auto_compaction(settings: &mut Settings) -> Result<AutoCompaction, InvalidConfig> {
    const RETENTION: &str = "auto-compaction-retention";
    let is_periodic = match settings.text("auto-compaction-mode") {
        "periodic" => true,
        "revision" => false,
        other => return Err(InvalidConfig::CompactionMode(other.to_owned())),
    };
    let text = settings.nonempty(RETENTION).unwrap_or("0");
    let why = match (text.parse::<u64>(), GoDuration::parse(text)) {
        (Ok(0), _) | (_, Some(GoDuration(0))) => return Ok(AutoCompaction::Off),
        (Ok(revisions), _) if !is_periodic => return Ok(AutoCompaction::Revision(revisions)),
        (Ok(hours), _) if hours <= PERIOD_SECONDS_MAX / 3600 => {
            return Ok(AutoCompaction::Periodic(Duration::from_secs(hours * 3600)));
        }
        (Err(_), None) => return Err(InvalidConfig::CompactionRetention(text.to_owned())),
        (Err(_), Some(period)) if is_periodic && period.0 > 0 => {
            return Ok(AutoCompaction::Periodic(period.as_std()));
        }
        // etcd keeps a revision for each nanosecond, so it never compacts either.
        _ if !is_periodic => {
            "nothing is compacted: a duration needs --auto-compaction-mode=periodic"
        }
        _ => "nothing is compacted: the period is negative, or longer than 292 years",
    };
    settings.note(Notice::Ignored { setting: format!("--{RETENTION}"), why: why.to_owned() });
    Ok(AutoCompaction::Off)
}

/// One comparison finds what etcd looks for in two different ways, so the shorter interval counts.
fn comparisons(settings: &Settings) -> Comparisons {
    let periodic = positive(settings, "corrupt-check-time");
    let gates = settings.gates("feature-gates");
    let after_compactions = gates.is_on("CompactHashCheck").then_some("compact-hash-check-time");
    let after_compactions = after_compactions.and_then(|name| positive(settings, name));
    Comparisons {
        interval: periodic.into_iter().chain(after_compactions).min(),
        at_start: gates.is_on("InitialCorruptCheck"),
    }
}

fn progress_interval(settings: &mut Settings) -> Duration {
    let asked = settings.duration("watch-progress-notify-interval");
    if asked.0 == 0 {
        return PROGRESS_INTERVAL_DEFAULT;
    }
    let used = asked.as_std().max(PROGRESS_INTERVAL_MIN);
    if used != asked.as_std() {
        settings.note(Notice::ProgressInterval { used_ms: 100 });
    }
    used
}
