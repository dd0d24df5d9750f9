//! Many keys in one request.
//!
//! ```text
//! BatchPut ──▶ metastore.v1.Batch ──▶ one answer
//!     └─ the cluster is etcd ──▶ a transaction, or one request for each key
//! ```
//!
//! A request costs more than a key, for the client and for the cluster. So a program that writes many keys is several times
//! as fast with batches.

mod with_etcd;

use bytes::Bytes;
use metastore_proto::calls::Method;
use metastore_proto::metastore::v1 as batch_pb;
use metastore_proto::metastore::v1::batch_client::BatchClient;
use tonic::{Code, Status};

use crate::client::Client;
use crate::connection::{Rpc, error_of, send};
use crate::error::{Error, Reason};
use crate::kv::{GetResponse, Put, revision};

/// Writes many keys. See [`Client::batch_put`].
///
/// ```
/// use metastore_client::{BatchPut, Put};
///
/// let sensors = (1..=500).map(|number| Put::new(format!("sensors/{number}"), "21.5"));
/// let batch = BatchPut::new(sensors);
/// ```
#[derive(Clone, Debug, PartialEq)]
#[must_use = "a request does nothing until it is sent"]
pub struct BatchPut(batch_pb::BatchPutRequest);

/// Reads many keys. See [`Client::batch_get`].
///
/// ```
/// use metastore_client::BatchGet;
///
/// let batch = BatchGet::new((1..=500).map(|number| format!("sensors/{number}"))).revision(4711);
/// ```
#[derive(Clone, Debug, PartialEq)]
#[must_use = "a request does nothing until it is sent"]
pub struct BatchGet(batch_pb::BatchGetRequest);

/// Deletes many keys. See [`Client::batch_delete`].
///
/// ```
/// use metastore_client::BatchDelete;
///
/// let both_or_none = BatchDelete::new(["users/alice", "emails/alice"]).atomic();
/// ```
#[derive(Clone, Debug, PartialEq)]
#[must_use = "a request does nothing until it is sent"]
pub struct BatchDelete(batch_pb::BatchDeleteRequest);

impl BatchPut {
    /// Writes each of these keys in a revision of its own. Some can succeed while others are refused. Each key may occur only once.
    ///
    /// ```
    /// # use metastore_client::{BatchPut, Put};
    /// let table = "tea,3\nmilk,1";
    /// let prices = table.lines().filter_map(|line| line.split_once(','));
    /// let batch = BatchPut::new(prices.map(|(name, price)| Put::new(name, price)));
    /// ```
    pub fn new(puts: impl IntoIterator<Item = Put>) -> BatchPut {
        let puts = puts.into_iter().map(|put| put.0).collect();
        BatchPut(batch_pb::BatchPutRequest { puts, atomic: false })
    }

    /// Writes all keys in one revision, or none.
    ///
    /// ```
    /// # use metastore_client::{BatchPut, Put};
    /// let switch = [Put::new("traffic/blue", "0"), Put::new("traffic/green", "100")];
    /// let batch = BatchPut::new(switch).atomic();
    /// ```
    pub fn atomic(mut self) -> BatchPut {
        self.0.atomic = true;
        self
    }
}

impl BatchGet {
    /// Reads these keys.
    ///
    /// ```
    /// # use metastore_client::BatchGet;
    /// let prices = BatchGet::new(["price/tea", "price/milk"]);
    /// ```
    pub fn new<K: Into<Vec<u8>>>(keys: impl IntoIterator<Item = K>) -> BatchGet {
        let keys = bytes_of(keys);
        BatchGet(batch_pb::BatchGetRequest { keys, revision: 0, serializable: false })
    }

    /// Reads the keys as they were in this revision.
    ///
    /// ```
    /// # use metastore_client::BatchGet;
    /// let stock_at_closing_time = BatchGet::new(["stock/berlin", "stock/paris"]).revision(4711);
    /// ```
    pub fn revision(mut self, revision: i64) -> BatchGet {
        self.0.revision = revision;
        self
    }

    /// Reads the keys from a single member, which may be behind the others.
    ///
    /// ```
    /// # use metastore_client::BatchGet;
    /// let thumbnails = BatchGet::new(["thumbnails/7", "thumbnails/8"]).serializable();
    /// ```
    pub fn serializable(mut self) -> BatchGet {
        self.0.serializable = true;
        self
    }
}

impl BatchDelete {
    /// Deletes each of these keys in a revision of its own.
    ///
    /// ```
    /// # use metastore_client::BatchDelete;
    /// let sold = BatchDelete::new([17, 23].map(|seat| format!("seats/free/{seat}")));
    /// ```
    pub fn new<K: Into<Vec<u8>>>(keys: impl IntoIterator<Item = K>) -> BatchDelete {
        BatchDelete(batch_pb::BatchDeleteRequest { keys: bytes_of(keys), atomic: false })
    }

    /// Deletes all keys in one revision, or none.
    ///
    /// ```
    /// # use metastore_client::BatchDelete;
    /// let account = BatchDelete::new(["users/bob", "passwords/bob"]).atomic();
    /// ```
    pub fn atomic(mut self) -> BatchDelete {
        self.0.atomic = true;
        self
    }
}

fn bytes_of<K: Into<Vec<u8>>>(keys: impl IntoIterator<Item = K>) -> Vec<Bytes> {
    keys.into_iter().map(|key| key.into().into()).collect()
}

/// The answer to a [`BatchPut`] or a [`BatchDelete`].
///
/// ```
/// # testkit::example!(run, client => {
/// use metastore_client::{BatchPut, Put};
///
/// let stock = (1..=1000).map(|number| Put::new(format!("stock/{number}"), "7"));
/// let answer = client.batch_put(BatchPut::new(stock)).await?;
/// for refused in answer.results.iter().filter_map(|result| result.as_ref().err()) {
///     println!("one of {} keys was not written: {refused}", answer.results.len());
/// }
/// # });
/// ```
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct BatchResponse {
    /// The revision of an atomic batch, or that of the cluster after the others.
    pub revision: i64,
    /// The number of keys that were written or deleted.
    pub changed: i64,
    /// For each key the revision of its change, or why it failed, in the order of the request. Empty for an atomic batch.
    pub results: Vec<Result<i64, Error>>,
}

impl BatchResponse {
    fn from_message(answer: batch_pb::BatchResponse) -> BatchResponse {
        let batch_pb::BatchResponse { header, changed, results } = answer;
        let result = |result: batch_pb::BatchResult| match Code::from(result.code) {
            Code::Ok => Ok(result.revision),
            code => Err(error_of(Status::new(code, result.message))),
        };
        let results = results.into_iter().map(result).collect();
        BatchResponse { revision: revision(header), changed, results }
    }
}

impl Client {
    /// Writes up to 10,000 keys with one request.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// use metastore_client::{BatchPut, Put};
    ///
    /// let prices = [("tea", "3"), ("milk", "1")].map(|(name, price)| Put::new(name, price));
    /// let answer = client.batch_put(BatchPut::new(prices)).await?;
    /// for result in answer.results {
    ///     println!("written in revision {}", result?);
    /// }
    /// # });
    /// ```
    ///
    /// etcd has no batches. There the client sends a transaction for an atomic batch, whose size etcd limits to 128 keys unless it is
    /// configured otherwise, and a request for each key of the others.
    ///
    /// # Errors
    /// If all keys were refused together. After an error, [`Error::may_have_been_executed`] says whether some may be written.
    ///
    /// # Cancel safety
    /// If it is cancelled, each key may still be changed, at most once. An atomic batch changes all
    /// or none.
    pub async fn batch_put(&self, batch: BatchPut) -> Result<BatchResponse, Error> {
        let mut request = batch.0.clone();
        request.puts.iter_mut().for_each(|put| self.namespace.enter_key(&mut put.key));
        let sent = self.call(Rpc::of(Method::BatchPut), request, send!(BatchClient.batch_put));
        match sent.await {
            Err(error) if is_without_batches(&error) => self.put_each(batch).await,
            answer => answer.map(BatchResponse::from_message),
        }
    }

    /// Deletes up to 10,000 keys with one request. With etcd it does the same as [`Client::batch_put`].
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// use metastore_client::BatchDelete;
    ///
    /// let expired = ["carts/17", "carts/23"];
    /// let answer = client.batch_delete(BatchDelete::new(expired)).await?;
    /// println!("{} of {} carts were still there", answer.changed, expired.len());
    /// # });
    /// ```
    ///
    /// # Errors
    /// As [`Client::batch_put`].
    ///
    /// # Cancel safety
    /// If it is cancelled, each key may still be changed, at most once. An atomic batch changes all
    /// or none.
    pub async fn batch_delete(&self, batch: BatchDelete) -> Result<BatchResponse, Error> {
        let mut request = batch.0.clone();
        request.keys.iter_mut().for_each(|key| self.namespace.enter_key(key));
        let rpc = Rpc::of(Method::BatchDelete);
        match self.call(rpc, request, send!(BatchClient.batch_delete)).await {
            Err(error) if is_without_batches(&error) => self.delete_each(batch).await,
            answer => answer.map(BatchResponse::from_message),
        }
    }

    /// Reads up to 10,000 keys with one request, all in the same revision. The answer has those that exist, in the order of the
    /// request. From etcd, the client reads them in several transactions.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// use metastore_client::BatchGet;
    ///
    /// let cart = ["price/tea", "price/milk"];
    /// for kv in client.batch_get(BatchGet::new(cart)).await?.kvs {
    ///     println!("{} costs {}", kv.key_str(), kv.value_str());
    /// }
    /// # });
    /// ```
    ///
    /// # Errors
    /// As [`Client::get`].
    ///
    /// # Cancel safety
    /// It is cancel safe.
    pub async fn batch_get(&self, batch: BatchGet) -> Result<GetResponse, Error> {
        let mut request = batch.0.clone();
        request.keys.iter_mut().for_each(|key| self.namespace.enter_key(key));
        let rpc = Rpc::of_read(Method::BatchGet, request.serializable);
        match self.call(rpc, request, send!(BatchClient.batch_get)).await {
            Err(error) if is_without_batches(&error) => self.get_in_parts(batch).await,
            answer => answer.map(|answer| GetResponse::from_message(answer, &self.namespace)),
        }
    }
}

/// Whether the member does not know batches: it is one of etcd.
fn is_without_batches(error: &Error) -> bool {
    matches!(error, Error::Refused { reason: Reason::Other, message }
        if message == "unknown service metastore.v1.Batch")
}
