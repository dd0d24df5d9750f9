//! Converts entries of etcd's database into a part of the restore of a keyspace.

use bytes::Bytes;
use etcd_files::schema::{
    AUTH, AUTH_ENABLED, AUTH_REVISION, CLUSTER, CLUSTER_VERSION, FINISHED_COMPACTION, KEY, LEASE,
    META, ROLES, SCHEDULED_COMPACTION, USERS,
};
use prost::Message;
use state::command::LeaseGrant;
use state::command::keyspace::{RestorePart, RestoredChange, RestoredRole, RestoredUser};
use state::etcd_replay::EtcdVersion;
use state::lease::LeaseRow;
use state::mvcc::history_key::{ChangeId, HistoryKey};

use super::rows::{Convert, lease_from_etcd, role_from_etcd, user_from_etcd};

/// Adds an entry, unless it is about the old cluster. Returns `None` if it is malformed.
pub fn add_to_restore(
    part: &mut RestorePart,
    bucket: &str,
    key: &[u8],
    value: Bytes,
) -> Option<()> {
    let name = || String::from_utf8(key.to_vec()).ok();
    match (bucket, key) {
        (KEY, _) => {
            let ChangeId { version, is_deletion } = HistoryKey::parse(key)?;
            part.changes.push(RestoredChange {
                main: version.main.0,
                sub: version.sub,
                is_deletion,
                record: value,
            });
        }
        (USERS, _) => {
            part.users.push(RestoredUser { name: name()?, row: row(user_from_etcd, key, &value)? })
        }
        (ROLES, _) => {
            part.roles.push(RestoredRole { name: name()?, row: row(role_from_etcd, key, &value)? })
        }
        (LEASE, _) => {
            let LeaseRow { ttl_s, .. } = row(lease_from_etcd, key, &value)?;
            part.leases.push(LeaseGrant {
                id: i64::from_be_bytes(key.try_into().ok()?),
                ttl_s,
                ttl_min_s: 0,
            });
        }
        (AUTH, AUTH_ENABLED) => part.is_auth_enabled = Some(value[..] == [1]),
        (AUTH, AUTH_REVISION) => {
            part.auth_revision = Some(u64::from_be_bytes(value[..].try_into().ok()?))
        }
        (CLUSTER, CLUSTER_VERSION) => {
            let older = EtcdVersion::parse(&value).filter(|version| *version < EtcdVersion::V3_7);
            part.source_version = older.map(|version| version.to_string());
        }
        // A compaction that was interrupted counts: etcd finishes it on its next start.
        (META, FINISHED_COMPACTION | SCHEDULED_COMPACTION) => {
            part.compacted = part.compacted.max(Some(HistoryKey::parse(&value)?.version.main.0));
        }
        _ => {}
    }
    Some(())
}

fn row<M: Message + Default>(convert: Convert, key: &[u8], value: &[u8]) -> Option<M> {
    M::decode(convert(key, value)?.value).ok()
}
