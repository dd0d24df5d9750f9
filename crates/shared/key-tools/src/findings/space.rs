//! Alarms, and the space and memory whose end raises one.

use conventions::{DATA_MEMORY_PERCENT, size};

use super::members::Members;
use super::{Found, Kind, Report, Survey};
use crate::metrics::{Metrics, label};

/// The share of the quota above which there is little space left.
const QUOTA_SHARE: f64 = 0.8;
/// The same for the memory limit: a little below the default reserve.
const MEMORY_SHARE: f64 = 0.85;
/// A finding names the largest tenants if all of them together have this share of the data.
const TENANT_SHARE: f64 = 0.2;

const FULL_TENANT: &str = "Raise its quota with `keyspace update`. Or run `du`, `compaction` and \
    `alarm disarm` with its `--keyspace`: docs/keyspaces.md#a-full-tenant";
const FULL_STORE: &str = "`du` shows what takes it. Compact, or raise the quota. Then run \
    `alarm disarm`: docs/operations/out-of-space.md";
const FULL_MEMBER: &str = "If the data is below the quota again, run `alarm disarm`. Otherwise \
    its log says whether its disk or its memory is full: docs/operations/out-of-space.md";

struct Alarm<'a> {
    /// 0 if it names none.
    member: u64,
    name: &'a str,
}

pub(super) fn find(survey: &Survey, members: &Members<'_>, found: &mut Found) {
    // The members have the same data and the same alarms, but each has a quota of its own.
    let fullest = survey.endpoints.iter().max_by(|a, b| quota_share(a).total_cmp(&quota_share(b)));
    let full = fullest.filter(|it| quota_share(it) > QUOTA_SHARE);
    if let Some(report) = full {
        let advice = "`du` shows what takes it. Compact, or raise the quota: \
                      docs/operations/out-of-space.md";
        let percent = 100.0 * quota_share(report);
        let what = format!("{} uses {percent:.0} % of the space for its data", report.name);
        let what = what + &largest_tenants(report);
        found.add(Kind::Quota, what, if report.is_tenant { FULL_TENANT } else { advice });
    }

    for report in &survey.endpoints {
        for alarm in alarms(report) {
            match (alarm.name, full) {
                ("NOSPACE", _) if report.is_tenant => {
                    let what = "The keyspace or its cluster is full (alarm NOSPACE)";
                    let ask = "`explain` in the keyspace `default` says which. For the keyspace:";
                    found.add(Kind::NoSpace, what, format!("{ask} {FULL_TENANT}"));
                }
                ("NOSPACE", Some(full)) => {
                    let what =
                        format!("The store is full (alarm NOSPACE){}", largest_tenants(full));
                    found.add(Kind::NoSpace, what, FULL_STORE);
                }
                _ => find_alarm(&alarm, &members.name(alarm.member), found),
            }
        }

        find_tenant_alarms(&report.metrics, found);
        find_memory(report, found);
    }
}

fn quota_share(report: &Report) -> f64 {
    let quota = report.number(|it| unsigned(it.db_size_quota), "etcd_server_quota_backend_bytes");
    quota.filter(|it| *it > 0).map_or(0.0, |quota| data_bytes(report) as f64 / quota as f64)
}

fn data_bytes(report: &Report) -> u64 {
    report.number(|it| unsigned(it.db_size), "etcd_mvcc_db_total_size_in_bytes").unwrap_or(0)
}

fn unsigned(number: i64) -> u64 {
    u64::try_from(number).unwrap_or(0)
}

/// The end of a sentence about the size of the data. It is empty without large tenants.
fn largest_tenants(report: &Report) -> String {
    let total = data_bytes(report).max(1);
    let sizes = report.metrics.series("metastore_keyspace_size_bytes");
    let shares =
        sizes.filter_map(|(it, bytes)| Some((label(it, "keyspace")?, bytes / total as f64)));
    let mut shares: Vec<_> = shares.collect();
    shares.sort_by(|a, b| b.1.total_cmp(&a.1));

    let are_large = shares.iter().map(|(_, share)| share).sum::<f64>() >= TENANT_SHARE;
    let large_count = shares.iter().filter(|(_, share)| *share >= TENANT_SHARE).count();
    shares.truncate(large_count.max(are_large.into()));

    let text =
        |(name, share)| format!("the tenant {name} has {:.0} %", f64::min(share, 1.0) * 100.0);
    match shares.into_iter().map(text).collect::<Vec<_>>().join(", ") {
        tenants if tenants.is_empty() => tenants,
        tenants => format!(": of {}, {tenants}", size(total)),
    }
}

fn alarms(report: &Report) -> impl Iterator<Item = Alarm<'_>> {
    // They read `memberID:7 alarm:NOSPACE`.
    let of_status = report.status.iter().flat_map(|it| &it.errors).filter_map(|error| {
        let field = |name| error.split(' ').find_map(|field| field.strip_prefix(name));
        let member = field("memberID:").and_then(|id| id.parse().ok()).unwrap_or(0);
        Some(Alarm { member, name: field("alarm:")? })
    });

    let series = report.metrics.series("etcd_debugging_server_alarms");
    let of_metrics = series.filter(|(_, count)| *count > 0.0).filter_map(|(labels, _)| {
        let member = u64::from_str_radix(label(labels, "server_id")?, 16).ok()?;
        Some(Alarm { member, name: label(labels, "alarm_type")? })
    });

    of_status.chain(of_metrics.filter(|_| report.status.is_none()))
}

fn find_alarm(alarm: &Alarm<'_>, member: &str, found: &mut Found) {
    let (kind, what, advice): (_, &str, _) = match alarm.name {
        "NOSPACE" if alarm.member == 0 => (Kind::NoSpace, "Writes are stopped", FULL_MEMBER),
        "NOSPACE" => (Kind::NoSpace, &format!("{member} has run out of space"), FULL_MEMBER),
        "CORRUPT" if alarm.member == 0 => (
            Kind::Corrupt,
            "A migration has moved the data to another cluster, or the members disagree",
            "Keep all data directories: docs/operations/monitoring.md#alarms",
        ),
        "CORRUPT" => (
            Kind::Corrupt,
            &format!("{member} has other data than the rest"),
            "Its log says whether it repairs itself: docs/repair.md#a-member-differs",
        ),
        "FOLLOWING" => (
            Kind::Migration,
            "This cluster follows another one, and accepts writes after the cutover",
            "Do not disarm the alarm: docs/operations/monitoring.md#alarms",
        ),
        "MOVED" => (
            Kind::Migration,
            "Another cluster has taken over the leases",
            "Move the clients there: docs/operations/monitoring.md#alarms",
        ),
        _ => (
            Kind::Other,
            "A client has raised an alarm that blocks nothing",
            "`alarm disarm` clears all alarms.",
        ),
    };

    found.add(kind, format_args!("{what} (alarm {})", alarm.name), advice);
}

fn find_tenant_alarms(metrics: &Metrics, found: &mut Found) {
    let series = metrics.series("metastore_keyspace_alarms");
    let alarms = series.filter_map(|(it, _)| label(it, "keyspace").zip(label(it, "alarm_type")));

    for (keyspace, alarm) in alarms {
        let advice = match alarm {
            "NOSPACE" => FULL_TENANT,
            "CORRUPT" => {
                "`migrate --cutover` has moved it, or its root has raised the alarm: docs/operations/monitoring.md#tenants"
            }
            _ => "It is a part of a migration: docs/operations/monitoring.md#alarms",
        };
        let what = format!("The keyspace {keyspace} has the alarm {alarm}");
        found.add(Kind::TenantAlarm, what, advice);
    }
}

/// A member that uses less fits any limit that it may not see.
const SMALL_POD_BYTES: f64 = 100e6;

fn find_memory(Report { name, metrics, .. }: &Report, found: &mut Found) {
    let capacity = metrics.value("metastore_data_memory_max_bytes").filter(|it| *it > 0.0);
    let bytes = metrics.value("metastore_data_memory_bytes").zip(capacity);
    let percent = bytes.map_or(0.0, |(needed, capacity)| 100.0 * needed / capacity);
    if percent > DATA_MEMORY_PERCENT as f64 {
        let what = format!("{name} uses {percent:.0} % of the memory for its data");
        found.add(
            Kind::Memory,
            what,
            "Compact, add memory, or use RocksDB: docs/operations/engine.md",
        );
    }

    let used = metrics.value("metastore_memory_used_bytes").unwrap_or(0.0);
    if let Some(limit) = metrics.value("metastore_memory_limit_bytes")
        && used > MEMORY_SHARE * limit
    {
        let owners = memory_owners(metrics, used);
        let what =
            format!("{name} uses {:.0} of {:.0} MB of memory: {owners}", used / 1e6, limit / 1e6);
        found.add(
            Kind::Memory,
            what,
            "Reduce the largest part, or add memory: docs/operations/out-of-space.md#full-memory",
        );
    }

    if used > SMALL_POD_BYTES && metrics.value("metastore_memory_limit_unknown") == Some(1.0) {
        let what = format!("{name} sees no memory limit, but its pod or task may have one");
        found.add(
            Kind::Memory,
            what,
            "Give the container a limit, or state it with `--max-memory-bytes`: docs/operations/sizing.md#memory",
        );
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
