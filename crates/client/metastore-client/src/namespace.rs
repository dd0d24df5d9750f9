//! A prefix for all keys of a client, which the program does not see.
//!
//! ```text
//! get("alice") ──▶ "users/alice" ──▶ cluster
//!       "alice" ◀── "users/alice" ◀────┘
//! ```

use bytes::Bytes;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::request_op::Request;

use crate::client::Client;
use crate::kv::KeyRange;

/// The prefix; empty by default.
#[derive(Clone, Debug, Default)]
pub(crate) struct Namespace(Bytes);

impl Client {
    /// A client whose keys all have this prefix. The program sees them without it, in requests, answers and events, and cannot
    /// reach other keys. Locks and everything else in [`concurrency`](crate::concurrency) work as well. Both clients use the
    /// same connections.
    ///
    /// The namespace of a client that has one is inside of it. Users, members and leases belong to the whole cluster.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// use metastore_client::KeyRange;
    ///
    /// let shop = client.namespace("shop/");
    /// shop.put("tea", "3").await?;
    /// assert_eq!(client.get("shop/tea").await?.count, 1);
    /// assert_eq!(shop.get(KeyRange::all()).await?.kvs[0].key_str(), "tea");
    /// # });
    /// ```
    #[must_use]
    pub fn namespace(&self, prefix: impl Into<Vec<u8>>) -> Client {
        let namespace = Namespace(self.namespace.with_prefix(&prefix.into()));
        Client { connection: self.connection.clone(), namespace }
    }
}

impl Namespace {
    /// Adds the prefix to a key or a range, as they are in requests. The server refuses an empty key, also with a prefix.
    pub(crate) fn enter(&self, key: &mut Bytes, end: &mut Bytes) {
        if self.0.is_empty() || key.is_empty() {
            return;
        }
        *key = self.with_prefix(key);
        *end = match &end[..] {
            [] => Bytes::new(),
            // The end of all keys becomes that of the namespace.
            [0] => KeyRange::prefix(self.0.clone()).end,
            end => self.with_prefix(end),
        };
    }

    /// Adds the prefix to a single key.
    pub(crate) fn enter_key(&self, key: &mut Bytes) {
        self.enter(key, &mut Bytes::new());
    }

    /// Adds the prefix to all keys of a transaction.
    pub(crate) fn enter_txn(&self, txn: &mut pb::TxnRequest) {
        if self.0.is_empty() {
            return;
        }
        for compare in &mut txn.compare {
            self.enter(&mut compare.key, &mut compare.range_end);
        }
        for operation in txn.success.iter_mut().chain(&mut txn.failure) {
            match &mut operation.request {
                Some(Request::RequestRange(get)) => self.enter(&mut get.key, &mut get.range_end),
                Some(Request::RequestPut(put)) => self.enter_key(&mut put.key),
                Some(Request::RequestDeleteRange(delete)) => {
                    self.enter(&mut delete.key, &mut delete.range_end);
                }
                Some(Request::RequestTxn(txn)) => self.enter_txn(txn),
                None => {}
            }
        }
    }

    /// The key without the prefix; `None` if it is not in this namespace.
    pub(crate) fn leave(&self, key: &Bytes) -> Option<Bytes> {
        key.starts_with(&self.0).then(|| key.slice(self.0.len()..))
    }

    fn with_prefix(&self, key: &[u8]) -> Bytes {
        [&self.0[..], key].concat().into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entered(prefix: &'static [u8], range: KeyRange) -> (Bytes, Bytes) {
        let KeyRange { mut key, mut end } = range;
        Namespace(Bytes::from_static(prefix)).enter(&mut key, &mut end);
        (key, end)
    }

    #[test]
    fn ranges_stay_in_their_namespace() {
        let both = |key: &'static [u8], end: &'static [u8]| (Bytes::from(key), Bytes::from(end));
        assert_eq!(entered(b"p/", KeyRange::key("a")), both(b"p/a", b""));
        assert_eq!(entered(b"p/", KeyRange::prefix("a")), both(b"p/a", b"p/b"));
        assert_eq!(entered(b"p/", KeyRange::from_key("a")), both(b"p/a", b"p0"));
        assert_eq!(entered(b"p/", KeyRange::all()), both(b"p/\0", b"p0"));
        assert_eq!(entered(b"\xff", KeyRange::from_key("a")), both(b"\xffa", b"\0"));
        assert_eq!(entered(b"p/", KeyRange::key("")), both(b"", b""));
        assert_eq!(entered(b"", KeyRange::all()), both(b"\0", b"\0"));
    }
}
