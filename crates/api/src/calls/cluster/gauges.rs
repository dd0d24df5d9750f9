//! The metrics that are looked up on request. Like health checks, they need no permission and show no keys, except for the prefixes
//! with the most requests, which only callers see that may read all keys.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use admission::Admission;
use config::Stage;
use member::status::{NodeStatus, member_name};
use node::repair::RepairStatus;
use state::members::Member;
use state::outcome::AlarmMember;
use state::repair::{BUDGET_MS, Cause};
use state::view::Published;
use state::{FormatLevel, MemberId};
use telemetry::metrics::METRICS;
use telemetry::prefixes::PrefixCount;

use crate::{Caller, ClusterApi, KeyspaceApi};

/// A metric with its values at this moment.
#[derive(Clone, Debug)]
pub struct Gauge {
    pub name: &'static str,
    pub help: &'static str,
    pub values: Vec<GaugeValue>,
}

#[derive(Clone, Debug)]
pub struct GaugeValue {
    /// Names and values.
    pub labels: Vec<(&'static str, String)>,
    pub value: u64,
}

impl Gauge {
    /// A metric with one value and without labels.
    pub fn new(name: &'static str, help: &'static str, value: impl Into<u64>) -> Gauge {
        let value = GaugeValue { labels: Vec::new(), value: value.into() };
        Gauge { name, help, values: vec![value] }
    }

    /// A metric that says everything with its labels: each value is 1.
    fn info(
        name: &'static str,
        help: &'static str,
        labels: impl IntoIterator<Item = Vec<(&'static str, String)>>,
    ) -> Gauge {
        let values = labels.into_iter().map(|labels| GaugeValue { labels, value: 1 });
        Gauge { name, help, values: values.collect() }
    }
}

/// A label with an id, as etcd prints it.
fn id(label: &'static str, id: u64) -> (&'static str, String) {
    (label, format!("{id:x}"))
}

/// The gauges of a process that waits before its member starts.
pub fn gauges_while_waiting(status: &RepairStatus, member: Option<state::MemberId>) -> Vec<Gauge> {
    let own = member
        .into_iter()
        .flat_map(|member| role_gauges(member.0, 0).into_iter().chain([repair_gauge(true)]));
    wait_gauges(status).into_iter().chain([fenced_gauge(status.is_fenced)]).chain(own).collect()
}

fn role_gauges(member: u64, leader: u64) -> [Gauge; 3] {
    [
        Gauge::new("etcd_server_has_leader", "Whether a leader is known.", leader != 0),
        Gauge::new("etcd_server_is_leader", "Whether this member leads.", leader == member),
        Gauge::info("etcd_server_id", "The id of this member.", [vec![id("server_id", member)]]),
    ]
}

fn repair_gauge(is_enabled: bool) -> Gauge {
    Gauge::new("metastore_repair_enabled", "Whether this member would be repaired.", is_enabled)
}

fn fenced_gauge(is_fenced: bool) -> Gauge {
    Gauge::new(
        "metastore_fenced",
        "Whether clients are kept away from differing or outdated data.",
        is_fenced,
    )
}

fn wait_gauges(own: &RepairStatus) -> [Gauge; 2] {
    let waiting =
        own.wait.map(|wait| vec![cause_label(own.cause), ("reason", wait.name().to_owned())]);
    let needs_operator =
        own.wait.is_some_and(|wait| wait.needs_person()) || !own.other_histories.is_empty();
    [
        Gauge::info("metastore_repair_waiting", "What this member waits for.", waiting),
        Gauge::new(
            "metastore_repair_needs_operator",
            "Whether a person must decide.",
            needs_operator,
        ),
    ]
}

fn cause_label(cause: Option<Cause>) -> (&'static str, String) {
    ("cause", cause.map_or("none", Cause::name).to_owned())
}

impl ClusterApi {
    /// The prefixes with the most requests, if the caller may read all keys. Neither waits nor counts as a request.
    pub fn prefixes(&self, keyspace: &KeyspaceApi, caller: &Caller) -> Vec<PrefixCount> {
        match keyspace.tenancy.is_none() && keyspace.may_read_all(caller) {
            true => METRICS.prefixes.highest(self.config().diagnosis.prefixes),
            false => Vec::new(),
        }
    }

    pub fn gauges(&self) -> Vec<Gauge> {
        let (node, published) = (self.store.status(), self.store.published());
        let mut gauges = self.cluster_gauges(&node, &published);
        gauges.extend(self.peer_gauges(&published));
        gauges.extend(self.data_gauges(&node, &published));
        gauges.extend(self.repair_gauges(&published));
        gauges.push(self.feature_gates());
        gauges
    }

    fn feature_gates(&self) -> Gauge {
        let config = self.config();
        let values = config.gates.iter().map(|(gate, is_on)| {
            let stage = if gate.stage == Stage::Alpha { "ALPHA" } else { "BETA" };
            let labels = vec![("name", gate.name.to_owned()), ("stage", stage.to_owned())];
            GaugeValue { labels, value: is_on.into() }
        });
        let help = "Whether a feature gate is on.";
        Gauge { name: "etcd_server_feature_enabled", help, values: values.collect() }
    }

    /// The member in its cluster.
    fn cluster_gauges(&self, node: &NodeStatus, published: &Published) -> Vec<Gauge> {
        let (member, is_learner) = (self.store.member_id().0, self.store.is_learner());
        let NodeStatus { leader, committed, applied, .. } = *node;
        let data_age_ms =
            self.store.data_age().map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX));
        let region = Some(self.config().region.clone()).filter(|region| !region.is_empty());
        let region = region.map(|region| vec![("region", region)]);

        let alarms = published.tables.alarms.iter().map(|AlarmMember { member, alarm }| {
            vec![id("server_id", member.0), ("alarm_type", alarm.to_string())]
        });
        let version = node.cluster_version.as_ref().map(|version| {
            // `3.7`, as in etcd.
            let version = version.rsplit_once('.').map_or(version.as_str(), |(minor, _)| minor);
            vec![("cluster_version", version.to_owned())]
        });
        let [has_leader, is_leader, server_id] = role_gauges(member, leader);
        vec![
            has_leader,
            is_leader,
            Gauge::new("etcd_server_is_learner", "Whether this member has no vote.", is_learner),
            Gauge::new(
                "etcd_server_proposals_committed_total",
                "The last committed entry.",
                committed,
            ),
            Gauge::new("etcd_server_proposals_applied_total", "The last applied entry.", applied),
            Gauge::new(
                "metastore_is_standby",
                "Whether this member is a standby.",
                self.store.is_standby(),
            ),
            Gauge {
                name: "metastore_standby_data_age_milliseconds",
                help: "A standby has every write that was acknowledged so long ago. Absent until it has reached a leader.",
                values: data_age_ms
                    .map(|value| GaugeValue { labels: Vec::new(), value })
                    .into_iter()
                    .collect(),
            },
            Gauge::new(
                "metastore_epoch",
                "Recoveries of the cluster.",
                published.tables.recoveries.epoch(),
            ),
            Gauge::info("metastore_region", "The region of this member.", region),
            fenced_gauge(self.store.is_fenced() || self.store.awaits_admission()),
            server_id,
            Gauge::info("etcd_cluster_version", "The version of the cluster.", version),
            Gauge::info("etcd_debugging_server_alarms", "Active alarms.", alarms),
        ]
    }

    /// The other members, as this one sees them.
    fn peer_gauges(&self, published: &Published) -> Vec<Gauge> {
        let member = self.store.member_id();
        let peers = published.tables.members.iter().map(Member::member_id);
        let active = peers.filter(|peer| *peer != member).map(|peer| {
            let labels = vec![id("Local", member.0), id("Remote", peer.0)];
            GaugeValue { labels, value: self.store.is_connected(peer).into() }
        });
        let active: Vec<GaugeValue> = active.collect();
        let known = published.tables.members.iter();
        let known = known.map(|peer| vec![id("Local", member.0), id("Remote", peer.id)]);
        vec![
            Gauge::new("metastore_members", "Members of the cluster.", active.len() as u64 + 1),
            Gauge::new(
                "metastore_members_connected",
                "Other members that are connected.",
                active.iter().map(|peer| peer.value).sum::<u64>(),
            ),
            Gauge::info("etcd_network_known_peers", "The members, this one included.", known),
            Gauge {
                name: "etcd_network_active_peers",
                help: "Whether they are connected.",
                values: active,
            },
        ]
    }

    fn repair_gauges(&self, published: &Published) -> [Gauge; 5] {
        let (tables, now) = (&published.tables, self.store.cluster_time());
        let own = self.store.own_repair().borrow().clone();

        let mut counts = BTreeMap::new();
        for repair in
            tables.repairs.recent.iter().filter(|it| now.0.saturating_sub(it.time_ms) < BUDGET_MS)
        {
            let member = ("member", member_name(tables, MemberId(repair.member)));
            *counts.entry(vec![member, cause_label(Some(repair.cause()))]).or_insert(0) += 1;
        }
        let [waiting, needs_operator] = wait_gauges(&own);
        let is_enabled = self.config().auto_repair
            && (own.is_fenced || tables.format_level >= FormatLevel::REPAIR);
        [
            Gauge {
                name: "metastore_repairs_last_day",
                help: "Repairs that have begun within a day.",
                values: counts
                    .into_iter()
                    .map(|(labels, value)| GaugeValue { labels, value })
                    .collect(),
            },
            waiting,
            needs_operator,
            repair_gauge(is_enabled),
            Gauge::new(
                "metastore_other_histories",
                "Members with another history.",
                own.other_histories.len() as u64,
            ),
        ]
    }

    fn data_gauges(&self, node: &NodeStatus, published: &Published) -> [Gauge; 10] {
        let positive = |revision: i64| u64::try_from(revision).unwrap_or(0);
        let auth = &published.tables.auth;
        let quota_bytes = self.config().limits.quota_bytes.unwrap_or(0);
        let revision = positive(self.store.header().revision);
        // 0 before the first compaction.
        let compacted = self.default.store.compacted().map_or(0, |compacted| positive(compacted.0));
        let keys = self.default.store.key_count();
        let watchers = self.default.shared.watches.load(Ordering::Relaxed) as u64;
        [
            (
                "etcd_server_quota_backend_bytes",
                "Size above which writes are refused.",
                quota_bytes,
            ),
            ("etcd_mvcc_db_total_size_in_bytes", "Bytes that the data takes.", node.db_size),
            (
                "etcd_mvcc_db_total_size_in_use_in_bytes",
                "Bytes that hold data.",
                node.db_size_in_use,
            ),
            ("etcd_debugging_mvcc_current_revision", "The newest revision.", revision),
            ("etcd_debugging_mvcc_compact_revision", "The lowest readable revision.", compacted),
            ("etcd_debugging_mvcc_keys_total", "Keys that exist.", keys),
            (
                "etcd_debugging_auth_revision",
                "How often users and roles have changed.",
                auth.revision,
            ),
            ("etcd_debugging_mvcc_watcher_total", "Watchers of all clients.", watchers),
            ("metastore_leases", "Leases that exist.", published.leases as u64),
            ("metastore_auth_tokens", "Valid simple tokens.", auth.tokens.len() as u64),
        ]
        .map(|(name, help, value)| Gauge::new(name, help, value))
    }

    /// Updates the metrics for the memory of requests: of those that are running, and of answers that clients have not read.
    pub fn measure_memory(&self) {
        let Admission { requests, liveness, streams, lists, commands, .. } = &**self.admission();
        telemetry::allocations::update_metric();
        METRICS.data.set_memory("requests", requests.taken() + liveness.taken());
        METRICS.data.set_memory("unread_answers", streams.taken() + lists.taken());
        METRICS.data.set_memory("commands", commands.all.taken());
        if self.default.store.keeps_values_resident() {
            METRICS.data.set_memory("data", self.store.published().size.total_bytes);
        }
    }
}
