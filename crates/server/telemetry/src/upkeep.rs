//! What a member tells the others about its release, its certificates, its backups and its
//! `--initial-cluster`, so that each can show those of all.
//!
//! It reads the metrics, and names neither files nor keyspaces.

use std::time::UNIX_EPOCH;

use config::{Config, METASTORE_VERSION};
use metastore_proto::metastore::v1::{MemberSetup, MemberUpkeep};
use prometheus::core::Collector as _;
use state::MemberId;
use state::view::Tables;

use crate::metrics::METRICS;

pub fn own(config: &Config) -> MemberUpkeep {
    let expiry = |flag: &str| {
        u64::try_from(METRICS.certificate_expiry.with_label_values(&[flag]).get()).unwrap_or(0)
    };
    let families = METRICS.certificate_expiry.collect();
    let labels = families.iter().flat_map(|it| it.get_metric()).flat_map(|it| it.get_label());
    let first_flag = labels.map(|label| label.value()).min_by_key(|&flag| (expiry(flag), flag));
    let now_seconds = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    let backups = METRICS.keyspace_backups.most_overdue(usize::MAX);
    MemberUpkeep {
        version: METASTORE_VERSION.to_owned(),
        certificate_expiry_seconds: first_flag.map(expiry),
        certificate_flag: first_flag.unwrap_or_default().to_owned(),
        certificate_warning_seconds: config.diagnosis.certificate_notice.as_secs(),
        has_backup_store: config.backup.is_some(),
        backup_age_seconds: backups.iter().map(|it| now_seconds.saturating_sub(it.seconds)).max(),
        is_backup_failing: METRICS.backups_failing.get() > 0,
        is_backup_overdue: METRICS.backups_overdue.get() > 0,
    }
}

pub fn own_setup(config: &Config, tables: &Tables, member: MemberId) -> MemberSetup {
    MemberSetup {
        id: member.0,
        failed_tls_flags: failed_tls_flags(),
        would_bootstrap_alone: would_bootstrap_alone(config, tables, member),
    }
}

fn failed_tls_flags() -> Vec<String> {
    let has_failed = |flag: &&str| METRICS.tls_reload_failed.with_label_values(&[flag]).get() > 0;
    let families = METRICS.tls_reload_failed.collect();
    let labels = families.iter().flat_map(|it| it.get_metric()).flat_map(|it| it.get_label());

    let mut flags: Vec<String> =
        labels.map(|label| label.value()).filter(has_failed).map(str::to_owned).collect();
    flags.sort();
    flags
}

/// Whether this member would form a second cluster after losing its data. Learners do not count,
/// because their cluster cannot go on without its only voter.
pub fn would_bootstrap_alone(config: &Config, tables: &Tables, member: MemberId) -> bool {
    let has_other_voter = tables.members.iter().any(|it| !it.is_learner && it.id != member.0);
    has_other_voter && config.bootstraps_alone()
}
