//! The label of a tenant's directory: an empty file whose name says whose backups these are.
//!
//! ```text
//! keyspace-cdf818194e3a8c32-7-shop      cluster, id of the keyspace, its name
//! ```
//!
//! The catalog in the backups of `default` cannot replace it: reading that needs the key, and it lacks deleted tenants.

use std::fmt;

use member::handle::MemberHandle;
use state::{ClusterId, KeyspaceId};

/// The beginning of the name. It sorts after the names of all backups.
pub(super) const LABEL_PREFIX: &str = "keyspace";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeyspaceLabel {
    /// The id of the whole cluster.
    pub(crate) cluster: ClusterId,
    pub(crate) id: KeyspaceId,
    pub(crate) name: String,
}

impl KeyspaceLabel {
    /// `None` for `default`.
    pub(super) fn of(handle: &MemberHandle) -> Option<KeyspaceLabel> {
        let definition = handle.published().definition.clone()?;
        let id = definition.keyspace_id();
        // The derivation is its own inverse.
        let cluster = ClusterId(handle.header().cluster_id).of_keyspace(id);
        Some(KeyspaceLabel { cluster, id, name: definition.name.clone() })
    }

    /// `None` if this is the name of another file.
    pub(super) fn parse(text: &str) -> Option<KeyspaceLabel> {
        let mut parts = text.strip_prefix(LABEL_PREFIX)?.strip_prefix('-')?.splitn(3, '-');
        let cluster = ClusterId(u64::from_str_radix(parts.next()?, 16).ok()?);
        let id = KeyspaceId(parts.next()?.parse().ok()?);
        Some(KeyspaceLabel { cluster, id, name: parts.next()?.to_owned() })
    }

    /// The id that names the directory.
    pub(crate) fn directory(&self) -> ClusterId {
        self.cluster.of_keyspace(self.id)
    }
}

impl fmt::Display for KeyspaceLabel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{LABEL_PREFIX}-{:016x}-{}-{}", self.cluster.0, self.id.0, self.name)
    }
}
