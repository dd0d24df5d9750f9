//! Keys and values: requests, answers, and the calls that send them.
//!
//! A request is a value, so that the same [`Get`], [`Put`] and [`Delete`] are sent alone or in a [`Txn`](crate::Txn).

mod answers;
mod key_range;
mod page_source;
mod pages;
mod requests;

use metastore_proto::calls::Method;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

pub(crate) use answers::revision;
pub use answers::{DeleteResponse, GetResponse, KeyValue, PutResponse};
pub use key_range::KeyRange;
pub use pages::Pages;
pub use requests::{Delete, Get, Put, SortOrder, SortTarget};

use crate::client::Client;
use crate::connection::{Rpc, send};
use crate::error::Error;

impl Client {
    /// Reads a key, or all keys of a range.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// use metastore_client::{Get, KeyRange};
    ///
    /// let answer = client.get("greeting").await?;
    /// if let Some(kv) = answer.first() {
    ///     println!("{} since revision {}", kv.value_str(), kv.mod_revision);
    /// }
    /// let users = client.get(KeyRange::prefix("users/")).await?;
    /// let newest = client.get(Get::range(KeyRange::prefix("users/")).limit(10).keys_only()).await?;
    /// # });
    /// ```
    ///
    /// # Errors
    /// [`Error::Refused`] for a revision that is compacted or in the future, or without permission.
    pub async fn get(&self, get: impl Into<Get>) -> Result<GetResponse, Error> {
        let mut request = get.into().0;
        self.namespace.enter(&mut request.key, &mut request.range_end);
        // A member answers it alone, whether it has a leader or not.
        let rpc = Rpc::of_read(Method::Range, request.serializable);
        let answer = self.call(rpc, request, send_range).await?;
        Ok(GetResponse::from_message(answer, &self.namespace))
    }

    /// Writes a value and returns the new revision. [`Client::put_with`] has options.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// let answer = client.put("greeting", "hello").await?;
    /// println!("written in revision {}", answer.revision);
    /// # });
    /// ```
    ///
    /// # Errors
    /// If it was refused. After an error, [`Error::may_have_been_executed`] says whether the value may be written.
    pub async fn put(
        &self,
        key: impl Into<Vec<u8>>,
        value: impl Into<Vec<u8>>,
    ) -> Result<PutResponse, Error> {
        self.put_with(Put::new(key, value)).await
    }

    /// Writes a value with a lease or other options.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// use metastore_client::Put;
    ///
    /// let put = Put::new("deployments/shop", "v42").return_previous();
    /// let replaced = client.put_with(put).await?.previous;
    /// println!("a rollback needs {:?}", replaced.map(|kv| kv.value));
    /// # });
    /// ```
    ///
    /// # Errors
    /// As [`Client::put`].
    pub async fn put_with(&self, put: Put) -> Result<PutResponse, Error> {
        let mut request = put.0;
        self.namespace.enter_key(&mut request.key);
        let answer = self.call(Rpc::of(Method::Put), request, send!(KvClient.put)).await?;
        Ok(PutResponse::from_message(answer, &self.namespace))
    }

    /// Deletes a key, or all keys of a range.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// use metastore_client::KeyRange;
    ///
    /// client.delete("greeting").await?;
    /// let answer = client.delete(KeyRange::prefix("users/")).await?;
    /// println!("{} users are gone", answer.deleted);
    /// # });
    /// ```
    ///
    /// # Errors
    /// As [`Client::put`].
    pub async fn delete(&self, delete: impl Into<Delete>) -> Result<DeleteResponse, Error> {
        let mut request = delete.into().0;
        self.namespace.enter(&mut request.key, &mut request.range_end);
        let rpc = Rpc::of(Method::DeleteRange);
        let answer = self.call(rpc, request, send!(KvClient.delete_range)).await?;
        Ok(DeleteResponse::from_message(answer, &self.namespace))
    }

    /// Deletes the history before this revision. The current values remain.
    ///
    /// ```
    /// # testkit::example!(run, client = client_with_history => {
    /// // Keeps the history of the last 1,000 revisions.
    /// let newest = client.get("settings").await?.revision;
    /// client.compact(newest - 1_000).await?;
    /// # });
    /// ```
    ///
    /// # Errors
    /// [`Error::Refused`] if it is compacted already or in the future.
    pub async fn compact(&self, revision: i64) -> Result<(), Error> {
        let request = pb::CompactionRequest { revision, physical: false };
        self.call(Rpc::of(Method::Compact), request, send!(KvClient.compact)).await.map(drop)
    }
}

/// A closure in [`Client::get`] would compile the call again for each type of argument.
fn send_range(
    channel: Channel,
    request: Request<pb::RangeRequest>,
) -> impl Future<Output = Result<Response<pb::RangeResponse>, Status>> {
    send!(KvClient.range)(channel, request)
}
