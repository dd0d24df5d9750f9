//! Transactions: compare keys, then execute one of two lists of requests, all of it in one revision.

use metastore_proto::calls::Method;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::request_op::Request;
use metastore_proto::etcdserverpb::response_op::Response;

use crate::client::Client;
use crate::connection::{Rpc, send};
use crate::error::Error;
use crate::kv::{self, Delete, DeleteResponse, Get, GetResponse, KeyRange, Put, PutResponse};
use crate::lease::LeaseId;
use crate::namespace::Namespace;

/// A transaction. Without comparisons it executes the requests of [`Txn::then`].
///
/// ```
/// # testkit::example!(run, client => {
/// use metastore_client::{Compare, Get, Put, Txn};
///
/// // Creates the key if it does not exist.
/// let txn = Txn::new()
///     .when(Compare::create_revision("leader").equals(0))
///     .then(Put::new("leader", "me"))
///     .otherwise(Get::key("leader"));
/// let answer = client.txn(txn).await?;
/// if let Some(leader) = answer.get(0).and_then(|found| found.first()) {
///     println!("{} was faster", leader.value_str());
/// }
/// # });
/// ```
#[derive(Clone, Debug, Default, PartialEq)]
#[must_use = "a request does nothing until it is sent"]
pub struct Txn(pb::TxnRequest);

impl Txn {
    /// A transaction that does nothing yet.
    ///
    /// ```
    /// use metastore_client::{Get, Txn};
    ///
    /// // Both values are from the same revision.
    /// let stock = Txn::new().then(Get::key("stock/berlin")).then(Get::key("stock/paris"));
    /// ```
    pub fn new() -> Txn {
        Txn::default()
    }

    /// Adds a condition. All of them must be true.
    ///
    /// ```
    /// use metastore_client::{Compare, Put, Txn};
    ///
    /// let deploy = Txn::new()
    ///     .when(Compare::version("release/freeze").equals(0))
    ///     .when(Compare::value("builds/42").equals("passed"))
    ///     .then(Put::new("deployments/shop", "42"));
    /// ```
    pub fn when(mut self, compare: Compare) -> Txn {
        self.0.compare.push(compare.0);
        self
    }

    /// Adds a request for the case that all conditions are true.
    ///
    /// ```
    /// use metastore_client::{Put, Txn};
    ///
    /// let delivery = Txn::new()
    ///     .then(Put::new("stock/berlin", "3"))
    ///     .then(Put::new("stock/paris", "9"));
    /// ```
    pub fn then(mut self, request: impl Into<TxnOp>) -> Txn {
        self.0.success.push(request.into().0);
        self
    }

    /// Adds a request for the other case.
    ///
    /// ```
    /// use metastore_client::{Compare, Get, Put, Txn};
    ///
    /// // If somebody else has saved the document, the answer has their text.
    /// let save = Txn::new()
    ///     .when(Compare::mod_revision("documents/7").equals(17))
    ///     .then(Put::new("documents/7", "my text"))
    ///     .otherwise(Get::key("documents/7"));
    /// ```
    pub fn otherwise(mut self, request: impl Into<TxnOp>) -> Txn {
        self.0.failure.push(request.into().0);
        self
    }
}

/// A request in a transaction: a [`Get`], [`Put`], [`Delete`] or another [`Txn`].
///
/// ```
/// use metastore_client::{Delete, Put, Txn, TxnOp};
///
/// let rename: [TxnOp; 2] = [Put::new("new", "1").into(), Delete::key("old").into()];
/// let rename = rename.into_iter().fold(Txn::new(), Txn::then);
/// ```
#[derive(Clone, Debug, PartialEq)]
pub struct TxnOp(pb::RequestOp);

impl From<Get> for TxnOp {
    fn from(get: Get) -> TxnOp {
        TxnOp(pb::RequestOp { request: Some(Request::RequestRange(get.0)) })
    }
}

impl From<Put> for TxnOp {
    fn from(put: Put) -> TxnOp {
        TxnOp(pb::RequestOp { request: Some(Request::RequestPut(put.0)) })
    }
}

impl From<Delete> for TxnOp {
    fn from(delete: Delete) -> TxnOp {
        TxnOp(pb::RequestOp { request: Some(Request::RequestDeleteRange(delete.0)) })
    }
}

impl From<Txn> for TxnOp {
    fn from(txn: Txn) -> TxnOp {
        TxnOp(pb::RequestOp { request: Some(Request::RequestTxn(txn.0)) })
    }
}

/// A condition of a transaction, about one key or about all keys of a range. A key that does not exist has the
/// revisions and the version 0, and no value that is equal to anything.
///
/// ```
/// use metastore_client::{Compare, KeyRange};
///
/// let unchanged = Compare::mod_revision("settings").equals(17);
/// let has_no_old_jobs = Compare::create_revision(KeyRange::prefix("jobs/")).is_greater_than(17);
/// ```
#[derive(Clone, Debug, PartialEq)]
pub struct Compare(pb::Compare);

/// A property of a key, which becomes a [`Compare`] with a second value.
///
/// ```
/// use metastore_client::{Compare, LeaseId};
///
/// let is_new = Compare::version("jobs/7").equals(0);
/// let is_mine = Compare::lease("jobs/7").equals(LeaseId(7));
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct Property<V> {
    range: KeyRange,
    target: CompareTarget,
    value: fn(V) -> TargetUnion,
}

impl Compare {
    /// The revision of the last change.
    ///
    /// ```
    /// # use metastore_client::{Compare, KeyRange};
    /// let no_setting_is_newer = Compare::mod_revision(KeyRange::prefix("settings/")).is_less_than(18);
    /// ```
    pub fn mod_revision(keys: impl Into<KeyRange>) -> Property<i64> {
        Property { range: keys.into(), target: CompareTarget::Mod, value: TargetUnion::ModRevision }
    }

    /// The revision in which the key was created.
    ///
    /// ```
    /// # use metastore_client::Compare;
    /// // In contrast to the value, it also tells that the key was deleted and created again.
    /// let is_the_same_cart = Compare::create_revision("carts/7").equals(17);
    /// ```
    pub fn create_revision(keys: impl Into<KeyRange>) -> Property<i64> {
        let value = TargetUnion::CreateRevision;
        Property { range: keys.into(), target: CompareTarget::Create, value }
    }

    /// The number of changes since the key was created.
    ///
    /// ```
    /// # use metastore_client::Compare;
    /// let name_is_free = Compare::version("users/alice").equals(0);
    /// ```
    pub fn version(keys: impl Into<KeyRange>) -> Property<i64> {
        Property { range: keys.into(), target: CompareTarget::Version, value: TargetUnion::Version }
    }

    /// The value.
    ///
    /// ```
    /// # use metastore_client::Compare;
    /// let is_paid = Compare::value("orders/7/state").equals("paid");
    /// ```
    pub fn value(keys: impl Into<KeyRange>) -> Property<Vec<u8>> {
        let value = |value: Vec<u8>| TargetUnion::Value(value.into());
        Property { range: keys.into(), target: CompareTarget::Value, value }
    }

    /// The lease. Without a lease it is `LeaseId(0)`.
    ///
    /// ```
    /// # use metastore_client::{Compare, LeaseId};
    /// let never_expires = Compare::lease("services/payment/1").equals(LeaseId(0));
    /// ```
    pub fn lease(keys: impl Into<KeyRange>) -> Property<LeaseId> {
        let value = |lease: LeaseId| TargetUnion::Lease(lease.0);
        Property { range: keys.into(), target: CompareTarget::Lease, value }
    }
}

impl<V> Property<V> {
    /// Is equal to this value.
    ///
    /// ```
    /// # use metastore_client::Compare;
    /// let is_unchanged = Compare::mod_revision("documents/7").equals(17);
    /// ```
    pub fn equals(self, value: impl Into<V>) -> Compare {
        self.compare(CompareResult::Equal, value.into())
    }

    /// Is not equal to this value.
    ///
    /// ```
    /// # use metastore_client::Compare;
    /// let may_be_cancelled = Compare::value("orders/7/state").differs_from("shipped");
    /// ```
    pub fn differs_from(self, value: impl Into<V>) -> Compare {
        self.compare(CompareResult::NotEqual, value.into())
    }

    /// Is greater than this value.
    ///
    /// ```
    /// # use metastore_client::Compare;
    /// let exists = Compare::version("users/alice").is_greater_than(0);
    /// ```
    pub fn is_greater_than(self, value: impl Into<V>) -> Compare {
        self.compare(CompareResult::Greater, value.into())
    }

    /// Is less than this value.
    ///
    /// ```
    /// # use metastore_client::Compare;
    /// let has_attempts_left = Compare::version("logins/alice/failed").is_less_than(5);
    /// ```
    pub fn is_less_than(self, value: impl Into<V>) -> Compare {
        self.compare(CompareResult::Less, value.into())
    }

    fn compare(self, result: CompareResult, value: V) -> Compare {
        Compare(pb::Compare {
            result: result.into(),
            target: self.target.into(),
            key: self.range.key,
            range_end: self.range.end,
            target_union: Some((self.value)(value)),
        })
    }
}

/// The answer to a transaction.
///
/// ```
/// # testkit::example!(run, client => {
/// use metastore_client::{Compare, Get, Put, Txn};
///
/// let create = Txn::new()
///     .when(Compare::version("owner").equals(0))
///     .then(Put::new("owner", "alice"))
///     .otherwise(Get::key("owner"));
/// let answer = client.txn(create).await?;
/// if let Some(owner) = answer.get(0).and_then(|found| found.first()) {
///     println!("it belongs to {}", owner.value_str());
/// }
/// # });
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TxnResponse {
    /// The revision that the transaction has created, or the current one if it changed nothing.
    pub revision: i64,
    /// Whether all conditions were true.
    pub succeeded: bool,
    /// The answers to the requests that were executed.
    pub answers: Vec<TxnAnswer>,
}

/// The answer to one request of a transaction.
///
/// ```
/// # testkit::example!(run, client => {
/// use metastore_client::{Delete, Txn, TxnAnswer};
///
/// let answer = client.txn(Txn::new().then(Delete::key("a")).then(Delete::key("b"))).await?;
/// let deleted = answer.answers.iter().map(|answer| match answer {
///     TxnAnswer::Delete(answer) => answer.deleted,
///     _ => 0,
/// });
/// println!("{} keys deleted", deleted.sum::<i64>());
/// # });
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TxnAnswer {
    /// To a [`Get`].
    Get(GetResponse),
    /// To a [`Put`].
    Put(PutResponse),
    /// To a [`Delete`].
    Delete(DeleteResponse),
    /// To a [`Txn`].
    Txn(TxnResponse),
}

impl TxnResponse {
    /// The answer at this index, if it belongs to a [`Get`].
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// use metastore_client::{Get, GetResponse, Txn};
    ///
    /// let both = Txn::new().then(Get::key("price/tea")).then(Get::key("price/milk"));
    /// let answer = client.txn(both).await?;
    /// println!("milk: {:?}", answer.get(1).and_then(GetResponse::first));
    /// # });
    /// ```
    #[must_use]
    pub fn get(&self, index: usize) -> Option<&GetResponse> {
        match self.answers.get(index) {
            Some(TxnAnswer::Get(answer)) => Some(answer),
            _ => None,
        }
    }

    fn from_message(answer: pb::TxnResponse, namespace: &Namespace) -> TxnResponse {
        let pb::TxnResponse { header, succeeded, responses } = answer;
        let answers = responses.into_iter().filter_map(|response| {
            Some(match response.response? {
                Response::ResponseRange(answer) => {
                    TxnAnswer::Get(GetResponse::from_message(answer, namespace))
                }
                Response::ResponsePut(answer) => {
                    TxnAnswer::Put(PutResponse::from_message(answer, namespace))
                }
                Response::ResponseDeleteRange(answer) => {
                    TxnAnswer::Delete(DeleteResponse::from_message(answer, namespace))
                }
                Response::ResponseTxn(answer) => {
                    TxnAnswer::Txn(TxnResponse::from_message(answer, namespace))
                }
            })
        });
        let answers = answers.collect();
        TxnResponse { revision: kv::revision(header), succeeded, answers }
    }
}

impl Client {
    /// Executes a transaction.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// use metastore_client::{Compare, Delete, Put, Txn};
    ///
    /// let finish = Txn::new()
    ///     .when(Compare::version("jobs/running/7").is_greater_than(0))
    ///     .then(Delete::key("jobs/running/7"))
    ///     .then(Put::new("jobs/done/7", "12 pages"));
    /// if !client.txn(finish).await?.succeeded {
    ///     println!("another worker has finished it");
    /// }
    /// # });
    /// ```
    ///
    /// # Errors
    /// If it was refused. After an error, [`Error::may_have_been_executed`] says whether it may have changed something.
    pub async fn txn(&self, txn: Txn) -> Result<TxnResponse, Error> {
        if txn.only_reads() {
            return self.repeatable_txn(txn).await;
        }
        self.send_txn(Rpc::of(Method::Txn), txn).await
    }

    /// Executes a transaction that changes nothing if it is executed again.
    pub(crate) async fn repeatable_txn(&self, txn: Txn) -> Result<TxnResponse, Error> {
        self.send_txn(Rpc::repeatable(Method::Txn.name()), txn).await
    }

    async fn send_txn(&self, rpc: Rpc, txn: Txn) -> Result<TxnResponse, Error> {
        let mut request = txn.0;
        self.namespace.enter_txn(&mut request);
        let answer = self.call(rpc, request, send!(KvClient.txn)).await?;
        Ok(TxnResponse::from_message(answer, &self.namespace))
    }
}

impl Txn {
    fn only_reads(&self) -> bool {
        let mut requests = self.0.success.iter().chain(&self.0.failure);
        requests.all(|op| matches!(op.request, Some(Request::RequestRange(_))))
    }
}

#[test]
fn only_transactions_without_writes_may_be_repeated() {
    assert!(Txn::new().then(Get::key("a")).otherwise(Get::key("b")).only_reads());
    assert!(!Txn::new().then(Get::key("a")).otherwise(Delete::key("b")).only_reads());
    assert!(!Txn::new().then(Txn::new().then(Put::new("a", ""))).only_reads());
}
