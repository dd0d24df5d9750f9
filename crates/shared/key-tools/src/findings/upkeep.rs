//! Backups, certificates, files, and settings that will fail later.

mod stores;

use std::time::Duration;

use metastore_proto::metastore::v1::{MemberSetup, MemberUpkeep};

use super::members::Members;
use super::{Found, Kind, Report, Survey};
use crate::metrics::{Metrics, label};

/// The share of the limit on open files above which few are left.
const FILES_SHARE: f64 = 0.8;

const BAD_BACKUPS: &str =
    "Its log names the keyspaces and the cause: docs/operations/backup.md#the-store";

pub(super) fn find(survey: &Survey, members: &Members<'_>, found: &mut Found) {
    for report in &survey.endpoints {
        find_files(report, found);
        find_in_metrics(&report.name, &report.metrics, survey.now_seconds, found);
    }

    // Only the member that writes the backups knows of them, which is usually the leader.
    let knows_backups = |it: &&Report| it.metrics.value("metastore_backups_total").is_some();
    let leader = survey.endpoints.iter().filter(knows_backups).find_map(|it| it.status.as_ref());

    for member in &members.all {
        let name = &member.name;
        let upkeep = member.progress.and_then(|it| it.upkeep.as_ref());

        match (member.report.filter(knows_backups), upkeep) {
            (Some(report), _) => find_in_metrics(name, &report.metrics, survey.now_seconds, found),
            (None, Some(upkeep)) => {
                find_in_upkeep(name, upkeep, survey.now_seconds, found);

                let mut setups = survey.endpoints.iter().flat_map(|it| &it.setups);
                if let Some(setup) = setups.find(|it| it.id == member.id) {
                    find_in_setup(name, setup, found);
                }
            }
            (None, None) if leader.is_some_and(|it| it.leader == member.id) => found.add(
                Kind::Note,
                format_args!("The leader {name} cannot be reached from here"),
                "Only it knows whether the backups work. Add it to `--endpoints`.",
            ),
            (None, None) => {}
        }
    }

    stores::find(survey, members, found);
}

fn find_files(Report { name, metrics, baseline, .. }: &Report, found: &mut Found) {
    let [damaged, earlier] =
        [metrics, baseline].map(|it| it.value("metastore_damaged_files_total").unwrap_or(0.0));
    let rewritten = metrics.value("metastore_rewritten_files_total").unwrap_or(0.0);
    if damaged > earlier.min(rewritten) {
        let what =
            format!("{name} has found {damaged} damaged files, and has written {rewritten} again");
        found.add(Kind::Damage, what, "Its log names them. Check its disk: docs/repair.md");
    }

    let files = metrics.value("process_open_fds").zip(metrics.value("process_max_fds"));
    if files.is_some_and(|(used, limit)| limit > 0.0 && used > limit * FILES_SHARE) {
        let what = format!("{name} has few files left, which new connections need");
        found.add(Kind::OpenFiles, what, "Raise the limit: docs/operations/install.md#open-files");
    }
}

fn find_in_metrics(name: &str, metrics: &Metrics, now_seconds: f64, found: &mut Found) {
    let states =
        [("failing", "metastore_backups_failing"), ("overdue", "metastore_backups_overdue")];
    for (state, metric) in states {
        let count = metrics.value(metric).unwrap_or(0.0);
        if count > 0.0 {
            let noun = if count > 1.0 { "keyspaces" } else { "keyspace" };
            found.add(
                Kind::Backups,
                format_args!("{name} has {state} backups of {count} {noun}"),
                BAD_BACKUPS,
            );
        }
    }

    let notice = metrics.value("metastore_certificate_warning_seconds").unwrap_or(0.0);
    let ends = metrics.series("metastore_certificate_expiry_timestamp_seconds");
    for (labels, end) in ends.filter(|(_, end)| end - now_seconds <= notice) {
        add_certificate(name, label(labels, "flag").unwrap_or(labels), end - now_seconds, found);
    }

    for (labels, _) in metrics.series("metastore_tls_reload_failed").filter(|(_, it)| *it > 0.0) {
        add_failed_reload(name, label(labels, "flag").unwrap_or(labels), found);
    }
    if metrics.value("metastore_would_bootstrap_alone").is_some_and(|it| it > 0.0) {
        add_lone_bootstrap(name, found);
    }
}

/// A member tells the others the same, but only of the certificate that expires first.
fn find_in_upkeep(name: &str, upkeep: &MemberUpkeep, now_seconds: f64, found: &mut Found) {
    if upkeep.is_backup_failing {
        found.add(Kind::Backups, format_args!("{name} has failing backups"), BAD_BACKUPS);
    }
    if upkeep.is_backup_overdue {
        found.add(Kind::Backups, format_args!("{name} has overdue backups"), BAD_BACKUPS);
    }

    let left_seconds = upkeep.certificate_expiry_seconds.map(|end| end as f64 - now_seconds);
    if let Some(left) = left_seconds.filter(|it| *it <= upkeep.certificate_warning_seconds as f64) {
        add_certificate(name, &upkeep.certificate_flag, left, found);
    }
}

fn find_in_setup(name: &str, setup: &MemberSetup, found: &mut Found) {
    setup.failed_tls_flags.iter().for_each(|flag| add_failed_reload(name, flag, found));
    if setup.would_bootstrap_alone {
        add_lone_bootstrap(name, found);
    }
}

fn add_failed_reload(name: &str, flag: &str, found: &mut Found) {
    let or_key = if flag.ends_with("cert-file") { " or its key" } else { "" };
    let or_rejected = match flag.starts_with("peer-") && flag.ends_with("cert-file") {
        true => ", or the other members would reject that certificate",
        false => "",
    };

    found.add(
        Kind::TlsReload,
        format_args!("{name} cannot load its changed TLS files: --{flag}{or_key}{or_rejected}"),
        "It would not return after a restart. Correct the files or their permissions; its log has \
         the error: docs/security.md#replace-certificates",
    );
}

fn add_lone_bootstrap(name: &str, found: &mut Found) {
    found.add(
        Kind::InitialCluster,
        format_args!(
            "{name} would form a cluster of its own after losing its data: its --initial-cluster \
             names only itself"
        ),
        "List all members in its `initial-cluster`, and restart it: \
         docs/operations/resize.md#add-a-member",
    );
}

fn add_certificate(name: &str, flag: &str, left_seconds: f64, found: &mut Found) {
    let state = match Duration::try_from_secs_f64(left_seconds).map(|left| left.as_secs() / 3600) {
        Err(_) => "has expired".to_owned(),
        Ok(0) => "expires within an hour".to_owned(),
        Ok(hours @ 1..48) => format!("expires within {} hours", hours + 1),
        Ok(hours) => format!("expires within {} days", hours / 24 + 1),
    };
    let remedy = match flag.ends_with("auto-tls") {
        true => "Delete `fixtures` in its data directory, and restart it",
        false => "Replace the file; a restart is not needed",
    };

    let cuts_off = left_seconds < 0.0 && flag.starts_with("peer-");
    found.add(
        if cuts_off { Kind::ExpiredPeerCertificate } else { Kind::Certificate },
        format_args!("{name} uses a certificate of --{flag} that {state}"),
        format!("{remedy}: docs/security.md#replace-certificates"),
    );
}
