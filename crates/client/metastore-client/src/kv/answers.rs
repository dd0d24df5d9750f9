//! The answers to requests for keys.

use std::borrow::Cow;

use bytes::Bytes;
use metastore_proto::{etcdserverpb as pb, mvccpb};

use crate::lease::LeaseId;
use crate::namespace::Namespace;

/// A key with its value.
///
/// ```
/// # testkit::example!(run, client => {
/// for kv in client.get("users/alice").await?.kvs {
///     println!("{} = {}, changed {} times", kv.key_str(), kv.value_str(), kv.version);
/// }
/// # });
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyValue {
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// The revision in which the key was created.
    pub create_revision: i64,
    /// The revision of the last change.
    pub mod_revision: i64,
    /// The number of changes since the key was created, with the creation.
    pub version: i64,
    /// The lease that ends the key.
    pub lease: Option<LeaseId>,
}

impl KeyValue {
    /// The key as text. Invalid bytes are replaced.
    ///
    /// ```
    /// # testkit::example!(run, client = client_with_history => {
    /// use metastore_client::KeyRange;
    ///
    /// for kv in client.get(KeyRange::prefix("services/")).await?.kvs {
    ///     println!("{}", kv.key_str().trim_start_matches("services/"));
    /// }
    /// # });
    /// ```
    #[must_use]
    pub fn key_str(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.key)
    }

    /// The value as text. Invalid bytes are replaced.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// let answer = client.get("settings/port").await?;
    /// let port: u16 = answer.first().and_then(|kv| kv.value_str().parse().ok()).unwrap_or(8080);
    /// # });
    /// ```
    #[must_use]
    pub fn value_str(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.value)
    }

    pub(crate) fn from_message(kv: mvccpb::KeyValue, namespace: &Namespace) -> KeyValue {
        let mvccpb::KeyValue { key, value, create_revision, mod_revision, version, lease } = kv;
        let key = namespace.leave(&key).unwrap_or(key);
        let lease = (lease != 0).then_some(LeaseId(lease));
        KeyValue { key, value, create_revision, mod_revision, version, lease }
    }
}

/// The answer to a [`Get`](crate::Get).
///
/// ```
/// # testkit::example!(run, client => {
/// let answer = client.get("users/alice").await?;
/// match answer.first() {
///     Some(kv) => println!("{} at revision {}", kv.value_str(), answer.revision),
///     None => println!("there is no such user"),
/// }
/// # });
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct GetResponse {
    /// The revision of the cluster when it answered.
    pub revision: i64,
    /// The keys that were found.
    pub kvs: Vec<KeyValue>,
    /// The number of keys in the range, also those beyond the limit.
    pub count: i64,
    /// Whether the range has more keys than the answer.
    pub more: bool,
}

impl GetResponse {
    /// The first key, which is the only one if a single key was asked for.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// let is_in_maintenance = client.get("maintenance").await?.first().is_some();
    /// # });
    /// ```
    #[must_use]
    pub fn first(&self) -> Option<&KeyValue> {
        self.kvs.first()
    }

    pub(crate) fn from_message(answer: pb::RangeResponse, namespace: &Namespace) -> GetResponse {
        let pb::RangeResponse { header, kvs, more, count } = answer;
        let kvs = kvs.into_iter().map(|kv| KeyValue::from_message(kv, namespace)).collect();
        GetResponse { revision: revision(header), kvs, count, more }
    }
}

/// The answer to a [`Put`](crate::Put).
///
/// ```
/// # testkit::example!(run, client => {
/// use metastore_client::Put;
///
/// let answer = client.put_with(Put::new("users/alice", "1").return_previous()).await?;
/// println!("revision {} has replaced {:?}", answer.revision, answer.previous);
/// # });
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PutResponse {
    /// The revision that this request has created.
    pub revision: i64,
    /// What was replaced, if the request asked for it.
    pub previous: Option<KeyValue>,
}

impl PutResponse {
    pub(crate) fn from_message(answer: pb::PutResponse, namespace: &Namespace) -> PutResponse {
        let previous = answer.prev_kv.map(|kv| KeyValue::from_message(kv, namespace));
        PutResponse { revision: revision(answer.header), previous }
    }
}

/// The answer to a [`Delete`](crate::Delete).
///
/// ```
/// # testkit::example!(run, client => {
/// use metastore_client::KeyRange;
///
/// println!("{} users deleted", client.delete(KeyRange::prefix("users/")).await?.deleted);
/// # });
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeleteResponse {
    /// The revision that this request has created, or the current one if there was nothing to delete.
    pub revision: i64,
    /// The number of deleted keys.
    pub deleted: i64,
    /// What was deleted, if the request asked for it.
    pub previous: Vec<KeyValue>,
}

impl DeleteResponse {
    pub(crate) fn from_message(
        answer: pb::DeleteRangeResponse,
        namespace: &Namespace,
    ) -> DeleteResponse {
        let pb::DeleteRangeResponse { header, deleted, prev_kvs } = answer;
        let previous = prev_kvs.into_iter();
        let previous = previous.map(|kv| KeyValue::from_message(kv, namespace)).collect();
        DeleteResponse { revision: revision(header), deleted, previous }
    }
}

/// A few answers have no header.
pub(crate) fn revision(header: Option<pb::ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}
