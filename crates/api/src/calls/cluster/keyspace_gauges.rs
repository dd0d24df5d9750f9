//! The metrics of tenants. Only the largest and the busiest ones get a label, so that thousands do not flood a monitoring system.

use std::cmp::Reverse;
use std::sync::atomic::Ordering;

use state::{KeyRange, KeyspaceId};

use super::gauges::{Gauge, GaugeValue};
use crate::access::store::AuthorizedStore;
use crate::{Api, Caller};

/// Tenants that are shown for their size, and as many for their requests.
const SHOWN_MAX: usize = 50;

struct Sample {
    name: String,
    store: AuthorizedStore,
    size_bytes: u64,
    quota_bytes: u64,
    requests: u64,
    watchers: u64,
}

impl Api {
    /// Whether the caller may read all keys of this keyspace.
    pub fn may_read_all(&self, caller: &Caller) -> bool {
        let principal = self.identify_now(caller);
        principal.and_then(|principal| self.authorize_principal(principal, KeyRange::all())).is_ok()
    }

    /// The gauges of the tenants, and the counter of their requests. A tenant gets only its own.
    pub fn keyspace_gauges(&self) -> (Vec<Gauge>, Gauge) {
        let ids: Vec<KeyspaceId> = match self.tenancy {
            Some(_) => vec![self.keyspace()],
            None => self
                .store
                .catalog()
                .tenants()
                .filter(|it| !it.is_restoring)
                .map(|it| it.keyspace_id())
                .collect(),
        };
        let mut samples: Vec<Sample> = ids.iter().filter_map(|id| self.sample(*id)).collect();
        samples.sort_by_key(|sample| Reverse(sample.size_bytes));
        samples
            .get_mut(SHOWN_MAX..)
            .unwrap_or_default()
            .sort_by_key(|sample| Reverse(sample.requests));
        samples.truncate(2 * SHOWN_MAX);
        let gauge = |name, help, value: fn(&Sample) -> u64| {
            let value = |sample: &Sample| GaugeValue {
                labels: vec![("keyspace", sample.name.clone())],
                value: value(sample),
            };
            Gauge { name, help, values: samples.iter().map(value).collect() }
        };
        let gauges = vec![
            Gauge::new("metastore_keyspaces", "Keyspaces other than default.", ids.len() as u64),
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
                it.store.count_keys(&KeyRange::all())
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

    fn sample(&self, id: KeyspaceId) -> Option<Sample> {
        let store = self.store.in_keyspace(id)?;
        let (published, api) = (store.published(), self.tenants.read().get(&id).cloned());
        let account =
            api.as_deref().unwrap_or(self).tenancy.as_ref().map(|tenancy| &tenancy.account);
        let definition = published.definition.as_ref()?;
        Some(Sample {
            name: definition.name.clone(),
            store,
            size_bytes: published.size.total_bytes,
            quota_bytes: definition.settings.quota_bytes,
            requests: account.map_or(0, |account| account.requests()),
            watchers: account.map_or(0, |account| account.watches.load(Ordering::Relaxed) as u64),
        })
    }
}
