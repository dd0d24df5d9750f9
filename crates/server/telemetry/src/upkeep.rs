//! What a member tells the others about its release, its certificates and its backups, so that each can show those of all.
//!
//! It reads the metrics, and names neither files nor keyspaces.

use std::time::UNIX_EPOCH;

use config::{Config, METASTORE_VERSION};
use metastore_proto::metastore::v1::MemberUpkeep;
use prometheus::core::Collector as _;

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
