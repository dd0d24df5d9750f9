//! The requests for keys.

use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::range_request;

use super::KeyRange;
use crate::lease::LeaseId;

/// Reads keys.
///
/// ```
/// use metastore_client::{Get, KeyRange, SortOrder, SortTarget};
///
/// let newest = Get::range(KeyRange::prefix("jobs/"))
///     .sort(SortTarget::CreateRevision, SortOrder::Descending)
///     .limit(1);
/// ```
#[derive(Clone, Debug, PartialEq)]
#[must_use = "a request does nothing until it is sent"]
pub struct Get(pub(crate) pb::RangeRequest);

/// The order of the keys in an answer.
///
/// ```
/// use metastore_client::{Get, KeyRange, SortOrder, SortTarget};
///
/// let newest = Get::range(KeyRange::prefix("log/"))
///     .sort(SortTarget::CreateRevision, SortOrder::Descending)
///     .limit(1);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SortOrder {
    /// The smallest first.
    Ascending,
    /// The largest first.
    Descending,
}

/// What the keys are sorted by.
///
/// ```
/// use metastore_client::{Get, KeyRange, SortOrder, SortTarget};
///
/// let by_value = Get::range(KeyRange::prefix("scores/")).sort(SortTarget::Value, SortOrder::Ascending);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SortTarget {
    /// The key.
    Key,
    /// The number of changes since the key was created.
    Version,
    /// The revision in which the key was created.
    CreateRevision,
    /// The revision of the last change.
    ModRevision,
    /// The value.
    Value,
}

impl Get {
    /// Reads a single key.
    ///
    /// ```
    /// # use metastore_client::Get;
    /// let port = Get::key("settings/port");
    /// ```
    pub fn key(key: impl Into<Vec<u8>>) -> Get {
        Get::range(KeyRange::key(key))
    }

    /// Reads all keys of a range.
    ///
    /// ```
    /// # use metastore_client::{Get, KeyRange};
    /// let services = Get::range(KeyRange::prefix("services/"));
    /// ```
    pub fn range(range: KeyRange) -> Get {
        let KeyRange { key, end: range_end } = range;
        Get(pb::RangeRequest { key, range_end, ..pb::RangeRequest::default() })
    }

    /// Returns at most this many keys.
    ///
    /// ```
    /// # use metastore_client::{Get, KeyRange};
    /// let next_jobs = Get::range(KeyRange::prefix("jobs/")).limit(10);
    /// ```
    pub fn limit(mut self, count: i64) -> Get {
        self.0.limit = count;
        self
    }

    /// Reads the data as it was in this revision.
    ///
    /// ```
    /// # use metastore_client::Get;
    /// let before_the_release = Get::key("settings/features").revision(4711);
    /// ```
    pub fn revision(mut self, revision: i64) -> Get {
        self.0.revision = revision;
        self
    }

    /// The order of the answer; ascending keys by default.
    ///
    /// ```
    /// # use metastore_client::{Get, KeyRange, SortOrder, SortTarget};
    /// let last_changes_first = Get::range(KeyRange::prefix("documents/"))
    ///     .sort(SortTarget::ModRevision, SortOrder::Descending);
    /// ```
    pub fn sort(mut self, target: SortTarget, order: SortOrder) -> Get {
        let target = match target {
            SortTarget::Key => range_request::SortTarget::Key,
            SortTarget::Version => range_request::SortTarget::Version,
            SortTarget::CreateRevision => range_request::SortTarget::Create,
            SortTarget::ModRevision => range_request::SortTarget::Mod,
            SortTarget::Value => range_request::SortTarget::Value,
        };
        let order = match order {
            SortOrder::Ascending => range_request::SortOrder::Ascend,
            SortOrder::Descending => range_request::SortOrder::Descend,
        };
        (self.0.sort_target, self.0.sort_order) = (target.into(), order.into());
        self
    }

    /// Reads from a single member, which may be behind the others.
    ///
    /// ```
    /// # use metastore_client::Get;
    /// // An old logo for a moment is no problem.
    /// let logo = Get::key("assets/logo").serializable();
    /// ```
    pub fn serializable(mut self) -> Get {
        self.0.serializable = true;
        self
    }

    /// Leaves out the values.
    ///
    /// ```
    /// # use metastore_client::{Get, KeyRange};
    /// let user_names = Get::range(KeyRange::prefix("users/")).keys_only();
    /// ```
    pub fn keys_only(mut self) -> Get {
        self.0.keys_only = true;
        self
    }

    /// Returns only the number of keys.
    ///
    /// ```
    /// # use metastore_client::{Get, KeyRange};
    /// let queue_length = Get::range(KeyRange::prefix("emails/")).count_only();
    /// ```
    pub fn count_only(mut self) -> Get {
        self.0.count_only = true;
        self
    }

    /// Returns only keys whose last change is not older.
    ///
    /// ```
    /// # use metastore_client::{Get, KeyRange};
    /// let changed_since_the_backup = Get::range(KeyRange::all()).min_mod_revision(9001);
    /// ```
    pub fn min_mod_revision(mut self, revision: i64) -> Get {
        self.0.min_mod_revision = revision;
        self
    }

    /// Returns only keys whose last change is not newer.
    ///
    /// ```
    /// # use metastore_client::{Get, KeyRange};
    /// let not_used_for_long = Get::range(KeyRange::prefix("carts/")).max_mod_revision(4000);
    /// ```
    pub fn max_mod_revision(mut self, revision: i64) -> Get {
        self.0.max_mod_revision = revision;
        self
    }

    /// Returns only keys that were not created before.
    ///
    /// ```
    /// # use metastore_client::{Get, KeyRange};
    /// let new_customers = Get::range(KeyRange::prefix("customers/")).min_create_revision(9001);
    /// ```
    pub fn min_create_revision(mut self, revision: i64) -> Get {
        self.0.min_create_revision = revision;
        self
    }

    /// Returns only keys that were not created later.
    ///
    /// ```
    /// # use metastore_client::{Get, KeyRange};
    /// let first_customers = Get::range(KeyRange::prefix("customers/")).max_create_revision(500);
    /// ```
    pub fn max_create_revision(mut self, revision: i64) -> Get {
        self.0.max_create_revision = revision;
        self
    }
}

impl<R: Into<KeyRange>> From<R> for Get {
    fn from(range: R) -> Get {
        Get::range(range.into())
    }
}

/// Writes a key.
///
/// ```
/// # testkit::example!(run, client => {
/// use std::time::Duration;
///
/// use metastore_client::Put;
///
/// let lease = client.grant(Duration::from_secs(10)).await?;
/// let answer = client.put_with(Put::new("here", "yes").lease(lease.id).return_previous()).await?;
/// println!("before: {:?}", answer.previous);
/// # });
/// ```
#[derive(Clone, Debug, PartialEq)]
#[must_use = "a request does nothing until it is sent"]
pub struct Put(pub(crate) pb::PutRequest);

impl Put {
    /// Writes a value.
    ///
    /// ```
    /// # use metastore_client::Put;
    /// let text = Put::new("settings/port", "8080");
    /// let bytes = Put::new("thumbnails/7", [0x89, b'P', b'N', b'G']);
    /// ```
    pub fn new(key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) -> Put {
        let (key, value) = (key.into().into(), value.into().into());
        Put(pb::PutRequest { key, value, ..pb::PutRequest::default() })
    }

    /// Deletes the key when the lease ends.
    ///
    /// ```
    /// # use metastore_client::{LeaseId, Put};
    /// # let lease = LeaseId(7);
    /// let address = Put::new("services/payment/1", "10.0.0.7:80").lease(lease);
    /// ```
    pub fn lease(mut self, lease: LeaseId) -> Put {
        self.0.lease = lease.0;
        self
    }

    /// Returns the value that was replaced.
    ///
    /// ```
    /// # use metastore_client::Put;
    /// let rotation = Put::new("secrets/api-key", "new key").return_previous();
    /// ```
    pub fn return_previous(mut self) -> Put {
        self.0.prev_kv = true;
        self
    }

    /// Keeps the current value, and changes only the lease. The value of this request must be empty.
    ///
    /// ```
    /// # use metastore_client::{LeaseId, Put};
    /// # let new_lease = LeaseId(7);
    /// let takeover = Put::new("workers/7", "").keep_value().lease(new_lease);
    /// ```
    pub fn keep_value(mut self) -> Put {
        self.0.ignore_value = true;
        self
    }

    /// Keeps the current lease.
    ///
    /// ```
    /// # use metastore_client::Put;
    /// // The key still disappears together with its worker.
    /// let progress = Put::new("workers/7", "half done").keep_lease();
    /// ```
    pub fn keep_lease(mut self) -> Put {
        self.0.ignore_lease = true;
        self
    }
}

/// Deletes keys.
///
/// ```
/// use metastore_client::{Delete, KeyRange};
///
/// let delete = Delete::range(KeyRange::prefix("jobs/")).return_previous();
/// ```
#[derive(Clone, Debug, PartialEq)]
#[must_use = "a request does nothing until it is sent"]
pub struct Delete(pub(crate) pb::DeleteRangeRequest);

impl Delete {
    /// Deletes a single key.
    ///
    /// ```
    /// # use metastore_client::Delete;
    /// let logout = Delete::key("logins/alice");
    /// ```
    pub fn key(key: impl Into<Vec<u8>>) -> Delete {
        Delete::range(KeyRange::key(key))
    }

    /// Deletes all keys of a range.
    ///
    /// ```
    /// # use metastore_client::{Delete, KeyRange};
    /// let cleanup = Delete::range(KeyRange::prefix("uploads/unfinished/"));
    /// ```
    pub fn range(range: KeyRange) -> Delete {
        let KeyRange { key, end: range_end } = range;
        Delete(pb::DeleteRangeRequest { key, range_end, prev_kv: false })
    }

    /// Returns what was deleted.
    ///
    /// ```
    /// # use metastore_client::Delete;
    /// let redeemed = Delete::key("vouchers/SUMMER").return_previous();
    /// ```
    pub fn return_previous(mut self) -> Delete {
        self.0.prev_kv = true;
        self
    }
}

impl<R: Into<KeyRange>> From<R> for Delete {
    fn from(range: R) -> Delete {
        Delete::range(range.into())
    }
}
