//! The busiest keyspaces, from the metrics of all members.

use ctl_core::keyspaces::DEFAULT;
use ctl_core::output::{Table, size};
use key_tools::metrics::{Metrics, label};
use serde::Serialize;
use std::collections::BTreeMap;

use super::{Narrowing, Sample};

pub(super) const REQUESTS: &str = "metastore_keyspace_requests_total";

const COLUMNS: [&str; 7] =
    ["keyspace", "requests/s", "size", "quota", "keys", "leases", "watchers"];

pub(super) const NARROWING: Narrowing = Narrowing {
    short_names: &["keyspace", "req/s", "size", "quota", "keys", "leases", "watchers"],
    optional: &["leases", "watchers", "keys", "quota", "size"],
};

/// The keyspaces that are printed.
const KEYSPACES_MAX: usize = 10;

/// Requests and watchers are sums over the members. The other numbers are replicated.
#[derive(Default, Serialize)]
pub(super) struct Load {
    name: String,
    requests_per_second: f64,
    watchers: f64,
    size_bytes: f64,
    quota_bytes: f64,
    keys: f64,
    leases: f64,
}

/// None if the cluster has only `default`.
pub(super) fn busiest(now: &[Sample], before: &[Sample]) -> Vec<Load> {
    let mut loads = BTreeMap::<&str, Load>::new();
    for (now, before) in now.iter().zip(before) {
        let seconds = (now.at - before.at).as_secs_f64();
        let earlier: BTreeMap<&str, f64> = by_keyspace(&before.metrics, REQUESTS).collect();
        for (name, count) in by_keyspace(&now.metrics, REQUESTS) {
            // Members report only some keyspaces. The count of one that has just appeared is not that of this interval.
            let recent = earlier.get(name).map_or(0.0, |earlier| (count - earlier).max(0.0));
            loads.entry(name).or_default().requests_per_second += recent / seconds;
        }
        for (name, count) in by_keyspace(&now.metrics, "metastore_keyspace_watchers") {
            loads.entry(name).or_default().watchers += count;
        }
        let mut replicated = |metric, field: fn(&mut Load) -> &mut f64| {
            for (name, value) in by_keyspace(&now.metrics, metric) {
                *field(loads.entry(name).or_default()) = value;
            }
        };
        replicated("metastore_keyspace_size_bytes", |load| &mut load.size_bytes);
        replicated("metastore_keyspace_quota_bytes", |load| &mut load.quota_bytes);
        replicated("metastore_keyspace_keys", |load| &mut load.keys);
        replicated("metastore_keyspace_leases", |load| &mut load.leases);
    }
    if loads.keys().all(|name| *name == DEFAULT) {
        return Vec::new();
    }
    let mut loads: Vec<(&str, Load)> = loads.into_iter().collect();
    loads.sort_by(|(_, a), (_, b)| {
        let by_requests = b.requests_per_second.total_cmp(&a.requests_per_second);
        by_requests.then(b.size_bytes.total_cmp(&a.size_bytes))
    });
    let busiest = loads.into_iter().take(KEYSPACES_MAX);
    busiest.map(|(name, load)| Load { name: name.to_owned(), ..load }).collect()
}

pub(super) fn table(loads: &[Load]) -> Table {
    Table { columns: COLUMNS.into(), rows: loads.iter().map(Load::row).collect() }
}

fn by_keyspace<'a>(metrics: &'a Metrics, name: &'a str) -> impl Iterator<Item = (&'a str, f64)> {
    metrics.series(name).filter_map(|(labels, value)| Some((label(labels, "keyspace")?, value)))
}

impl Load {
    fn row(&self) -> Vec<String> {
        let whole = |number: f64| format!("{number:.0}");
        let bytes = |bytes: f64| size(whole(bytes).parse().unwrap_or(0));
        vec![
            self.name.clone(),
            whole(self.requests_per_second),
            bytes(self.size_bytes),
            if self.quota_bytes > 0.0 { bytes(self.quota_bytes) } else { "-".to_owned() },
            whole(self.keys),
            whole(self.leases),
            whole(self.watchers),
        ]
    }
}

#[test]
fn keyspaces_are_ordered_by_their_recent_requests() {
    let start = tokio::time::Instant::now();
    let members = |seconds, counts: &[(&str, u32)]| {
        let line = |(name, count): &(&str, u32)| {
            let labels = format!("{{keyspace=\"{name}\"}}");
            format!("{REQUESTS}{labels} {count}\nmetastore_keyspace_size_bytes{labels} 2000\n")
        };
        let metrics = Metrics::parse(&counts.iter().map(line).collect::<String>());
        let at = start + std::time::Duration::from_secs(seconds);
        [(); 2].map(|()| Sample {
            endpoint: String::new(),
            at,
            status: None,
            metrics: metrics.clone(),
        })
    };
    let before = members(0, &[("a", 1000), ("b", 0)]);
    let now = members(2, &[("a", 1002), ("b", 10), ("new", 5000)]);
    assert_eq!(
        table(&busiest(&now, &before)).simple(),
        "b, 10, 2.0 kB, -, 0, 0, 0\na, 2, 2.0 kB, -, 0, 0, 0\nnew, 0, 2.0 kB, -, 0, 0, 0\n"
    );
    assert!(busiest(&members(2, &[(DEFAULT, 1)]), &before).is_empty());
}
