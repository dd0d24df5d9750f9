//! What the overview says about the health of the cluster.

use std::time::{Duration, UNIX_EPOCH};

use api::MemberStatus;
use key_tools::findings::{FailedCall, Finding, Kind, Repair, Report, Survey, diagnose};
use key_tools::metrics::Metrics;
use maud::{Html, html};
use metastore_proto::etcdserverpb as pb;
use state::outcome::AlarmType;

use super::command::Command;
use super::layout;
use super::manual::linked;
use super::members::{Members, is_alive, is_voter};
use crate::Visit;

/// The insides of the overview's elements of the same names.
pub(super) struct Sections {
    pub(super) verdict: Html,
    pub(super) findings: Html,
    pub(super) notes: Html,
}

/// `cluster` is `None` for a tenant.
pub(super) async fn sections(
    visit: &Visit,
    status: &MemberStatus,
    cluster: Option<(&Members, &Metrics)>,
) -> Sections {
    let diagnosis = diagnose(&Survey {
        now_seconds: UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64(),
        endpoints: vec![report(visit, status, cluster).await],
        ..Survey::default()
    });

    let members = cluster.map(|(members, _)| members);
    let config = visit.api.config();
    let names = [members.map(Members::names).unwrap_or_default(), vec![&config.name]].concat();
    let nothing =
        visit.t("Nothing slows requests or makes them fail.", "没有发现导致请求变慢或失败的原因。");

    Sections {
        verdict: verdict(visit, &diagnosis.findings, members),
        findings: html! {
            h2 { (visit.t("Findings", "诊断")) }
            @if diagnosis.findings.is_empty() { (layout::empty(nothing)) }
            (list(visit, &diagnosis.findings, &names))
            (Command::new("explain --cluster").show(visit))
        },
        notes: html! { @if !diagnosis.notes.is_empty() { section.card {
            h2 { (visit.t("Notes", "提示")) }
            (list(visit, &diagnosis.notes, &names))
        } } },
    }
}

/// What `explain` would learn from this member, with the rights of the visitor.
async fn report(
    visit: &Visit,
    status: &MemberStatus,
    cluster: Option<(&Members, &Metrics)>,
) -> Report {
    let header =
        pb::ResponseHeader { member_id: visit.api.header().member_id, ..Default::default() };
    let status = pb::StatusResponse {
        header: Some(header),
        leader: status.node.leader,
        raft_index: status.node.committed,
        raft_applied_index: status.node.applied,
        db_size: status.node.db_size.cast_signed(),
        db_size_quota: visit.api.quota_status(),
        errors: status.errors.clone(),
        ..Default::default()
    };

    // Each visit begins with a read.
    let error = "no leader has confirmed it".to_owned();
    let report = Report {
        name: visit.api.config().name.clone(),
        status: Some(status),
        read: (!visit.is_own_copy()).then_some(Duration::ZERO),
        failure: visit.is_own_copy().then_some(FailedCall {
            error,
            advice: None,
            is_refusal: false,
        }),
        ..Report::default()
    };
    let Some((members, metrics)) = cluster else { return Report { is_tenant: true, ..report } };

    let repairs = visit.cluster.repair_findings().await.into_iter();
    let repairs =
        repairs.map(|it| Repair { what: it.what, advice: it.advice, is_problem: it.is_problem });
    Report {
        metrics: with_gauges(visit, metrics.clone()),
        baseline: Metrics::parse(&telemetry::metrics::baseline::text()),
        cluster: members.0.clone(),
        setups: members.1.clone(),
        repairs: repairs.collect(),
        ..report
    }
}

fn with_gauges(visit: &Visit, mut metrics: Metrics) -> Metrics {
    let mut gauges = visit.cluster.gauges();
    // As in `/metrics`, only those who may read all keys learn of tenants.
    if visit.api.may_read_all(&visit.caller) {
        gauges.extend(visit.cluster.keyspace_gauges().0);
    }

    for gauge in gauges {
        for series in gauge.values {
            metrics.insert(gauge.name, &series.labels, series.value as f64);
        }
    }

    metrics
}

fn list(visit: &Visit, findings: &[Finding], names: &[&str]) -> Html {
    // Only the sentences about repairs have commands. The others may quote clients.
    let what = |it: &Finding| match it.kind {
        Kind::Repair | Kind::Note => linked(visit, &it.what, names),
        _ => html! { (it.what) },
    };

    html! { ul.plain.findings lang="en" { @for finding in findings { li {
        (what(finding)) br; small { (linked(visit, &finding.advice, names)) }
        @if !finding.symptoms.is_empty() { details {
            summary { "Symptoms: " (finding.symptoms.len()) }
            ul { @for symptom in &finding.symptoms { li { (symptom.what) } } }
        } }
    } } } }
}

fn verdict(visit: &Visit, findings: &[Finding], members: Option<&Members>) -> Html {
    let has = |kind| findings.iter().any(|it| it.kind == kind);
    let is_copy = visit.api.active_alarms().iter().any(|it| it.alarm == AlarmType::FOLLOWING);
    let spare = members.map(|members| members.spare(is_voter));
    let is_degraded = spare == Some(None)
        || members.is_some_and(|it| it.0.members.iter().any(|member| !is_alive(member)));
    let needs_attention = findings.iter().any(|it| it.kind.is_lasting());
    let survives = spare.flatten().map(|spare| match spare {
        0 => visit
            .t(", and does not survive the loss of a voter", "，无法承受失去任何投票者")
            .to_owned(),
        1 => visit.t(", survives the loss of one member", "，可承受失去一个成员").to_owned(),
        _ => visit.t(
            format!(", survives the loss of {spare} members"),
            format!("，可承受失去 {spare} 个成员"),
        ),
    });
    let (class, state, survives) = if has(Kind::NoQuorum) {
        ("bad", visit.t("No quorum", "没有法定人数"), None)
    } else if visit.is_own_copy() {
        ("bad", visit.t("No leader", "没有领导者"), None)
    } else if has(Kind::Corrupt) || has(Kind::NoSpace) {
        ("bad", visit.t("An alarm stops writes", "告警正在阻止写入"), None)
    } else if is_copy {
        ("warn", visit.t("A copy of another cluster", "另一个集群的副本"), survives)
    } else if is_degraded {
        ("warn", visit.t("Degraded", "已降级"), survives)
    } else if needs_attention {
        ("warn", visit.t("Needs attention", "需要关注"), survives)
    } else {
        ("good", visit.t("Healthy", "健康"), survives)
    };
    let of_regions =
        members.filter(|_| matches!(spare, Some(Some(_)))).and_then(Members::vital_regions);
    let of_regions = of_regions.map(|vital| match vital.join(", ") {
        vital if vital.is_empty() => visit
            .t("It also survives the loss of any one region.", "也可承受失去任意一个区域。")
            .to_owned(),
        vital => visit.t(
            format!("Regions that it cannot do without: {vital}."),
            format!("不可失去的区域：{vital}。"),
        ),
    });
    let unchecked = members.filter(|it| it.has_unchecked_voter()).map(|_| {
        visit.t(
            "The connections and disks of voters with an older release are not checked.",
            "未检查旧版本投票者的连接和磁盘。",
        )
    });
    html! {
        h1 class={ "verdict " (class) } { (state) (survives.unwrap_or_default()) }
        @if let Some(sentence) = of_regions { p.muted { (sentence) } }
        @if let Some(sentence) = unchecked { p.muted { (sentence) } }
    }
}
