//! Narrows a selection to the keys that the user may read, because a member rejects a range with any other key as a whole.

use metastore_proto::authpb::Permission;
use metastore_proto::etcdserverpb as pb;

use crate::backoff::admitted;
use crate::store::{Refusal, Selection, Store};
use crate::who_can;

/// At least one range of keys. They are in ascending order, and do not overlap.
#[derive(Clone, Debug)]
pub struct Readable {
    pub(crate) first: Selection,
    pub(crate) others: Vec<Selection>,
    is_narrowed: bool,
}

impl Readable {
    /// Awaits the user's `permissions` only if the member denies the whole selection. Fails if they allow no part of it.
    pub async fn find<S: Store>(
        store: &S,
        keys: Selection,
        permissions: impl Future<Output = Vec<Permission>>,
    ) -> Result<Readable, S::Error> {
        let denial = match count(store, &keys, 0).await {
            Ok(_) => return Ok(keys.into()),
            Err(error) if S::refusal(&error) == Some(Refusal::PermissionDenied) => error,
            Err(error) => return Err(error),
        };
        let mut parts = who_can::readable(&permissions.await, &keys).into_iter();
        let first = parts.next().ok_or(denial)?;
        Ok(Readable { first, others: parts.collect(), is_narrowed: true })
    }

    /// Whether a part of the selection is missing.
    pub fn is_narrowed(&self) -> bool {
        self.is_narrowed
    }

    /// A range for a request that needs any readable key.
    pub fn first(&self) -> &Selection {
        &self.first
    }
}

impl From<Selection> for Readable {
    fn from(keys: Selection) -> Readable {
        Readable { first: keys, others: Vec::new(), is_narrowed: false }
    }
}

/// The number of keys at a revision; 0 is the newest.
pub(crate) async fn count<S: Store>(
    store: &S,
    keys: &Selection,
    revision: i64,
) -> Result<usize, S::Error> {
    let request = pb::RangeRequest { revision, count_only: true, ..keys.range() };
    let response = admitted::<S, _, _>(|| store.range(request.clone())).await?;
    Ok(usize::try_from(response.count).unwrap_or(0))
}
