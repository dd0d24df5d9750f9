//! The slow and the failed requests of the last minute.

use conventions::duration;
use metastore_proto::calls::{Method, Property};

use super::{CALLS, Found, Kind, Report, SYNCS};
use crate::metrics::{Metrics, label};

/// The time in which 99 of 100 syncs and calls should end.
const SYNC_SECONDS: f64 = 0.1;
const CALL_SECONDS: f64 = 0.25;
/// On a quiet member, a single slow call would be more than 1 of 100.
const SLOW_COUNT_MIN: f64 = 3.0;
const LEADERS_PER_HOUR: f64 = 3.0;

const HANDLED: &str = "grpc_server_handled_total";

pub(super) fn find(report: &Report, now_seconds: f64, found: &mut Found) {
    let recent = report.metrics.since(&report.baseline);

    find_delays(report, &recent, found);
    find_elections(report, &recent, now_seconds, found);
    find_errors(&report.name, &recent, found);
}

fn find_delays(Report { name, read, .. }: &Report, recent: &Metrics, found: &mut Found) {
    if let Some(seconds) = slow_quantile(recent, SYNCS, "", SYNC_SECONDS) {
        let what =
            format!("{name} has a slow disk: 99 of 100 syncs of the log end within {seconds:.2} s");
        found.add(Kind::SlowDisk, what, "docs/operations/slow-disk.md");
    }

    for method in data_calls() {
        let label = format!("grpc_method=\"{method}\"");
        if let Some(seconds) = slow_quantile(recent, CALLS, &label, CALL_SECONDS) {
            let what =
                format!("{name} is slow: 99 of 100 calls of {method} end within {seconds:.2} s");
            let advice = "Look for large requests, or for a recent election: \
                          docs/operations/slow-disk.md#slow-requests";
            found.add(Kind::SlowCalls, what, advice);
        }
    }

    if let Some(took) = read.filter(|it| it.as_secs_f64() > CALL_SECONDS).map(duration::text) {
        let what = format!("{name} took {took} for a read, which the leader has to confirm");
        found.add(
            Kind::SlowCalls,
            what,
            "The network is slow, or the members lack processor time.",
        );
    }
}

/// Other calls wait for a lock, hash a password, read all data, or belong to the survey.
fn data_calls() -> impl Iterator<Item = &'static str> {
    Method::with(Property::Data).map(Method::name)
}

/// The time within which 99 of 100 observations end, if that is above the limit.
fn slow_quantile(recent: &Metrics, histogram: &str, label: &str, limit: f64) -> Option<f64> {
    let buckets = recent.buckets(histogram, label);
    let (_, total) = buckets.last()?;
    let quick = buckets.iter().rfind(|(end, _)| *end <= limit).map_or(0.0, |(_, count)| *count);

    let seconds = recent.quantile(histogram, label, 0.99)?;
    (seconds > limit && total - quick >= SLOW_COUNT_MIN).then_some(seconds)
}

fn find_elections(report: &Report, recent: &Metrics, now_seconds: f64, found: &mut Found) {
    const LEADERS: &str = "etcd_server_leader_changes_seen_total";
    let started = report.metrics.value("process_start_time_seconds");
    let Some((started, leaders)) = started.zip(report.metrics.value(LEADERS)) else { return };

    let hours = ((now_seconds - started) / 3600.0).max(1.0);
    if leaders / hours > LEADERS_PER_HOUR {
        // Earlier elections explain no recent delay.
        let kind = if recent.value(LEADERS) > Some(0.0) { Kind::Elections } else { Kind::Note };
        let what =
            format!("{} has seen {leaders} changes of the leader in {hours:.0} hours", report.name);
        let advice =
            "During an election, requests wait: docs/operations/slow-disk.md#leader-changes";
        found.add(kind, what, advice);
    }
}

fn find_errors(name: &str, recent: &Metrics, found: &mut Found) {
    let counted = |metric| recent.series(metric).filter(|(_, count)| *count > 0.0);

    for (labels, count) in counted("metastore_refused_total") {
        let limit = label(labels, "limit").unwrap_or(labels);
        let what = format!("{name} has refused {count} requests or connections: {limit}");
        found.add(Kind::Limit, what, "Send fewer, or raise the limit: docs/configuration.md");
    }

    for (labels, count) in counted(HANDLED) {
        let method = label(labels, "grpc_method").unwrap_or_default();
        let code = label(labels, "grpc_code").unwrap_or_default();
        let successes = || counted(HANDLED).find(|(it, _)| *it == labels.replace(code, "OK"));

        let (kind, advice) = match code {
            "ResourceExhausted" => (
                Kind::Rejections,
                "There is no space, or a limit is reached: docs/operations/monitoring.md",
            ),
            "DataLoss" => (
                Kind::CorruptCalls,
                "The alarm CORRUPT was active: docs/operations/monitoring.md#alarms",
            ),
            "Internal" => (Kind::Other, "The log of the member says why."),
            _ if !data_calls().any(|it| it == method) => continue,
            "Unavailable" | "DeadlineExceeded" => (
                Kind::Timeouts,
                "There was no leader, or the member is slow: docs/operations/slow-disk.md",
            ),
            "PermissionDenied" => (Kind::Other, "`who-can read KEY` shows who may."),
            // A client whose token has expired logs in, and repeats its call.
            "Unauthenticated" if successes().is_none_or(|(_, successes)| successes < count) => {
                (Kind::Other, "The logins have expired, or the clients have none.")
            }
            _ => continue,
        };

        let what = format!("{name} has answered {count} calls of {method} with {code} recently");
        found.add(kind, what, advice);
    }
}
