//! The backups, versions and certificates of all members, as cards of the overview.

use std::time::{Duration, SystemTime};

use maud::{Html, html};
use metastore_proto::metastore::v1::{MemberUpkeep, RegionMember};

use super::layout::count;
use super::manual::linked;
use super::members::{Members, name};
use crate::Visit;

const DAY_SECONDS: u64 = 24 * 3600;

pub(crate) fn cards(visit: &Visit, members: &Members) -> Html {
    let members = &members.0.members;
    let now_seconds = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    html! {
        section #backups .card {
            h2 { (visit.t("Backups", "备份")) }
            p { (Backups::of(members).show(visit)) }
            small { (linked(visit, "docs/operations/backup.md", &[])) }
        }
        section #versions .card {
            h2 { (visit.t("Versions", "版本")) }
            (grouped(visit, members, |it| html! { "MetaStore " (it.version) }))
            small { (linked(visit, "docs/operations/upgrade.md", &[])) }
        }
        section #certificates .card {
            h2 { (visit.t("Certificates", "证书")) }
            (grouped(visit, members, |it| certificate(visit, it, now_seconds)))
            small { (linked(visit, "docs/security.md#replace-certificates", &[])) }
        }
    }
}

/// One paragraph for all members of which `show` says the same.
fn grouped(visit: &Visit, members: &[RegionMember], show: impl Fn(&MemberUpkeep) -> Html) -> Html {
    struct Group {
        shown: Html,
        names: Vec<String>,
    }
    let mut groups: Vec<Group> = Vec::new();
    for member in members {
        let shown = match upkeep(member) {
            Some(upkeep) => show(upkeep),
            None if member.progress.is_none() => {
                html! { (visit.t("unknown: no response", "未知：无响应")) }
            }
            None => {
                html! { (visit.t("unknown: still starting", "未知：仍在启动")) }
            }
        };

        let text = shown.clone().into_string();
        match groups.iter_mut().find(|group| group.shown.clone().into_string() == text) {
            Some(group) => group.names.push(name(member)),
            None => groups.push(Group { shown, names: vec![name(member)] }),
        }
    }
    html! { @for group in groups { p { (group.shown) br; small { (group.names.join(", ")) } } } }
}

fn upkeep(member: &RegionMember) -> Option<&MemberUpkeep> {
    member.progress.as_ref()?.upkeep.as_ref()
}

fn certificate(visit: &Visit, upkeep: &MemberUpkeep, now_seconds: u64) -> Html {
    let Some(end_seconds) = upkeep.certificate_expiry_seconds else {
        return html! { (visit.t("no TLS", "未使用 TLS")) };
    };
    let left_seconds = end_seconds.saturating_sub(now_seconds);
    let is_soon = left_seconds <= upkeep.certificate_warning_seconds;
    let days = count(left_seconds.div_ceil(DAY_SECONDS));
    let text = match left_seconds {
        0 => visit.t("has expired", "已过期").to_owned(),
        1..=DAY_SECONDS => visit.t("expires within a day", "一天内过期").to_owned(),
        _ => visit.t(format!("expires within {days} days"), format!("{days} 天内过期")),
    };
    html! {
        span.dot.warn[is_soon].bad[left_seconds == 0] { code { "--" (upkeep.certificate_flag) } " " (text) }
    }
}

#[derive(Debug, PartialEq)]
enum Backups {
    NotScheduled,
    /// No member that has responded says that it writes them.
    Unknown,
    Scheduled {
        writer: String,
        age: Duration,
        is_failing: bool,
        is_overdue: bool,
    },
}

impl Backups {
    fn of(members: &[RegionMember]) -> Backups {
        let scheduled = members.iter().find_map(|member| {
            let upkeep = upkeep(member)?;
            let age = Duration::from_secs(upkeep.backup_age_seconds?);
            Some(Backups::Scheduled {
                writer: name(member),
                age,
                is_failing: upkeep.is_backup_failing,
                is_overdue: upkeep.is_backup_overdue,
            })
        });
        let has_no_store =
            members.iter().all(|it| upkeep(it).is_some_and(|it| !it.has_backup_store));
        scheduled.unwrap_or(if has_no_store { Backups::NotScheduled } else { Backups::Unknown })
    }

    fn show(self, visit: &Visit) -> Html {
        match self {
            Backups::NotScheduled => {
                html! { span.dot.warn { (visit.t("not scheduled", "未配置定时备份")) } }
            }
            Backups::Unknown => html! {
                span.dot.warn { (visit.t("no member reports that it writes them", "没有成员报告正在写入备份")) }
            },
            Backups::Scheduled { writer, age, is_failing, is_overdue } => {
                let age = conventions::duration::text(age);
                html! {
                    @if is_failing {
                        span.dot.bad { (visit.t("failing", "写入失败")) }
                    } @else if is_overdue {
                        span.dot.bad { (visit.t("overdue", "已逾期")) }
                    } @else {
                        span.dot.good { (visit.t("on schedule", "按计划进行")) }
                    }
                    br;
                    small { (visit.t(format!("by {writer}, {age} behind"), format!("由 {writer} 写入，落后 {age}"))) }
                }
            }
        }
    }
}

#[test]
fn backups_are_judged_by_their_writer_and_never_by_silence() {
    use metastore_proto::metastore::v1::MemberProgress;
    let member = |upkeep| RegionMember {
        name: "m1".to_owned(),
        progress: Some(MemberProgress { upkeep, ..Default::default() }),
        ..Default::default()
    };
    let with = |other| Backups::of(&[member(Some(MemberUpkeep::default())), member(other)]);
    assert_eq!(with(Some(MemberUpkeep::default())), Backups::NotScheduled);
    assert_eq!(with(None), Backups::Unknown);
    let idle = MemberUpkeep { has_backup_store: true, ..Default::default() };
    assert_eq!(with(Some(idle.clone())), Backups::Unknown);
    let late = MemberUpkeep { backup_age_seconds: Some(9), is_backup_overdue: true, ..idle };
    let (writer, age) = ("m1".to_owned(), Duration::from_secs(9));
    assert_eq!(
        with(Some(late)),
        Backups::Scheduled { writer, age, is_failing: false, is_overdue: true }
    );
}
