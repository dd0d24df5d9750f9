//! What makes requests slow or fails them, as far as the members can tell.
//!
//! ```text
//! Status, a read, /metrics ──▶ Observed ──▶ find ──▶ Finding: what it is, and what to do
//! ```

use std::time::{Duration, Instant};

use interop::duration;
use metastore_proto::etcdserverpb as pb;

use crate::cluster::Context;
use crate::failure::{Failure, advice};
use crate::metrics::{Metrics, label};

/// The histograms of disks and calls.
pub(crate) const SYNCS: &str = "etcd_disk_wal_fsync_duration_seconds";
pub(crate) const CALLS: &str = "grpc_server_handling_seconds";
/// Streams last as long as their clients want.
pub(crate) const SINGLE_CALLS: &str = "grpc_type=\"unary\"";

/// The time in which 99 of 100 syncs and calls should end.
const SYNC_SECONDS: f64 = 0.1;
const CALL_SECONDS: f64 = 0.1;
/// Calls that hash a password, which must take long.
const SLOW_ON_PURPOSE: [&str; 3] = ["Authenticate", "UserAdd", "UserChangePassword"];
/// The share of the quota above which there is little space left.
const QUOTA_SHARE: f64 = 0.8;
/// Entries that a member may be behind.
const LAG_ENTRIES: u64 = 1000;
const LEADERS_PER_HOUR: f64 = 3.0;

const SLOW_DISK: &str = "docs/operations/slow-disk.md";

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
pub(crate) struct Finding {
    pub(crate) what: String,
    pub(crate) advice: String,
}

/// What a member says about itself.
pub(crate) struct Observed {
    pub(crate) endpoint: String,
    pub(crate) status: Result<pb::StatusResponse, Failure>,
    /// The time of a read that the leader has confirmed.
    pub(crate) read: Result<Duration, Failure>,
    /// `None` if they cannot be fetched.
    pub(crate) metrics: Option<Metrics>,
}

pub(crate) async fn observe(context: &Context, endpoint: &str) -> Observed {
    let asking = async {
        let cluster = context.connect_one(endpoint).await?;
        let status = cluster.call(pb::StatusRequest {}).await?;
        let started = Instant::now();
        Ok::<_, Failure>((status, cluster.check_read().await.map(|()| started.elapsed())))
    };
    let (status, read, metrics) = match asking.await {
        Ok((status, read)) => (Ok(status), read, Metrics::fetch(context, endpoint).await.ok()),
        Err(failure) => (Err(failure.clone()), Err(failure), None),
    };
    Observed { endpoint: endpoint.to_owned(), status, read, metrics }
}

/// Looks for reasons in the answers of the members.
pub(crate) fn find(members: &[Observed]) -> Vec<Finding> {
    let statuses = members.iter().filter_map(|member| member.status.as_ref().ok());
    let newest_index = statuses.map(|status| status.raft_index).max().unwrap_or(0);
    let mut findings = Findings::default();
    for member in members {
        findings.member = &member.endpoint;
        match &member.status {
            Err(failure) => findings.of_failure(failure),
            Ok(status) => {
                findings.of_status(status, newest_index);
                findings.of_read(&member.read);
            }
        }
        if let Some(metrics) = &member.metrics {
            findings.of_times(metrics);
            findings.of_refusals(metrics);
        }
    }
    findings.found
}

#[derive(Default)]
struct Findings<'a> {
    member: &'a str,
    found: Vec<Finding>,
}

impl Findings<'_> {
    fn add(&mut self, what: impl std::fmt::Display, advice: impl Into<String>) {
        let what = format!("{} {what}", self.member);
        self.found.push(Finding { what, advice: advice.into() });
    }

    /// Why a member does not tell its status.
    fn of_failure(&mut self, failure: &Failure) {
        let error = failure.message();
        if let Some(advice) = advice::of(error).filter(|_| error.starts_with("etcdserver: ")) {
            return self.add(format_args!("refuses to answer: {error}"), advice);
        }
        let advice = failure.cause().and_then(advice::of_connection);
        let advice = advice.unwrap_or("Start it, or replace it: docs/repair.md#replace-a-member");
        let why = failure.cause().unwrap_or(error);
        self.add(format_args!("does not answer: {why}"), advice);
    }

    fn of_status(&mut self, status: &pb::StatusResponse, newest_index: u64) {
        for error in &status.errors {
            let advice = advice::of(error).unwrap_or("The log of the member says more.");
            self.add(format_args!("reports {error:?}"), advice);
        }
        let share = status.db_size as f64 / status.db_size_quota.max(1) as f64;
        if status.db_size_quota > 0 && share > QUOTA_SHARE {
            let what = format!("uses {:.0} % of the space for its data", share * 100.0);
            self.add(what, "Compact, or raise the quota: docs/operations/out-of-space.md");
        }
        let behind = newest_index.saturating_sub(status.raft_index);
        if behind > LAG_ENTRIES {
            let what = format!("is {behind} log entries behind the others");
            self.add(what, "Look at its disk and its network: docs/operations/slow-disk.md");
        }
        let waiting = status.raft_index.saturating_sub(status.raft_applied_index);
        if waiting > LAG_ENTRIES {
            let what = format!("has {waiting} log entries that it has not applied yet");
            self.add(what, "It needs more processor time, or fewer writes.");
        }
    }

    fn of_read(&mut self, read: &Result<Duration, Failure>) {
        match read {
            Err(failure) => {
                let advice = advice::of(failure.message()).unwrap_or(SLOW_DISK);
                self.add(format_args!("cannot read: {}", failure.message()), advice);
            }
            Ok(took) if took.as_secs_f64() > CALL_SECONDS => {
                let took = duration::text(*took);
                let what = format!("took {took} to read a key, which the leader has to confirm");
                self.add(what, "The network is slow, or the members lack processor time.");
            }
            Ok(_) => {}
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

#[cfg(test)]
mod tests {
    use super::*;

    fn observed(status: pb::StatusResponse, metrics: &str) -> Observed {
        Observed {
            endpoint: "a:1".to_owned(),
            status: Ok(status),
            read: Ok(Duration::from_millis(1)),
            metrics: Some(Metrics::parse(metrics)),
        }
    }

    #[test]
    fn a_healthy_member_gives_no_reason() {
        let metrics = "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.001\"} 99\n\
                       etcd_disk_wal_fsync_duration_seconds_bucket{le=\"+Inf\"} 100\n\
                       grpc_server_handling_seconds_count{grpc_type=\"unary\",grpc_method=\"Authenticate\"} 1\n\
                       grpc_server_handling_seconds_bucket{grpc_type=\"unary\",grpc_method=\"Authenticate\",le=\"2\"} 1\n\
                       grpc_server_handled_total{grpc_code=\"OK\",grpc_method=\"Put\"} 7\n";
        let status =
            pb::StatusResponse { raft_index: 7, raft_applied_index: 7, ..Default::default() };
        assert_eq!(find(&[observed(status, metrics)]), []);
    }

    #[test]
    fn each_kind_of_trouble_is_found() {
        let status = pb::StatusResponse {
            errors: vec!["etcdserver: no leader".to_owned()],
            db_size: 90,
            db_size_quota: 100,
            raft_index: 5000,
            raft_applied_index: 1,
            ..Default::default()
        };
        let metrics = "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.5\"} 0\n\
                       etcd_disk_wal_fsync_duration_seconds_bucket{le=\"1\"} 100\n\
                       grpc_server_handling_seconds_count{grpc_type=\"unary\",grpc_method=\"Txn\"} 3\n\
                       grpc_server_handling_seconds_bucket{grpc_type=\"unary\",grpc_method=\"Txn\",le=\"2\"} 3\n\
                       process_start_time_seconds 1.7e9\n\
                       etcd_server_leader_changes_seen_total 1e9\n\
                       metastore_refused_total{limit=\"watches\"} 4\n\
                       grpc_server_handled_total{grpc_code=\"PermissionDenied\",grpc_method=\"Put\"} 7\n\
                       os_fd_used 90\nos_fd_limit 100\n";
        let failure = Failure::error("context deadline exceeded");
        let down = Observed {
            endpoint: "b:1".to_owned(),
            status: Err(failure.clone()),
            read: Err(failure),
            metrics: None,
        };
        let behind = observed(pb::StatusResponse::default(), "");
        let found = find(&[observed(status, metrics), down, behind]);
        let found: Vec<&str> = found.iter().map(|finding| finding.what.as_str()).collect();
        let expected = [
            "a:1 reports \"etcdserver: no leader\"",
            "a:1 uses 90 %",
            "a:1 has 4999 log entries that it has not applied",
            "a:1 has a slow disk",
            "a:1 is slow: 99 of 100 calls of Txn",
            "a:1 has seen 1000000000 changes of the leader",
            "a:1 has refused 4 requests or connections: watches",
            "a:1 has answered 7 calls of Put with PermissionDenied since its start",
            "a:1 has few files left",
            "b:1 does not answer: context deadline exceeded",
            "a:1 is 5000 log entries behind the others",
        ];
        assert_eq!(found.len(), expected.len(), "{found:#?}");
        for (found, expected) in found.iter().zip(expected) {
            assert!(found.starts_with(expected), "{found}");
        }
    }
}
