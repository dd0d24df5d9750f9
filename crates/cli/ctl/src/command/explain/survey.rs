//! Collects what the members say. It draws no conclusions.
//!
//! ```text
//! without a login and a quorum    /metrics and their baseline, /readyz, /debug/repairs
//! with a password, no quorum      RegionStatus, MemberSetups: the names and the state of all
//! with a login                    Status, a read, the metrics of tenants
//! ```
//!
//! Only the endpoints get the login and the password.

use std::time::{Duration, Instant, UNIX_EPOCH};

use ctl_core::cluster::{Cluster, Context};
use ctl_core::failure::{Failure, advice};
use ctl_core::join::join_all;
use key_tools::findings::{FailedCall, Report, Survey};
use key_tools::metrics::Metrics;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::metastore::v1::region_member::Role;
use metastore_proto::metastore::v1::{MemberSetup, RegionMember, RegionStatusResponse};

use crate::http::{fetch_unchecked, fetch_with_login};

/// etcd keeps no baseline, so its counters are watched for this time.
const SAMPLE_TIME: Duration = Duration::from_secs(1);

pub(super) async fn take(context: &Context, endpoints: &[String]) -> Survey {
    let mut survey = Survey {
        endpoints: join_all(endpoints.iter().map(|it| ask_endpoint(context, it))).await,
        others: Vec::new(),
        now_seconds: UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64(),
        shows_urls: true,
    };

    // Only the metrics of the members show whether they really have the same store.
    let members = survey.cluster().into_iter().flat_map(|it| &it.members);
    let mut upkeeps = members.filter_map(|it| it.progress.as_ref()?.upkeep.as_ref());
    let relies_on_shared_store =
        upkeeps.any(|it| it.has_backup_store && it.backup_age_seconds.is_none());

    let is_known = |member: &RegionMember| {
        let progress = member.progress.as_ref();
        let upkeep =
            progress.filter(|it| it.repair_wait.is_empty()).and_then(|it| it.upkeep.as_ref());

        upkeep.is_some() && !relies_on_shared_store
            || survey.endpoints.iter().any(|it| it.is_of(member.id, &member.client_urls))
    };
    let members = survey.cluster().into_iter().flat_map(|it| &it.members);
    let others = members.filter(|it| !is_known(it)).map(|it| ask_other(context, it));
    let others = join_all(others).await;

    survey.others = others.into_iter().flatten().collect();
    survey
}

async fn ask_endpoint(context: &Context, endpoint: &str) -> Report {
    let log_in = async {
        let cluster = context.connect_one(endpoint).await?;
        Ok::<_, Failure>((cluster.call(pb::StatusRequest {}).await?, cluster))
    };
    let (mut report, login) = tokio::join!(ask_without_login(context, endpoint), log_in);

    match login {
        Ok((status, cluster)) => ask_with_login(context, &cluster, status, &mut report).await,
        Err(failure) => {
            report.failure = Some(failed_call(&failure));
            if report.has_answered() && !report.is_waiting() && failure.is_temporary() {
                let (members, setups) = tokio::join!(
                    members_without_quorum(context, endpoint),
                    setups_without_quorum(context, endpoint)
                );
                report.cluster = members.unwrap_or_default();
                report.setups = setups.unwrap_or_default();
            }
        }
    }

    report
}

/// `None` if it is silent, or if its URL leads to another member, as `localhost` may.
async fn ask_other(context: &Context, member: &RegionMember) -> Option<Report> {
    let reports = join_all(member.client_urls.iter().map(|url| ask_without_login(context, url)));
    let is_own = |it: &Report| it.has_answered() && it.is_of(member.id, &member.client_urls);
    reports.await.into_iter().find(is_own)
}

async fn ask_without_login(context: &Context, endpoint: &str) -> Report {
    let fetch = async |path: &str| fetch_unchecked(context, endpoint, path).await.ok();
    let (metrics, baseline, ready, repairs) = tokio::join!(
        fetch("/metrics"),
        fetch("/debug/metrics-baseline"),
        fetch("/readyz?exclude=linearizable_read"),
        fetch("/debug/repairs")
    );

    // A port or a certificate can select a tenant too. It sees no metrics of the member.
    let name = endpoint.to_owned();
    if metrics.as_ref().is_some_and(|it| !it.contains("process_start_time_seconds")) {
        return Report { name, is_tenant: true, ..Report::default() };
    }

    let takeover = ready.as_deref().and_then(|it| it.strip_prefix("[-]takeover failed: "));
    let metrics = metrics.unwrap_or_default();
    Report {
        name,
        baseline: Metrics::parse(baseline.as_ref().unwrap_or(&metrics)),
        metrics: Metrics::parse(&metrics),
        takeover: takeover.map(|wait| wait.trim_end().to_owned()),
        repairs: repairs.and_then(|page| serde_json::from_str(&page).ok()).unwrap_or_default(),
        ..Report::default()
    }
}

async fn ask_with_login(
    context: &Context,
    cluster: &Cluster,
    status: pb::StatusResponse,
    report: &mut Report,
) {
    // Any user may read the members, so this read leaves no error in the metrics.
    if status.leader != 0 && !status.is_learner {
        let started = Instant::now();
        match cluster.call(pb::MemberListRequest { linearizable: true }).await {
            Ok(_) => report.read = Some(started.elapsed()),
            Err(failure) => report.failure = Some(failed_call(&failure)),
        }
    }

    report.status = Some(status);
    if report.is_tenant {
        return;
    }

    if report.baseline == report.metrics {
        tokio::time::sleep(SAMPLE_TIME).await;
    }
    if let Ok(page) = fetch_with_login(context, cluster, &report.name, "/metrics").await {
        report.metrics = Metrics::parse(&page);
    }

    let (status, setups) = tokio::join!(cluster.region_status(None), cluster.member_setups(None));
    report.setups = setups.unwrap_or_default();

    match status {
        Ok(status) => report.cluster = status,
        // Only the metrics would tell which of the members run.
        Err(_) if report.metrics == Metrics::default() => {}
        Err(_) => report.cluster.members = members_of_etcd(cluster).await,
    }
}

pub(super) async fn members_without_quorum(
    context: &Context,
    endpoint: &str,
) -> Option<RegionStatusResponse> {
    let (context, credentials) = context.without_login().ok()?;
    context.unchecked(endpoint).ok()?.region_status(credentials).await.ok()
}

async fn setups_without_quorum(context: &Context, endpoint: &str) -> Option<Vec<MemberSetup>> {
    let (context, credentials) = context.without_login().ok()?;
    context.unchecked(endpoint).ok()?.member_setups(credentials).await.ok()
}

async fn members_of_etcd(cluster: &Cluster) -> Vec<RegionMember> {
    let list = cluster.call(pb::MemberListRequest { linearizable: false }).await;
    let members = list.unwrap_or_default().members.into_iter().map(|member| RegionMember {
        id: member.id,
        name: member.name,
        role: if member.is_learner { Role::Learner } else { Role::Voter }.into(),
        client_urls: member.client_ur_ls,
        peer_urls: member.peer_ur_ls,
        ..RegionMember::default()
    });

    members.collect()
}

fn failed_call(failure: &Failure) -> FailedCall {
    let error = failure.cause().unwrap_or(failure.message());
    let is_response = error.starts_with("etcdserver: ");

    FailedCall {
        error: error.to_owned(),
        advice: if is_response { advice::of(error) } else { advice::of_connection(error) },
        is_refusal: is_response && !failure.is_temporary(),
    }
}
