//! The metrics of tenants. Only the largest ones, the busiest ones and those that alerts are about get a label, so that thousands
//! do not flood a monitoring system.

use std::cmp::Reverse;
use std::sync::atomic::Ordering;

use state::KeyspaceId;
use state::outcome::AlarmType;
use telemetry::metrics::METRICS;
use telemetry::metrics::backup_times::BackupTime;

use super::cluster::gauges::{Gauge, GaugeValue};
use crate::access::store::AuthorizedStore;
use crate::tenancy::routing::Tenancy;
use crate::{ClusterApi, KeyspaceApi};

/// Tenants that are shown for their size, and as many for their requests.
const SHOWN_MAX: usize = 50;

/// Clients can raise alarms with any other number, which have no effect.
const ALARMS: [AlarmType; 4] =
    [AlarmType::NO_SPACE, AlarmType::CORRUPT, AlarmType::FOLLOWING, AlarmType::MOVED];

struct Sample {
    name: String,
    store: AuthorizedStore,
    size_bytes: u64,
    quota_bytes: u64,
    requests: u64,
    watchers: u64,
    connections: u64,
    alarms: Vec<AlarmType>,
}

impl ClusterApi {
    /// The gauges of the tenants, and the counter of their requests.
    pub fn keyspace_gauges(&self) -> (Vec<Gauge>, Gauge) {
        let catalog = self.store.catalog();
        let serving = catalog.tenants().filter(|it| !it.is_restoring);
        let ids: Vec<KeyspaceId> = serving.map(|it| it.keyspace_id()).collect();
        let sample = |id: &KeyspaceId| {
            let api = self.tenants.get(*id);
            Sample::new(
                self.store.in_keyspace(*id)?,
                api.as_ref().and_then(|api| api.tenancy.as_ref()),
            )
        };
        let (mut gauges, requests) = gauges(ids.len(), ids.iter().filter_map(sample).collect());
        gauges.push(backup_gauge(METRICS.keyspace_backups.most_overdue(2 * SHOWN_MAX)));
        (gauges, requests)
    }
}

impl KeyspaceApi {
    /// What [`ClusterApi::keyspace_gauges`] would return if this tenant were the only one.
    pub fn own_gauges(&self) -> (Vec<Gauge>, Gauge) {
        let sample = Sample::new(self.store.clone(), self.tenancy.as_ref());
        let backup = sample.as_ref().and_then(|sample| METRICS.keyspace_backups.of(&sample.name));
        let (mut gauges, requests) = gauges(1, sample.into_iter().collect());
        gauges.push(backup_gauge(backup));
        (gauges, requests)
    }
}

/// It has its own choice of keyspaces: a small and quiet one may be the most overdue.
fn backup_gauge(times: impl IntoIterator<Item = BackupTime>) -> Gauge {
    let values = times.into_iter().map(|BackupTime { keyspace, seconds }| GaugeValue {
        labels: vec![("keyspace", keyspace)],
        value: seconds,
    });
    Gauge {
        name: "metastore_keyspace_backup_last_success_timestamp_seconds",
        help: "When the scheduled backups last had all data of a keyspace. Only the member that writes them has it.",
        values: values.collect(),
    }
}

fn gauges(tenant_count: usize, mut samples: Vec<Sample>) -> (Vec<Gauge>, Gauge) {
    samples.sort_by_key(|sample| Reverse(sample.size_bytes));
    samples.get_mut(SHOWN_MAX..).unwrap_or_default().sort_by_key(|sample| Reverse(sample.requests));
    let others = samples.split_off(samples.len().min(2 * SHOWN_MAX));
    samples.extend(others.into_iter().filter(Sample::needs_attention));
    let gauge = |name, help, value: fn(&Sample) -> u64| {
        let value = |sample: &Sample| GaugeValue {
            labels: vec![("keyspace", sample.name.clone())],
            value: value(sample),
        };
        Gauge { name, help, values: samples.iter().map(value).collect() }
    };
    let gauges = vec![
        Gauge::of_keyspaces(tenant_count),
        gauge(
            "metastore_keyspace_size_bytes",
            "What the quota of a keyspace is compared with.",
            |it| it.size_bytes,
        ),
        gauge(
            "metastore_keyspace_quota_bytes",
            "The quota of a keyspace; 0 if it has none.",
            |it| it.quota_bytes,
        ),
        gauge("metastore_keyspace_keys", "Keys that exist in a keyspace.", |it| {
            it.store.key_count()
        }),
        gauge("metastore_keyspace_revision", "The newest revision of a keyspace.", |it| {
            it.store.header().revision.cast_unsigned()
        }),
        gauge("metastore_keyspace_leases", "Leases that exist in a keyspace.", |it| {
            it.store.published().leases as u64
        }),
        gauge("metastore_keyspace_watchers", "Watchers of a keyspace on this member.", |it| {
            it.watchers
        }),
        gauge(
            "metastore_keyspace_connections",
            "Connections of a keyspace to this member.",
            |it| it.connections,
        ),
        Gauge {
            name: "metastore_keyspace_alarms",
            help: "The active alarms of a keyspace.",
            values: samples.iter().flat_map(Sample::alarm_values).collect(),
        },
    ];
    (
        gauges,
        gauge(
            "metastore_keyspace_requests_total",
            "Requests of a keyspace to this member.",
            |it| it.requests,
        ),
    )
}

impl Sample {
    /// A tenant that has had no request has no `tenancy` yet.
    fn new(store: AuthorizedStore, tenancy: Option<&Tenancy>) -> Option<Sample> {
        let (published, account) = (store.published(), tenancy.map(|tenancy| &tenancy.account));
        let definition = published.definition.as_ref()?;
        Some(Sample {
            name: definition.name.clone(),
            store,
            size_bytes: published.size.total_bytes,
            quota_bytes: definition.settings.quota_bytes,
            requests: account.map_or(0, |account| account.requests()),
            watchers: account.map_or(0, |account| account.watches.load(Ordering::Relaxed) as u64),
            connections: account.map_or(0, |account| account.connections()),
            alarms: ALARMS
                .into_iter()
                .filter(|it| published.tables.alarms.is_active(*it))
                .collect(),
        })
    }

    /// Whether it has an alarm, or has used three quarters of its quota.
    fn needs_attention(&self) -> bool {
        !self.alarms.is_empty()
            || self.quota_bytes != 0 && self.size_bytes > self.quota_bytes / 4 * 3
    }

    fn alarm_values(&self) -> impl Iterator<Item = GaugeValue> {
        self.alarms.iter().map(|alarm| GaugeValue {
            labels: vec![("keyspace", self.name.clone()), ("alarm_type", alarm.to_string())],
            value: 1,
        })
    }
}
