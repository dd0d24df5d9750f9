//! Collects what the members say. It draws no conclusions.
//!
//! ```text
//! each endpoint                      Status, MemberList, a read, /metrics and their baseline, /debug/repairs
//! the other members                  RegionStatus of each endpoint, which tells of their backups and certificates
//! a member that does not serve       /readyz, which tells of a swap
//! the leader of an older release     /metrics, because it writes the backups
//! ```
//!
//! Only the endpoints get the login.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use ctl_core::cluster::{Cluster, Context};
use ctl_core::failure::Failure;
use ctl_core::join::join_all;
use key_tools::metrics::{Metrics, label};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::metastore::v1::MemberUpkeep;

use crate::http::{fetch_unchecked, fetch_with_login};

/// etcd and older releases keep no baseline, so their counters are watched for this time.
const SAMPLE_TIME: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Survey {
    pub(crate) observed: Vec<Observed>,
    pub(super) absent: Vec<Absent>,
    pub(super) peers: Vec<Peer>,
    /// `None` if it is among the endpoints or the peers.
    pub(super) leader: Option<Leader>,
}

/// What a member says about itself.
pub(crate) struct Observed {
    pub(crate) endpoint: String,
    pub(crate) status: Result<pb::StatusResponse, Failure>,
    /// The time of a read that the leader has confirmed.
    pub(crate) read: Result<Duration, Failure>,
    pub(super) details: Details,
}

/// Each field is empty if the member does not tell it.
#[derive(Default)]
pub(super) struct Details {
    pub(super) metrics: Metrics,
    pub(super) baseline: Metrics,
    pub(super) members: Vec<pb::Member>,
    /// By the ids of the members.
    pub(super) upkeep: BTreeMap<u64, MemberUpkeep>,
    /// A member that is not ready tells these as well.
    pub(super) repairs: Vec<RepairFinding>,
    /// What its takeover of etcd's data waits for.
    pub(super) takeover: Option<String>,
    /// Whether the requests reach a tenant.
    pub(super) is_tenant: bool,
}

#[derive(serde::Deserialize)]
pub(super) struct RepairFinding {
    pub(super) what: String,
    pub(super) advice: String,
    pub(super) is_problem: bool,
}

/// A member that is no endpoint, and to which no endpoint is connected.
pub(super) struct Absent {
    pub(super) member: pb::Member,
    pub(super) details: Details,
}

/// A member that is no endpoint, with what it has told one.
pub(super) struct Peer {
    pub(super) member: pb::Member,
    pub(super) upkeep: MemberUpkeep,
}

pub(super) struct Leader {
    pub(super) member: pb::Member,
    pub(super) metrics: Option<Metrics>,
}

impl Survey {
    pub(crate) async fn take(context: &Context, endpoints: &[String]) -> Survey {
        let observed = join_all(endpoints.iter().map(|endpoint| observe(context, endpoint))).await;
        let (connected, absent): (Vec<pb::Member>, Vec<pb::Member>) = other_members(&observed)
            .into_iter()
            .partition(|member| observed.iter().any(|it| it.is_connected_to(member.id)));
        let absent = absent.into_iter().map(|member| async move {
            let details = ask_waiting(context, &member.client_ur_ls).await;
            Absent { member, details }
        });
        let absent = join_all(absent).await;
        let writer = observed.iter().find_map(Observed::writer_of_backups);
        let (mut peers, mut leader) = (Vec::new(), None);
        for member in connected {
            if let Some(upkeep) = observed.iter().find_map(|it| it.details.upkeep.get(&member.id)) {
                peers.push(Peer { member, upkeep: upkeep.clone() });
            } else if Some(member.id) == writer {
                let page = fetch_any(context, &member.client_ur_ls, "/metrics").await;
                leader = Some(Leader { member, metrics: page.as_deref().map(Metrics::parse) });
            }
        }
        Survey { observed, absent, peers, leader }
    }

    pub(crate) fn is_of_tenant(&self) -> bool {
        self.details().any(|it| it.is_tenant)
    }

    pub(crate) fn has_waiting_member(&self) -> bool {
        self.details().any(|it| it.takeover.is_some() || it.has_problem())
    }

    pub(super) fn details(&self) -> impl Iterator<Item = &Details> {
        let absent = self.absent.iter().map(|it| &it.details);
        self.observed.iter().map(|it| &it.details).chain(absent)
    }
}

impl Details {
    pub(super) fn has_problem(&self) -> bool {
        self.repairs.iter().any(|it| it.is_problem)
    }
}

impl Observed {
    fn is(&self, member: &pb::Member) -> bool {
        match &self.status {
            Ok(status) => status.header.as_ref().is_some_and(|it| it.member_id == member.id),
            Err(_) => member.client_ur_ls.iter().any(|url| url.ends_with(&self.endpoint)),
        }
    }

    fn is_connected_to(&self, id: u64) -> bool {
        let id = format!("{id:x}");
        let mut peers = self.details.metrics.series("etcd_network_active_peers");
        peers.any(|(labels, active)| active > 0.0 && label(labels, "Remote") == Some(id.as_str()))
    }

    /// etcd has none.
    fn writer_of_backups(&self) -> Option<u64> {
        self.details.metrics.value("metastore_backups_total")?;
        self.status.as_ref().ok().map(|status| status.leader)
    }
}

/// The members of the newest list that are no endpoints.
fn other_members(observed: &[Observed]) -> Vec<pb::Member> {
    let lists = observed.iter().filter(|it| !it.details.members.is_empty());
    let newest = lists.max_by_key(|it| it.status.as_ref().map_or(0, |it| it.raft_applied_index));
    let mut members = newest.map(|it| it.details.members.clone()).unwrap_or_default();
    members.retain(|member| !observed.iter().any(|it| it.is(member)));
    members
}

async fn observe(context: &Context, endpoint: &str) -> Observed {
    let asking = async {
        let cluster = context.connect_one(endpoint).await?;
        let status = cluster.call(pb::StatusRequest {}).await?;
        // The metrics come first, so that they do not count a failure of this read.
        let details = ask_serving(context, &cluster, endpoint).await;
        let started = Instant::now();
        let read = cluster.check_read().await.map(|()| started.elapsed());
        Ok::<_, Failure>((status, read, details))
    };
    let urls = [endpoint.to_owned()];
    let (asked, waiting) = tokio::join!(asking, ask_waiting(context, &urls));
    let (status, read, details) = match asked {
        Ok((status, read, details)) => {
            (Ok(status), read, Details { repairs: waiting.repairs, ..details })
        }
        Err(failure) => (Err(failure.clone()), Err(failure), waiting),
    };
    Observed { endpoint: endpoint.to_owned(), status, read, details }
}

async fn ask_serving(context: &Context, cluster: &Cluster, endpoint: &str) -> Details {
    let fetch = |path: &'static str| async move {
        let page = fetch_with_login(context, cluster, endpoint, path).await;
        page.ok().as_deref().map(Metrics::parse)
    };
    let mut baseline = fetch("/debug/metrics-baseline").await;
    let Some(mut metrics) = fetch("/metrics").await else { return Details::default() };
    // A port or a certificate can select a tenant too. It sees no metrics of the member.
    if metrics.value("etcd_server_has_leader").is_none() {
        return Details { is_tenant: true, ..Details::default() };
    }
    if baseline.is_none() {
        tokio::time::sleep(SAMPLE_TIME).await;
        baseline = fetch("/metrics").await.map(|later| std::mem::replace(&mut metrics, later));
    }
    let list = cluster.call(pb::MemberListRequest { linearizable: false }).await;
    let members = list.map(|list| list.members).unwrap_or_default();
    let surveyed = cluster.region_status(None).await.unwrap_or_default().members;
    let upkeep =
        surveyed.into_iter().filter_map(|it| Some((it.id, it.progress?.upkeep?))).collect();
    Details {
        metrics,
        baseline: baseline.unwrap_or_default(),
        members,
        upkeep,
        ..Details::default()
    }
}

/// What a member tells even if it does not serve.
async fn ask_waiting(context: &Context, urls: &[String]) -> Details {
    let (ready, repairs) = tokio::join!(
        fetch_any(context, urls, "/readyz?exclude=linearizable_read"),
        fetch_any(context, urls, "/debug/repairs")
    );
    if let Some(wait) = ready.as_deref().and_then(|it| it.strip_prefix("[-]takeover failed: ")) {
        return Details { takeover: Some(wait.trim_end().to_owned()), ..Details::default() };
    }
    let repairs = repairs.and_then(|page| serde_json::from_str(&page).ok()).unwrap_or_default();
    Details { repairs, ..Details::default() }
}

async fn fetch_any(context: &Context, urls: &[String], path: &str) -> Option<String> {
    let pages = join_all(urls.iter().map(|url| fetch_unchecked(context, url, path))).await;
    pages.into_iter().flatten().next()
}
