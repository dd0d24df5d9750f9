//! What makes requests slow or fails them, as far as the members can tell.
//!
//! ```text
//! Status, a read, /metrics, /debug/repairs ──▶ Observed ──▶ find ──▶ Finding: what it is, and what to do
//! ```

use std::time::{Duration, Instant};

use conventions::duration;
use ctl_core::cluster::Context;
use ctl_core::failure::{Failure, advice};
use ctl_core::output::shown;
use key_tools::findings::{CALL_SECONDS, Finding, Findings, SLOW_DISK};
use key_tools::metrics::Metrics;
use metastore_proto::etcdserverpb as pb;

/// What a member says about itself.
pub(crate) struct Observed {
    pub(crate) endpoint: String,
    pub(crate) status: Result<pb::StatusResponse, Failure>,
    /// The time of a read that the leader has confirmed.
    pub(crate) read: Result<Duration, Failure>,
    /// `None` if they cannot be fetched.
    pub(crate) metrics: Option<Metrics>,
    /// A member that is not ready tells these as well. etcd and older releases have none.
    repairs: Vec<RepairFinding>,
}

#[derive(serde::Deserialize)]
struct RepairFinding {
    what: String,
    advice: String,
    is_problem: bool,
}

pub(crate) async fn observe(context: &Context, endpoint: &str) -> Observed {
    let asking = async {
        let cluster = context.connect_one(endpoint).await?;
        let status = cluster.call(pb::StatusRequest {}).await?;
        let started = Instant::now();
        Ok::<_, Failure>((status, cluster.check_read().await.map(|()| started.elapsed())))
    };
    let (asked, repairs) =
        tokio::join!(asking, crate::http::fetch_unchecked(context, endpoint, "/debug/repairs"));
    let repairs =
        repairs.ok().and_then(|page| serde_json::from_str(&page).ok()).unwrap_or_default();
    let (status, read, metrics) = match asked {
        Ok((status, read)) => {
            (Ok(status), read, crate::http::metrics(context, endpoint).await.ok())
        }
        Err(failure) => (Err(failure.clone()), Err(failure), None),
    };
    Observed { endpoint: endpoint.to_owned(), status, read, metrics, repairs }
}

/// Looks for reasons in the answers of the members.
pub(crate) fn find(members: &[Observed]) -> Vec<Finding> {
    let statuses = members.iter().filter_map(|member| member.status.as_ref().ok());
    let newest_index = statuses.map(|status| status.raft_index).max().unwrap_or(0);
    let mut findings = Findings { member: "", found: repairs(members, |it| it.is_problem) };
    for member in members {
        findings.member = &member.endpoint;
        match &member.status {
            // It runs, and has said why it does not serve.
            Err(failure)
                if failure.is_temporary() && member.repairs.iter().any(|it| it.is_problem) =>
            {
                findings.add("runs, but does not serve", "Its /readyz says what it waits for.");
            }
            Err(failure) => of_failure(&mut findings, failure),
            Ok(status) => {
                of_status(&mut findings, status, newest_index);
                of_read(&mut findings, &member.read);
            }
        }
        if let Some(metrics) = &member.metrics {
            findings.of_metrics(metrics);
        }
    }
    findings.found
}

/// What an operator should know, although it affects no request.
pub(crate) fn notes(members: &[Observed]) -> Vec<Finding> {
    repairs(members, |it| !it.is_problem)
}

/// All members know what the cluster has recorded, and it is shown once.
fn repairs(members: &[Observed], is_wanted: fn(&RepairFinding) -> bool) -> Vec<Finding> {
    let mut found = Vec::new();
    for repair in members.iter().flat_map(|member| &member.repairs).filter(|it| is_wanted(it)) {
        let [what, advice] =
            [&repair.what, &repair.advice].map(|text| shown(text.as_bytes()).to_string());
        let finding = Finding { what, advice };
        if !found.contains(&finding) {
            found.push(finding);
        }
    }
    found
}

/// Why a member does not tell its status.
fn of_failure(findings: &mut Findings, failure: &Failure) {
    let error = failure.message();
    if let Some(advice) = advice::of(error).filter(|_| error.starts_with("etcdserver: ")) {
        return findings.add(format_args!("refuses to answer: {error}"), advice);
    }
    let advice = failure.cause().and_then(advice::of_connection);
    let advice =
        advice.unwrap_or("Start it, or replace it: docs/operations/resize.md#replace-a-member");
    let why = failure.cause().unwrap_or(error);
    findings.add(format_args!("does not answer: {why}"), advice);
}

fn of_status(findings: &mut Findings, status: &pb::StatusResponse, newest_index: u64) {
    for error in &status.errors {
        let advice = advice::of(error).unwrap_or("The log of the member says more.");
        findings.add(format_args!("reports {error:?}"), advice);
    }
    findings.of_size(status.db_size, status.db_size_quota);
    let waiting = status.raft_index.saturating_sub(status.raft_applied_index);
    findings.of_lag(newest_index.saturating_sub(status.raft_index), waiting);
}

fn of_read(findings: &mut Findings, read: &Result<Duration, Failure>) {
    match read {
        Err(failure) => {
            let advice = advice::of(failure.message()).unwrap_or(SLOW_DISK);
            findings.add(format_args!("cannot read: {}", failure.message()), advice);
        }
        Ok(took) if took.as_secs_f64() > CALL_SECONDS => {
            let took = duration::text(*took);
            let what = format!("took {took} to read a key, which the leader has to confirm");
            findings.add(what, "The network is slow, or the members lack processor time.");
        }
        Ok(_) => {}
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
            repairs: Vec::new(),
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
                       os_fd_used 90\nos_fd_limit 100\nmetastore_damaged_files_total 2\n";
        let failure = Failure::error("context deadline exceeded");
        let down = Observed {
            endpoint: "b:1".to_owned(),
            status: Err(failure.clone()),
            read: Err(failure),
            metrics: None,
            repairs: Vec::new(),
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
            "a:1 has found 2 damaged files",
            "b:1 does not answer: context deadline exceeded",
            "a:1 is 5000 log entries behind the others",
        ];
        assert_eq!(found.len(), expected.len(), "{found:#?}");
        for (found, expected) in found.iter().zip(expected) {
            assert!(found.starts_with(expected), "{found}");
        }
    }
}
