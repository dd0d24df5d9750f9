//! The metrics that are looked up on request. Like health checks, they need no permission and show no keys, except for the prefixes
//! with the most requests, which only callers see that may read all keys.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use admission::{Admission, Shares};
use config::{Config, Stage};
use member::status::{NodeStatus, member_name};
use replication::repair::RepairStatus;
use state::members::Member;
use state::outcome::AlarmMember;
use state::repair::{BUDGET_MS, Cause};
use state::view::Published;
use state::{ClusterTime, FormatLevel, MemberId};
use telemetry::metrics::METRICS;
use telemetry::prefixes::PrefixCount;
use telemetry::upkeep::would_bootstrap_alone;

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

    pub(crate) fn of_keyspaces(tenant_count: usize) -> Gauge {
        Gauge::new("metastore_keyspaces", "Keyspaces other than default.", tenant_count as u64)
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

/// What the gauges show. The default is a member without data.
#[derive(Default)]
struct Readings {
    cluster_id: Option<u64>,
    member: MemberId,
    node: NodeStatus,
    published: Arc<Published>,
    repair: RepairStatus,
    is_learner: bool,
    is_standby: bool,
    is_fenced: bool,
    data_age: Option<Duration>,
    connected: BTreeSet<MemberId>,
    in_other_clusters: Vec<MemberId>,
    now: ClusterTime,
    revision: i64,
    /// 0 before the first compaction.
    compacted: i64,
    keys: u64,
    watchers: u64,
}

/// The gauges of a process that waits before its member starts. If it knows which member it is, they are those of a running one.
pub fn gauges_while_waiting(
    config: &Config,
    repair: RepairStatus,
    member: Option<MemberId>,
) -> Vec<Gauge> {
    let is_fenced = repair.is_fenced;
    let Some(member) = member else {
        return wait_gauges(&repair).into_iter().chain([fenced_gauge(is_fenced)]).collect();
    };
    let mut gauges = Readings { member, repair, is_fenced, ..Readings::default() }.gauges(config);
    gauges.push(Gauge::of_keyspaces(0));
    set_memory(&Admission::new(Shares::new(&config.limits)));
    gauges
}

fn set_memory(Admission { requests, liveness, streams, lists, commands, .. }: &Admission) {
    telemetry::allocations::update_metric();
    METRICS.data.set_memory("requests", requests.taken() + liveness.taken());
    METRICS.data.set_memory("unread_answers", streams.taken() + lists.taken());
    METRICS.data.set_memory("commands", commands.all.taken());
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
        let (store, published) = (&self.store, self.store.published());
        let members = published.tables.members.iter().map(Member::member_id);
        let readings = Readings {
            cluster_id: Some(store.header().cluster_id),
            member: store.member_id(),
            node: store.status(),
            repair: store.own_repair().borrow().clone(),
            is_learner: store.is_learner(),
            is_standby: store.is_standby(),
            is_fenced: store.has_wrong_data() || store.is_fenced(),
            data_age: store.data_age(),
            connected: members.filter(|peer| store.is_connected(*peer)).collect(),
            in_other_clusters: store.peers_in_other_clusters(),
            now: store.cluster_time(),
            revision: store.header().revision,
            compacted: self.default.store.compacted().map_or(0, |compacted| compacted.0),
            keys: self.default.store.key_count(),
            watchers: self.default.shared.watches.load(Ordering::Relaxed) as u64,
            published,
        };
        readings.gauges(&self.config())
    }

    /// Updates the metrics for the memory of requests: of those that are running, and of answers that clients have not read.
    pub fn measure_memory(&self) {
        set_memory(self.admission());
        if self.default.store.keeps_values_resident() {
            METRICS.data.set_memory("data", self.store.published().size.total_bytes);
        }
    }
}

impl Readings {
    fn gauges(&self, config: &Config) -> Vec<Gauge> {
        let mut gauges = self.cluster_gauges(config);
        gauges.extend(self.peer_gauges());
        gauges.extend(self.bootstrap_gauges(config));
        gauges.extend(self.data_gauges(config));
        gauges.extend(self.repair_gauges(config));
        gauges.push(Readings::feature_gates(config));
        gauges
    }

    fn feature_gates(config: &Config) -> Gauge {
        let values = config.gates.iter().map(|(gate, is_on)| {
            let stage = if gate.stage == Stage::Alpha { "ALPHA" } else { "BETA" };
            let labels = vec![("name", gate.name.to_owned()), ("stage", stage.to_owned())];
            GaugeValue { labels, value: is_on.into() }
        });
        let help = "Whether a feature gate is on.";
        Gauge { name: "etcd_server_feature_enabled", help, values: values.collect() }
    }

    /// The member in its cluster.
    fn cluster_gauges(&self, config: &Config) -> Vec<Gauge> {
        let Readings { node, published, .. } = self;
        let member = self.member.0;
        let NodeStatus { leader, committed, applied, .. } = *node;
        let data_age_ms =
            self.data_age.map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX));
        let region = Some(config.region.clone()).filter(|region| !region.is_empty());
        let region = region.map(|region| vec![("region", region)]);

        let alarms = published.tables.alarms.iter().map(|AlarmMember { member, alarm }| {
            vec![id("server_id", member.0), ("alarm_type", alarm.to_string())]
        });
        let version = node.cluster_version.as_ref().map(|version| {
            // `3.7`, as in etcd.
            let version = version.rsplit_once('.').map_or(version.as_str(), |(minor, _)| minor);
            vec![("cluster_version", version.to_owned())]
        });
        vec![
            Gauge::new("etcd_server_has_leader", "Whether a leader is known.", leader != 0),
            Gauge::new("etcd_server_is_leader", "Whether this member leads.", leader == member),
            Gauge::new(
                "etcd_server_is_learner",
                "Whether this member has no vote.",
                self.is_learner,
            ),
            Gauge::new(
                "etcd_server_proposals_committed_total",
                "The last committed entry.",
                committed,
            ),
            Gauge::new("etcd_server_proposals_applied_total", "The last applied entry.", applied),
            Gauge::new(
                "metastore_is_standby",
                "Whether this member is a standby.",
                self.is_standby,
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
            fenced_gauge(self.is_fenced),
            Gauge::info(
                "etcd_server_id",
                "The id of this member.",
                [vec![id("server_id", member)]],
            ),
            Gauge::info("etcd_cluster_version", "The version of the cluster.", version),
            Gauge::info("etcd_debugging_server_alarms", "Active alarms.", alarms),
        ]
    }

    /// The other members, as this one sees them.
    fn peer_gauges(&self) -> Vec<Gauge> {
        let (member, published) = (self.member, &self.published);
        let peers = published.tables.members.iter().map(Member::member_id);
        let active = peers.filter(|peer| *peer != member).map(|peer| {
            let labels = vec![id("Local", member.0), id("Remote", peer.0)];
            GaugeValue { labels, value: self.connected.contains(&peer).into() }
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

    /// The results of `--initial-cluster` and its token.
    fn bootstrap_gauges(&self, config: &Config) -> [Gauge; 4] {
        let first_term = self.published.tables.terms.starts().first();

        [
            Gauge::info(
                "metastore_cluster_id",
                "The id of this member's cluster.",
                self.cluster_id.map(|cluster| vec![id("cluster_id", cluster)]),
            ),
            Gauge::info(
                "metastore_first_term_id",
                "The random id of the cluster's first term. It tells apart clusters with the same id.",
                first_term.map(|term| vec![id("term_id", term.id)]),
            ),
            Gauge::info(
                "metastore_peer_cluster_id_mismatch",
                "The members at whose peer URLs another cluster responds.",
                self.in_other_clusters.iter().map(|peer| vec![id("Remote", peer.0)]),
            ),
            Gauge::new(
                "metastore_would_bootstrap_alone",
                "Whether --initial-cluster names only this member, although there are other voters.",
                would_bootstrap_alone(config, &self.published.tables, self.member),
            ),
        ]
    }

    fn repair_gauges(&self, config: &Config) -> [Gauge; 5] {
        let (tables, now, own) = (&self.published.tables, self.now, &self.repair);
        let mut counts = BTreeMap::new();
        for repair in
            tables.repairs.recent.iter().filter(|it| now.0.saturating_sub(it.time_ms) < BUDGET_MS)
        {
            let member = ("member", member_name(tables, MemberId(repair.member)));
            *counts.entry(vec![member, cause_label(Some(repair.cause()))]).or_insert(0) += 1;
        }
        let [waiting, needs_operator] = wait_gauges(own);
        let is_enabled =
            config.auto_repair && (own.is_fenced || tables.format_level >= FormatLevel::REPAIR);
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
            Gauge::new(
                "metastore_repair_enabled",
                "Whether this member would be repaired.",
                is_enabled,
            ),
            Gauge::new(
                "metastore_other_histories",
                "Members with another history.",
                own.other_histories.len() as u64,
            ),
        ]
    }

    fn data_gauges(&self, config: &Config) -> [Gauge; 10] {
        let Readings { ref node, ref published, keys, watchers, .. } = *self;
        let [revision, compacted] =
            [self.revision, self.compacted].map(|it| u64::try_from(it).unwrap_or(0));
        let auth = &published.tables.auth;
        let quota_bytes = config.limits.quota_bytes.unwrap_or(0);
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
}
