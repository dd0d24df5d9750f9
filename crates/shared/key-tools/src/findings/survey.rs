//! What the members have said. Any part may be absent: the status and the names need a login, a
//! login needs a quorum, and a tenant sees no metrics.

use std::time::Duration;

use metastore_proto::etcdserverpb as pb;
use metastore_proto::metastore::v1::{MemberSetup, RegionStatusResponse};

use crate::metrics::{Metrics, label};

#[derive(Debug, Default)]
pub struct Survey {
    /// The time since 1970.
    pub now_seconds: f64,
    /// Of the members that the operator asks about.
    pub endpoints: Vec<Report>,
    /// Of other members, about which the endpoints know too little.
    pub others: Vec<Report>,
    /// Whether the findings add the peer URLs to the name of a member.
    pub shows_urls: bool,
}

/// What one member says. Each field is empty if the member does not tell it.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// Its endpoint or its name, with which the findings begin.
    pub name: String,
    pub status: Option<pb::StatusResponse>,
    /// The time of a read that the leader has confirmed.
    pub read: Option<Duration>,
    /// Why the status or the read is absent.
    pub failure: Option<FailedCall>,
    pub metrics: Metrics,
    /// Earlier metrics. Errors and slow calls count only if they came later.
    pub baseline: Metrics,
    /// The members, without their progress if it is etcd that lists them.
    pub cluster: RegionStatusResponse,
    /// What it has heard of the setup of each member.
    pub setups: Vec<MemberSetup>,
    pub repairs: Vec<Repair>,
    /// What its takeover of etcd's data waits for.
    pub takeover: Option<String>,
    /// Whether the requests reach a tenant.
    pub is_tenant: bool,
}

#[derive(Clone, Debug)]
pub struct FailedCall {
    pub error: String,
    /// Set if the error itself shows the remedy, as that of a wrong password does.
    pub advice: Option<&'static str>,
    /// Whether the member has responded, and another attempt would fail too.
    pub is_refusal: bool,
}

/// An item of `/debug/repairs`.
#[derive(Clone, Debug, serde::Deserialize)]
pub struct Repair {
    pub what: String,
    pub advice: String,
    pub is_problem: bool,
}

/// What tells clusters apart. Equal settings give equal ids, but the id of a term is random.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Identity {
    pub(super) id: u64,
    /// `None` for etcd, or a member that has applied nothing yet.
    pub(super) first_term: Option<u64>,
}

impl Identity {
    pub(super) fn may_equal(self, other: Identity) -> bool {
        self.id == other.id && self.first_term.zip(other.first_term).is_none_or(|(a, b)| a == b)
    }
}

impl Survey {
    pub fn reports(&self) -> impl Iterator<Item = &Report> {
        self.endpoints.iter().chain(&self.others)
    }

    /// The newest list of members.
    pub fn cluster(&self) -> Option<&RegionStatusResponse> {
        let main = self.main_cluster();
        let listing = self.endpoints.iter().filter(|it| !it.cluster.members.is_empty());
        let listing = listing.filter(|it| it.may_belong_to(main));

        listing.max_by_key(|it| (it.read.is_some(), it.applied())).map(|it| &it.cluster)
    }

    /// The cluster that the findings describe: that of most endpoints, or else the largest one.
    pub(super) fn main_cluster(&self) -> Option<Identity> {
        let ids: Vec<_> = self.endpoints.iter().map(Report::identity).collect();
        let rank = |(report, id): &(&Report, &Option<Identity>)| {
            let known = ids.iter().flatten();
            let endpoint_count = known.filter(|it| id.is_some_and(|id| it.may_equal(id))).count();
            let known_count = report.ids("etcd_network_known_peers", "Remote").count();
            (endpoint_count, known_count.max(report.cluster.members.len()), report.has_leader())
        };

        // Of equal clusters, the first one wins.
        let known = self.endpoints.iter().zip(&ids).filter(|(_, id)| id.is_some());
        *known.rev().max_by_key(rank)?.1
    }

    /// The same survey without the reports of other clusters.
    pub(super) fn of_main_cluster(&self) -> Survey {
        let main = self.main_cluster();
        let keep = |reports: &[Report]| {
            reports.iter().filter(|it| it.may_belong_to(main)).cloned().collect()
        };

        Survey { endpoints: keep(&self.endpoints), others: keep(&self.others), ..*self }
    }
}

impl Report {
    /// Whether it comes from this member. A process that tells no id is known by its address.
    pub fn is_of(&self, id: u64, client_urls: &[String]) -> bool {
        let has_address = || client_urls.iter().any(|url| url.ends_with(&self.name));
        self.id().map_or_else(has_address, |own| own == id)
    }

    pub fn id(&self) -> Option<u64> {
        let header = self.status.as_ref().and_then(|status| status.header.as_ref());
        let header = header.or(self.cluster.header.as_ref());
        header.map(|it| it.member_id).or_else(|| self.ids("etcd_server_id", "server_id").next())
    }

    /// The headers of a tenant have an id of its own, so a header counts only with the members.
    pub(super) fn cluster_id(&self) -> Option<u64> {
        let header = self.status.as_ref().and_then(|status| status.header.as_ref());
        let header = header.filter(|_| !self.cluster.members.is_empty());

        let of_metric = self.ids("metastore_cluster_id", "cluster_id").next();
        of_metric.or(header.map(|it| it.cluster_id)).filter(|id| *id != 0)
    }

    pub(super) fn identity(&self) -> Option<Identity> {
        // A member of another history that the others list has a finding with its own remedy.
        let needs_repair = self.repairs.iter().any(|it| it.is_problem);
        let first_term = self.ids("metastore_first_term_id", "term_id").next();

        Some(Identity { id: self.cluster_id()?, first_term: first_term.filter(|_| !needs_repair) })
    }

    pub(super) fn may_belong_to(&self, cluster: Option<Identity>) -> bool {
        self.identity().zip(cluster).is_none_or(|(own, other)| own.may_equal(other))
    }

    /// Whether another cluster responds to it at the peer URL of this member.
    pub(super) fn finds_other_cluster_at(&self, id: u64) -> bool {
        self.ids("metastore_peer_cluster_id_mismatch", "Remote").any(|it| it == id)
    }

    pub fn has_answered(&self) -> bool {
        self.has_leader().is_some() || self.is_waiting()
    }

    /// Whether the process runs, and serves no client until a repair, a place or a takeover.
    pub fn is_waiting(&self) -> bool {
        self.takeover.is_some()
            || self.metrics.value("metastore_repair_waiting").is_some()
            || self.has_leader().is_none() && !self.repairs.is_empty()
    }

    pub(super) fn has_leader(&self) -> Option<bool> {
        let has_said_no = self.failure.as_ref().is_some_and(|it| it.error.contains("no leader"));
        let leader = self.number(|it| it.leader, "etcd_server_has_leader");

        leader.map(|leader| leader != 0).or(has_said_no.then_some(false))
    }

    pub(super) fn applied(&self) -> Option<u64> {
        self.number(|it| it.raft_applied_index, "etcd_server_proposals_applied_total")
    }

    pub(super) fn committed(&self) -> Option<u64> {
        self.number(|it| it.raft_index, "etcd_server_proposals_committed_total")
    }

    /// A field of the status, or else the metric with the same number.
    pub(super) fn number(
        &self,
        field: fn(&pb::StatusResponse) -> u64,
        metric: &str,
    ) -> Option<u64> {
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it saturates")]
        let of_metric = || self.metrics.value(metric).map(|value| value as u64);

        self.status.as_ref().map(field).or_else(of_metric)
    }

    /// The members that a label names in the series that are not zero.
    pub(super) fn ids<'a>(&'a self, metric: &'a str, name: &'a str) -> impl Iterator<Item = u64> {
        let series = self.metrics.series(metric).filter(|(_, value)| *value > 0.0);
        series.filter_map(move |(labels, _)| u64::from_str_radix(label(labels, name)?, 16).ok())
    }
}
