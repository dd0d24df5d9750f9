//! The label of a tenant's directory: an empty file whose name says whose backups these are.
//!
//! ```text
//! keyspace-cdf818194e3a8c32-7.5c09e1a7d2b4f688-shop      cluster, id of the keyspace, its random id, its name
//! keyspace-cdf818194e3a8c32-7-shop                       a keyspace without a random id
//! ```
//!
//! The catalog in the backups of `default` cannot replace it: reading that needs the key, and it lacks deleted tenants.

use std::fmt;

use member::handle::MemberHandle;
use state::catalog::Catalog;
use state::{ClusterId, KeyspaceId};

/// The beginning of the name. It sorts after the names of all backups.
pub(super) const LABEL_PREFIX: &str = "keyspace";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeyspaceLabel {
    /// The id of the whole cluster.
    pub(crate) cluster: ClusterId,
    pub(crate) id: KeyspaceId,
    random_id: u64,
    pub(crate) name: String,
}

impl KeyspaceLabel {
    /// `None` for `default`.
    pub(super) fn of(handle: &MemberHandle) -> Option<KeyspaceLabel> {
        let definition = handle.published().definition.clone()?;
        let (id, random_id) = (definition.keyspace_id(), definition.random_id);
        // The derivation is its own inverse.
        let cluster = definition.cluster_id(ClusterId(handle.header().cluster_id));
        Some(KeyspaceLabel { cluster, id, random_id, name: definition.name.clone() })
    }

    /// `None` if this is the name of another file.
    pub(super) fn parse(text: &str) -> Option<KeyspaceLabel> {
        let mut parts = text.strip_prefix(LABEL_PREFIX)?.strip_prefix('-')?.splitn(3, '-');
        let cluster = ClusterId(u64::from_str_radix(parts.next()?, 16).ok()?);
        let ids = parts.next()?;
        let (id, random_id) = ids.split_once('.').unwrap_or((ids, "0"));
        let (id, random_id) =
            (KeyspaceId(id.parse().ok()?), u64::from_str_radix(random_id, 16).ok()?);
        Some(KeyspaceLabel { cluster, id, random_id, name: parts.next()?.to_owned() })
    }

    pub(crate) fn is_serving_in(&self, catalog: &Catalog) -> bool {
        catalog.get(self.id).is_some_and(|it| it.random_id == self.random_id && !it.is_restoring)
    }

    /// The id that names the directory.
    pub(crate) fn directory(&self) -> ClusterId {
        self.cluster.of_keyspace(self.id, self.random_id)
    }
}

impl fmt::Display for KeyspaceLabel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{LABEL_PREFIX}-{:016x}-{}", self.cluster.0, self.id.0)?;
        if self.random_id != 0 {
            write!(f, ".{:016x}", self.random_id)?;
        }
        write!(f, "-{}", self.name)
    }
}
