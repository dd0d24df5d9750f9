//! Logs changes of the members, the version, the format level, the alarms and the keyspaces of the cluster. Every member logs them.

use std::sync::Arc;

use state::catalog::Catalog;
use state::tenant::AlarmChange;
use state::view::Tables;

/// Logs the differences.
pub(crate) fn log(old: &Tables, new: &Tables) {
    for member in new.members.iter() {
        let id = member.member_id();
        let (name, urls) = (&member.name, member.peer_urls.join(","));
        match old.members.get(id) {
            None => {
                tracing::info!(member = %id, name, urls, learner = member.is_learner, "added member");
            }
            Some(before) if before.is_learner && !member.is_learner => {
                tracing::info!(member = %id, name, "promoted member");
            }
            Some(before) if member.is_standby && !before.is_standby => {
                tracing::info!(member = %id, name, "demoted member to a standby");
            }
            Some(before) if before.peer_urls != member.peer_urls => {
                tracing::info!(member = %id, name, urls, "updated member");
            }
            Some(_) => {}
        }
    }
    for member in old.members.iter().filter(|member| new.members.get(member.member_id()).is_none())
    {
        tracing::info!(member = %member.member_id(), name = member.name, "removed member");
    }
    if let Some(version) =
        new.cluster_version.as_ref().filter(|_| new.cluster_version != old.cluster_version)
    {
        let version = version.rsplit_once('.').map_or(version.as_str(), |(minor, _)| minor);
        let verb = if old.cluster_version.is_none() { "set initial" } else { "updated" };
        tracing::info!(
            "cluster-version" = version,
            etcd = "enabled capabilities for version",
            "{verb} cluster version"
        );
    }
    if new.preferred_region != old.preferred_region {
        tracing::info!(region = new.preferred_region, "changed the preferred region");
    }
    if new.recoveries.term() != old.recoveries.term() {
        tracing::warn!(epoch = new.recoveries.epoch(), "a recovery has begun a new epoch");
    }
    if new.format_level != old.format_level {
        tracing::info!(format_level = new.format_level.0, "raised the format level");
    }
    for alarm in new.alarms.iter().filter(|alarm| !old.alarms.contains(*alarm)) {
        tracing::warn!(member = %alarm.member, alarm = %alarm.alarm, "alarm raised");
    }
    for alarm in old.alarms.iter().filter(|alarm| !new.alarms.contains(*alarm)) {
        tracing::info!(member = %alarm.member, alarm = %alarm.alarm, "alarm cleared");
    }
    if !Arc::ptr_eq(&old.catalog, &new.catalog) {
        log_keyspaces(&old.catalog, &new.catalog);
    }
}

pub(crate) fn log_tenant_alarms(AlarmChange { keyspace, old, new }: &AlarmChange) {
    for alarm in new.iter().filter(|alarm| !old.contains(alarm)) {
        tracing::warn!(keyspace, member = %alarm.member, alarm = %alarm.alarm, "alarm raised");
    }
    for alarm in old.iter().filter(|alarm| !new.contains(alarm)) {
        tracing::info!(keyspace, member = %alarm.member, alarm = %alarm.alarm, "alarm cleared");
    }
}

fn log_keyspaces(old: &Catalog, new: &Catalog) {
    for tenant in old.tenants().filter(|tenant| new.get(tenant.keyspace_id()).is_none()) {
        tracing::info!(keyspace = tenant.name, id = tenant.id, "deleted keyspace");
    }
    for tenant in new.tenants() {
        let verb = match old.get(tenant.keyspace_id()) {
            Some(before) if before == *tenant => continue,
            Some(before) if before.is_restoring => "restored",
            Some(_) => "updated",
            None if tenant.is_restoring => "began to restore",
            None => "created",
        };
        tracing::info!(keyspace = tenant.name, id = tenant.id, "{verb} keyspace");
    }
}
