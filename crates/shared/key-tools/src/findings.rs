//! Reasons for slow or failed requests in the status and the metrics of a member, for `explain` and for the console.

use conventions::DATA_MEMORY_PERCENT;

use crate::metrics::{Metrics, label};

/// The histograms of disks and calls.
pub const SYNCS: &str = "etcd_disk_wal_fsync_duration_seconds";
pub const CALLS: &str = "grpc_server_handling_seconds";
/// Streams last as long as their clients want.
pub const SINGLE_CALLS: &str = "grpc_type=\"unary\"";

/// The time in which 99 of 100 syncs and calls should end.
const SYNC_SECONDS: f64 = 0.1;
pub const CALL_SECONDS: f64 = 0.1;
/// Calls that hash a password, which must take long.
const SLOW_ON_PURPOSE: [&str; 3] = ["Authenticate", "UserAdd", "UserChangePassword"];
/// The share of the quota above which there is little space left.
const QUOTA_SHARE: f64 = 0.8;
/// Entries that a member may be behind.
const LAG_ENTRIES: u64 = 1000;
const LEADERS_PER_HOUR: f64 = 3.0;

pub const SLOW_DISK: &str = "docs/operations/slow-disk.md";

/// Codes that mean trouble, and where to look.
const CODES: [(&str, &str); 7] = [
    ("PermissionDenied", "`who-can read KEY` shows who may."),
    ("Unauthenticated", "The logins have expired, or the clients have none."),
    (
        "ResourceExhausted",
        "There is no space, or a limit is reached: docs/operations/monitoring.md",
    ),
    ("Unavailable", "There was no leader, or the member was stopped: docs/repair.md#lost-quorum"),
    (
        "DeadlineExceeded",
        "There was no leader, or the member is slow: docs/operations/slow-disk.md",
    ),
    ("Internal", "The log of the member says why."),
    ("DataLoss", "The data of the member differs from that of the others: docs/repair.md"),
];

/// A reason for slow or failed requests.
#[derive(Clone, Debug, PartialEq)]
pub struct Finding {
    pub what: String,
    pub advice: String,
}

#[derive(Default)]
pub struct Findings<'a> {
    /// The member that is looked at.
    pub member: &'a str,
    pub found: Vec<Finding>,
}

impl Findings<'_> {
    pub fn add(&mut self, what: impl std::fmt::Display, advice: impl Into<String>) {
        let what = format!("{} {what}", self.member);
        self.found.push(Finding { what, advice: advice.into() });
    }

    pub fn of_size(&mut self, bytes: i64, quota_bytes: i64) {
        let share = bytes as f64 / quota_bytes.max(1) as f64;
        if quota_bytes > 0 && share > QUOTA_SHARE {
            let what = format!("uses {:.0} % of the space for its data", share * 100.0);
            self.add(what, "Compact, or raise the quota: docs/operations/out-of-space.md");
        }
    }

    /// Its log lacks `behind` entries, and has `waiting` ones that are not applied.
    pub fn of_lag(&mut self, behind: u64, waiting: u64) {
        if behind > LAG_ENTRIES {
            let what = format!("is {behind} log entries behind the others");
            self.add(what, "Look at its disk and its network: docs/operations/slow-disk.md");
        }
        if waiting > LAG_ENTRIES {
            let what = format!("has {waiting} log entries that it has not applied yet");
            self.add(what, "It needs more processor time, or fewer writes.");
        }
    }

    pub fn of_metrics(&mut self, metrics: &Metrics) {
        self.of_times(metrics);
        self.of_refusals(metrics);
        self.of_memory(metrics);
        if let Some(damaged) = metrics.value("metastore_damaged_files_total").filter(|it| *it > 0.0)
        {
            let rewritten = metrics.value("metastore_rewritten_files_total").unwrap_or(0.0);
            let what =
                format!("has found {damaged} damaged files, and has written {rewritten} again");
            self.add(what, "Its log names them. Check its disk: docs/repair.md");
        }
    }

    fn of_memory(&mut self, metrics: &Metrics) {
        let capacity = metrics.value("metastore_data_memory_max_bytes").filter(|it| *it > 0.0);
        let bytes = metrics.value("metastore_data_memory_bytes").zip(capacity);
        let percent = bytes.map_or(0.0, |(needed, capacity)| 100.0 * needed / capacity);
        if percent > DATA_MEMORY_PERCENT as f64 {
            let what = format!("uses {percent:.0} % of the memory for its data");
            self.add(what, "Compact, add memory, or use RocksDB: docs/operations/engine.md");
        }
    }

    fn of_times(&mut self, metrics: &Metrics) {
        if let Some(seconds) = metrics.quantile(SYNCS, "", 0.99).filter(|time| *time > SYNC_SECONDS)
        {
            let what =
                format!("has a slow disk: 99 of 100 syncs of the log end within {seconds:.2} s");
            self.add(what, SLOW_DISK);
        }
        let started = format!("{CALLS}_count");
        for (labels, count) in metrics.series(&started) {
            if count == 0.0 || !labels.contains(SINGLE_CALLS) {
                continue;
            }
            let Some(method) = label(labels, "grpc_method") else { continue };
            if SLOW_ON_PURPOSE.contains(&method) {
                continue;
            }
            let seconds = metrics.quantile(CALLS, &format!("grpc_method=\"{method}\""), 0.99);
            if let Some(seconds) = seconds.filter(|seconds| *seconds > CALL_SECONDS) {
                let what =
                    format!("is slow: 99 of 100 calls of {method} end within {seconds:.2} s");
                self.add(
                    what,
                    "Look for large requests: docs/operations/slow-disk.md#slow-requests",
                );
            }
        }
        let started = metrics.value("process_start_time_seconds");
        let leaders = metrics.value("etcd_server_leader_changes_seen_total");
        let Some((started, leaders)) = started.zip(leaders) else { return };
        let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64();
        let hours = ((now - started) / 3600.0).max(1.0);
        if leaders / hours > LEADERS_PER_HOUR {
            let what = format!("has seen {leaders} changes of the leader in {hours:.0} hours");
            self.add(
                what,
                "During an election, requests wait: docs/operations/slow-disk.md#leader-changes",
            );
        }
    }

    fn of_refusals(&mut self, metrics: &Metrics) {
        for (labels, count) in metrics.series("metastore_refused_total") {
            if count > 0.0 {
                let limit = label(labels, "limit").unwrap_or(labels);
                let what = format!("has refused {count} requests or connections: {limit}");
                self.add(what, "Send fewer, or raise the limit: docs/configuration.md");
            }
        }
        for (code, advice) in CODES {
            let code_label = format!("grpc_code=\"{code}\"");
            for (labels, count) in metrics.series("grpc_server_handled_total") {
                if count > 0.0 && labels.contains(&code_label) {
                    let method = label(labels, "grpc_method").unwrap_or(labels);
                    // `explain` itself sends these to a member that is not ready.
                    if method == "Check" {
                        continue;
                    }
                    let what = format!(
                        "has answered {count} calls of {method} with {code} since its start"
                    );
                    self.add(what, advice);
                }
            }
        }
        let files = metrics.value("os_fd_used").zip(metrics.value("os_fd_limit"));
        if files.is_some_and(|(used, limit)| used > limit * 0.8) {
            let what = "has few files left, which new connections need";
            self.add(what, "Raise the limit: docs/operations/install.md#open-files");
        }
    }
}
