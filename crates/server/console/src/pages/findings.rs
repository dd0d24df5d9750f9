//! What the overview says about the health of the cluster.

use api::MemberStatus;
use key_tools::findings::{Enrollment, Finding, Findings};
use key_tools::metrics::Metrics;
use maud::{Markup, html};
use state::outcome::{AlarmMember, AlarmType};

use super::command::Command;
use super::manual::linked;
use super::members::{Members, is_alive, is_voter};
use super::{layout, upkeep};
use crate::Visit;

/// The insides of the overview's elements of the same names.
pub(super) struct Sections {
    pub(super) verdict: Markup,
    pub(super) findings: Markup,
    pub(super) repairs: Markup,
}

/// `cluster` is `None` for a tenant, who gets only the verdict.
pub(super) async fn sections(
    visit: &Visit,
    status: &MemberStatus,
    cluster: Option<(&Members, &Metrics)>,
) -> Sections {
    let verdict = verdict(visit, status, cluster.map(|(members, _)| members));
    let Some((members, metrics)) = cluster else {
        return Sections { verdict, findings: html! {}, repairs: html! {} };
    };

    Sections {
        verdict,
        findings: findings(visit, status, members, metrics),
        repairs: repairs(visit, members).await,
    }
}

fn verdict(visit: &Visit, status: &MemberStatus, members: Option<&Members>) -> Markup {
    let alarms = visit.api.active_alarms();
    let has = |kind| alarms.iter().any(|active| active.alarm == kind);
    let spare = members.map(|members| members.spare(is_voter));
    let is_degraded = members.is_some_and(|it| it.0.members.iter().any(|member| !is_alive(member)));
    let needs_attention = members
        .is_some_and(|it| it.0.members.iter().any(|member| !upkeep::findings(member).is_empty()));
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
    let (class, state, survives) = match spare {
        Some(None) => {
            let english = "No quorum: start the missing members, or run `metastorectl recover`";
            (
                "bad",
                visit.t(english, "没有法定人数：请启动缺失的成员，或运行 `metastorectl recover`"),
                None,
            )
        }
        _ if status.node.leader == 0 || visit.is_own_copy() => {
            ("bad", visit.t("No leader", "没有领导者"), None)
        }
        _ if has(AlarmType::CORRUPT) || has(AlarmType::NO_SPACE) => {
            ("bad", visit.t("An alarm stops writes", "告警正在阻止写入"), None)
        }
        _ if has(AlarmType::FOLLOWING) => {
            ("warn", visit.t("A copy of another cluster", "另一个集群的副本"), survives)
        }
        _ if is_degraded => ("warn", visit.t("Degraded", "已降级"), survives),
        _ if needs_attention => ("warn", visit.t("Needs attention", "需要关注"), survives),
        _ => ("good", visit.t("Healthy", "健康"), survives),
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
    html! {
        h1 class={ "verdict " (class) } { (linked(visit, state, &[])) (survives.unwrap_or_default()) }
        @if let Some(sentence) = of_regions { p.muted { (sentence) } }
        @for active in &alarms {
            p.notice.bad[active.alarm != AlarmType::FOLLOWING] { strong { (active.alarm) } " " (linked(visit, &alarm_text(visit, *active), &[])) }
        }
    }
}

fn alarm_text(visit: &Visit, active: AlarmMember) -> String {
    let (english, chinese) = match active.alarm {
        AlarmType::NO_SPACE => (
            "The quota is used up, or the disk of a member is full: see docs/operations/out-of-space.md.",
            "配额已用尽，或有成员的磁盘已满：请参阅 docs/operations/out-of-space.md。",
        ),
        // `migrate --cutover` raises it without a member.
        AlarmType::CORRUPT if active.member.0 == 0 => (
            "A migration has moved the data to another cluster: see docs/migration.md. If there was none, the members disagree: see docs/operations/monitoring.md#alarms.",
            "迁移已将数据移至另一个集群：请参阅 docs/migration.md。如果没有进行迁移，则成员之间的数据不一致：请参阅 docs/operations/monitoring.md#alarms。",
        ),
        AlarmType::CORRUPT => (
            "A member has other data than the rest: see docs/repair.md.",
            "有成员的数据与其他成员不一致：请参阅 docs/repair.md。",
        ),
        AlarmType::FOLLOWING => (
            "This cluster follows another one in a migration, and accepts writes after the cutover. Do not disarm the alarm: see docs/migration.md.",
            "此集群正在迁移中跟随另一个集群，切换之后才接受写入。请勿解除此告警：请参阅 docs/migration.md。",
        ),
        AlarmType::MOVED => (
            "Another cluster has taken over the leases. Move the clients there: see docs/migration.md.",
            "另一个集群已接管租约。请将客户端迁移过去：请参阅 docs/migration.md。",
        ),
        _ => (
            "A client has raised this alarm, which blocks nothing. `metastorectl alarm disarm` clears it.",
            "此告警由客户端触发，不会阻止任何操作。可用 `metastorectl alarm disarm` 解除。",
        ),
    };
    visit.t(english, chinese).to_owned()
}

fn findings(visit: &Visit, status: &MemberStatus, members: &Members, metrics: &Metrics) -> Markup {
    let config = visit.api.config();
    let mut findings = Findings { member: &config.name, found: Vec::new() };
    findings.of_size(status.node.db_size.cast_signed(), visit.api.quota_status());
    findings.of_lag(0, status.node.committed.saturating_sub(status.node.applied));
    findings.of_metrics(metrics, &Metrics::parse(&telemetry::metrics::baseline::text()));
    findings.found.extend(tenant_alarms(visit));
    let others = members.0.members.iter().filter(|it| it.id != visit.api.header().member_id);
    findings.found.extend(others.flat_map(upkeep::findings));
    let names: Vec<String> = members.0.members.iter().map(super::members::name).collect();
    let progress = members.0.members.iter().map(|member| member.progress.as_ref());
    let newest = progress.clone().flatten().map(|it| it.last_index).max().unwrap_or(0);
    let enrollments = members.0.members.iter().map(|it| Enrollment::of(&it.name, &it.client_urls));
    let may_be_swapping = enrollments.clone().any(|it| it == Enrollment::Expected);
    for ((name, progress), enrollment) in names.iter().zip(progress).zip(enrollments) {
        findings.member = name;
        match progress {
            None => findings.of_absence(enrollment, may_be_swapping),
            Some(progress) => findings.of_lag(newest - progress.last_index, 0),
        }
    }
    html! {
        h2 { (visit.t("Findings", "诊断")) }
        @if findings.found.is_empty() && members.0.warnings.is_empty() {
            (layout::empty(visit.t("Nothing slows requests or makes them fail.", "没有发现导致请求变慢或失败的原因。")))
        }
        @let names = members.names();
        ul.plain.findings lang="en" {
            // `what` may quote clients, so it is always text.
            @for Finding { what, advice } in &findings.found { li { (what) br; small { (linked(visit, advice, &names)) } } }
            @for warning in &members.0.warnings { li { (linked(visit, warning, &names)) } }
        }
        (Command::new("explain --cluster").show(visit))
    }
}

/// As in `/metrics`, only those who may read all keys learn of tenants.
fn tenant_alarms(visit: &Visit) -> Vec<Finding> {
    if !visit.api.may_read_all(&visit.caller) {
        return Vec::new();
    }
    let (gauges, _) = visit.cluster.keyspace_gauges();
    let alarms = gauges.iter().filter(|gauge| gauge.name == "metastore_keyspace_alarms");
    let found = alarms.flat_map(|gauge| &gauge.values).filter_map(|it| match &it.labels[..] {
        [(_, keyspace), (_, alarm)] => Some(Finding::of_tenant_alarm(keyspace, alarm)),
        _ => None,
    });
    found.collect()
}

async fn repairs(visit: &Visit, members: &Members) -> Markup {
    let config = visit.api.config();
    let names = [members.names(), vec![config.name.as_str()]].concat();
    let found = visit.cluster.repair_findings().await;
    html! { @if !found.is_empty() { section.card {
        h2 { (visit.t("Repairs", "修复")) }
        ul.plain.findings lang="en" { @for it in &found {
            li { (linked(visit, &it.what, &names)) br; small { (linked(visit, &it.advice, &names)) } }
        } }
    } } }
}
