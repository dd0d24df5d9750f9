//! Reasons for slow or failed requests in the status and the metrics of a member, for `explain` and for the console.

use std::time::{Duration, UNIX_EPOCH};

use conventions::DATA_MEMORY_PERCENT;
use metastore_proto::metastore::v1::MemberUpkeep;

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
/// The same for the memory limit: a little below the default reserve.
const MEMORY_SHARE: f64 = 0.85;
/// Entries that a member may be behind.
const LAG_ENTRIES: u64 = 1000;
const LEADERS_PER_HOUR: f64 = 3.0;

pub const SLOW_DISK: &str = "docs/operations/slow-disk.md";

const FULL_TENANT: &str = "Raise its quota with `keyspace update`. Or run `du`, `compaction` and `alarm disarm` with its `--keyspace`: \
                           docs/keyspaces.md#a-full-tenant";

const BAD_BACKUPS: &str =
    "Its log names the keyspaces and the cause: docs/operations/backup.md#the-store";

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

impl Finding {
    pub fn of_tenant_alarm(keyspace: &str, alarm: &str) -> Finding {
        let advice = match alarm {
            "NOSPACE" => FULL_TENANT,
            "CORRUPT" => {
                "`migrate --cutover` has moved it, or its root has raised the alarm: docs/operations/monitoring.md#tenants"
            }
            _ => "It is a part of a migration: docs/operations/monitoring.md#alarms",
        };
        let what = format!("The keyspace {keyspace} has the alarm {alarm}");
        Finding { what, advice: advice.to_owned() }
    }
}

/// What the list of members says about one of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Enrollment {
    /// It was added, and has never started.
    Added,
    /// The cluster has begun without it, by a bootstrap or by a takeover from etcd. The list does not say which.
    Expected,
    Started,
}

impl Enrollment {
    pub fn of(name: &str, client_urls: &[String]) -> Enrollment {
        match (name, client_urls) {
            ("", []) => Enrollment::Added,
            (_, []) => Enrollment::Expected,
            _ => Enrollment::Started,
        }
    }

    /// What to do if the member does not answer.
    pub fn advice(self, may_be_swapping: bool) -> &'static str {
        match (self, may_be_swapping) {
            (Enrollment::Expected, _) | (_, true) => {
                "Start it. During a swap from etcd, keep its data directory, do not add or remove members, and finish the swap: \
                 docs/migration.md#swap-the-binary"
            }
            (Enrollment::Added, false) => {
                "Start it, or run `member remove`: docs/operations/resize.md#add-a-member"
            }
            (Enrollment::Started, false) => {
                "Start it, or replace it: docs/operations/resize.md#replace-a-member"
            }
        }
    }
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

    pub fn of_absence(&mut self, enrollment: Enrollment, may_be_swapping: bool) {
        let what = match enrollment {
            Enrollment::Added => "does not answer: it was added, and has never started",
            Enrollment::Expected => "does not answer: it has never started, or is not swapped yet",
            Enrollment::Started => "does not answer",
        };
        self.add(what, enrollment.advice(may_be_swapping));
    }

    pub fn of_size(&mut self, bytes: i64, quota_bytes: i64) {
        let advice = "`du` shows what takes it. Compact, or raise the quota: docs/operations/out-of-space.md";
        self.of_quota(bytes, quota_bytes, advice);
    }

    pub fn of_tenant_size(&mut self, bytes: i64, quota_bytes: i64) {
        self.of_quota(bytes, quota_bytes, FULL_TENANT);
    }

    fn of_quota(&mut self, bytes: i64, quota_bytes: i64, advice: &str) {
        let share = bytes as f64 / quota_bytes.max(1) as f64;
        if quota_bytes > 0 && share > QUOTA_SHARE {
            let what = format!("uses {:.0} % of the space for its data", share * 100.0);
            self.add(what, advice);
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

    /// Errors and slow calls count only if they came after `baseline`, which has earlier metrics of the same member.
    pub fn of_metrics(&mut self, metrics: &Metrics, baseline: &Metrics) {
        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64();
        let recent = metrics.since(baseline);
        self.of_times(&recent);
        self.of_elections(metrics, now);
        self.of_refusals(&recent);
        self.of_open_files(metrics);
        self.of_memory(metrics);
        self.of_damage(metrics, &recent);
        self.of_backups(metrics);
        self.of_certificates(metrics, now);
    }

    fn of_damage(&mut self, metrics: &Metrics, recent: &Metrics) {
        let [damaged, new] =
            [metrics, recent].map(|it| it.value("metastore_damaged_files_total").unwrap_or(0.0));
        let rewritten = metrics.value("metastore_rewritten_files_total").unwrap_or(0.0);
        if new > 0.0 || damaged > rewritten {
            let what =
                format!("has found {damaged} damaged files, and has written {rewritten} again");
            self.add(what, "Its log names them. Check its disk: docs/repair.md");
        }
    }

    /// For a member whose metrics were not read. It tells the others of its backups and of the certificate that expires first.
    pub fn of_upkeep(&mut self, upkeep: &MemberUpkeep) {
        if upkeep.is_backup_failing {
            self.add("has failing backups", BAD_BACKUPS);
        }
        if upkeep.is_backup_overdue {
            self.add("has overdue backups", BAD_BACKUPS);
        }
        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64();
        let left_seconds = upkeep.certificate_expiry_seconds.map(|end| end as f64 - now);
        if let Some(left) =
            left_seconds.filter(|it| *it <= upkeep.certificate_warning_seconds as f64)
        {
            self.of_certificate(&upkeep.certificate_flag, left);
        }
    }

    /// Only the member that writes the backups knows of them, which is usually the leader.
    pub fn of_backups(&mut self, metrics: &Metrics) {
        for state in ["failing", "overdue"] {
            let count = metrics.value(&format!("metastore_backups_{state}")).unwrap_or(0.0);
            if count > 0.0 {
                let noun = if count > 1.0 { "keyspaces" } else { "keyspace" };
                self.add(format_args!("has {state} backups of {count} {noun}"), BAD_BACKUPS);
            }
        }
        // An older release only counts its failures.
        if metrics.value("metastore_backups_failing").is_none() {
            let results = metrics.series("metastore_backups_total");
            let failed = results.filter(|(labels, _)| label(labels, "result") == Some("failed"));
            let count: f64 = failed.map(|(_, count)| count).sum();
            if count > 0.0 {
                self.add(
                    format_args!("has failed to write {count} backups since its start"),
                    BAD_BACKUPS,
                );
            }
        }
    }

    fn of_certificates(&mut self, metrics: &Metrics, now: f64) {
        let notice = metrics.value("metastore_certificate_warning_seconds").unwrap_or(0.0);
        let ends = metrics.series("metastore_certificate_expiry_timestamp_seconds");
        for (labels, end) in ends.filter(|(_, end)| end - now <= notice) {
            self.of_certificate(label(labels, "flag").unwrap_or(labels), end - now);
        }
    }

    fn of_certificate(&mut self, flag: &str, left_seconds: f64) {
        let state =
            match Duration::try_from_secs_f64(left_seconds).map(|left| left.as_secs() / 3600) {
                Err(_) => "has expired".to_owned(),
                Ok(0) => "expires within an hour".to_owned(),
                Ok(hours @ 1..48) => format!("expires within {} hours", hours + 1),
                Ok(hours) => format!("expires within {} days", hours / 24 + 1),
            };
        let remedy = match flag.ends_with("auto-tls") {
            true => "Delete `fixtures` in its data directory, and restart it",
            false => "Replace the file; a restart is not needed",
        };
        self.add(
            format_args!("uses a certificate of --{flag} that {state}"),
            format!("{remedy}: docs/security.md#replace-certificates"),
        );
    }

    fn of_memory(&mut self, metrics: &Metrics) {
        let capacity = metrics.value("metastore_data_memory_max_bytes").filter(|it| *it > 0.0);
        let bytes = metrics.value("metastore_data_memory_bytes").zip(capacity);
        let percent = bytes.map_or(0.0, |(needed, capacity)| 100.0 * needed / capacity);
        if percent > DATA_MEMORY_PERCENT as f64 {
            let what = format!("uses {percent:.0} % of the memory for its data");
            self.add(what, "Compact, add memory, or use RocksDB: docs/operations/engine.md");
        }

        let used = metrics.value("metastore_memory_used_bytes").unwrap_or(0.0);
        if let Some(limit) = metrics.value("metastore_memory_limit_bytes")
            && used > MEMORY_SHARE * limit
        {
            let owners = memory_owners(metrics, used);
            let what =
                format!("uses {:.0} of {:.0} MB of memory: {owners}", used / 1e6, limit / 1e6);
            self.add(
                what,
                "Reduce the largest part, or add memory: docs/operations/out-of-space.md#full-memory",
            );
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
    }

    fn of_elections(&mut self, metrics: &Metrics, now: f64) {
        let started = metrics.value("process_start_time_seconds");
        let leaders = metrics.value("etcd_server_leader_changes_seen_total");
        let Some((started, leaders)) = started.zip(leaders) else { return };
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
                    let what =
                        format!("has answered {count} calls of {method} with {code} recently");
                    self.add(what, advice);
                }
            }
        }
    }

    fn of_open_files(&mut self, metrics: &Metrics) {
        let files = metrics.value("os_fd_used").zip(metrics.value("os_fd_limit"));
        if files.is_some_and(|(used, limit)| used > limit * 0.8) {
            let what = "has few files left, which new connections need";
            self.add(what, "Raise the limit: docs/operations/install.md#open-files");
        }
    }
}

/// What holds the `used` bytes, the largest part first.
fn memory_owners(metrics: &Metrics, used: f64) -> String {
    let series = metrics.series("metastore_memory_bytes");
    let named = series.filter_map(|(labels, bytes)| Some((label(labels, "owner")?, bytes)));
    let mut owners: Vec<_> = named.filter(|(owner, _)| *owner != "data").collect();
    owners.extend(metrics.value("metastore_data_memory_bytes").map(|it| ("data and index", it)));

    let known: f64 = owners.iter().map(|(_, bytes)| bytes).sum();
    owners.push(("connections, watches and freed pages", used - known));
    owners.retain(|(_, bytes)| *bytes >= used / 50.0);
    owners.sort_by(|a, b| b.1.total_cmp(&a.1));

    let text = |&(owner, bytes): &(&str, f64)| {
        format!("{:.0} MB for {}", bytes / 1e6, owner.replace('_', " "))
    };
    owners.iter().map(text).collect::<Vec<_>>().join("; ")
}

#[test]
fn errors_before_the_baseline_are_no_findings() {
    let metrics = |count: u32| {
        Metrics::parse(&format!(
            "grpc_server_handled_total{{grpc_code=\"Unavailable\",grpc_method=\"Put\"}} {count}\n\
             metastore_refused_total{{limit=\"watches\"}} 4\n{SYNCS}_bucket{{le=\"8\"}} 100\n\
             metastore_damaged_files_total 1\nmetastore_rewritten_files_total 1\n"
        ))
    };
    let mut findings = Findings { member: "m1", found: Vec::new() };
    findings.of_metrics(&metrics(7), &metrics(7));
    assert_eq!(findings.found, []);
    findings.of_metrics(&metrics(9), &metrics(7));
    assert_eq!(findings.found[0].what, "m1 has answered 2 calls of Put with Unavailable recently");
}

#[test]
fn a_certificate_is_reported_from_its_warning_time_on() {
    let metrics = Metrics::parse(
        "metastore_certificate_expiry_timestamp_seconds{flag=\"cert-file\"} 900000\nmetastore_certificate_warning_seconds 300000\n",
    );
    let mut findings = Findings::default();
    for now in [599_999.0, 600_000.0, 900_001.0] {
        findings.of_certificates(&metrics, now);
    }
    let states = findings.found.iter().filter_map(|it| it.what.split(" that ").nth(1));
    assert_eq!(states.collect::<Vec<_>>(), ["expires within 4 days", "has expired"]);
}
