//! Large ranges, read in parts.

use std::panic::{RefUnwindSafe, UnwindSafe};

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::stream::{BoxStream, try_unfold};
use metastore_proto::etcdserverpb as pb;

use super::page_source::{self, Page, Rest};
use super::{Get, KeyValue};
use crate::client::Client;
use crate::connection::Resumable;
use crate::error::Error;

/// Reads a range in parts, all of them in the same revision. See [`Client::pages`].
///
/// ```
/// # testkit::example!(run, pages => {
/// let mut total_bytes = 0;
/// while let Some(page) = pages.next().await? {
///     total_bytes += page.iter().map(|kv| kv.value.len()).sum::<usize>();
/// }
/// println!("the values have {total_bytes} bytes");
/// # });
/// ```
#[derive(Debug)]
pub struct Pages {
    client: Client,
    /// The request for the next part; `None` at the end.
    next: Option<pb::RangeRequest>,
    revision: i64,
    is_streamed: bool,
    rest: Option<Rest>,
    reading: Resumable<Result<Page, Error>>,
}

// Programs may rely on these traits, which tonic's stream lacks. A read takes the stream out of
// `rest`, so a panic cannot leave it there half read.
impl UnwindSafe for Pages {}
impl RefUnwindSafe for Pages {}

impl Client {
    /// Reads a range of any size in the order of its keys. Changes in the meantime have no influence on the result.
    ///
    /// A [`Get`] reads the range at another revision, or without values. Its limit and its order are ignored.
    ///
    /// ```
    /// # testkit::example!(run, client = client_with_history => {
    /// use metastore_client::KeyRange;
    ///
    /// let mut pages = client.pages(KeyRange::prefix("users/"));
    /// while let Some(users) = pages.next().await? {
    ///     println!("{} more", users.len());
    /// }
    /// # });
    /// ```
    pub fn pages(&self, get: impl Into<Get>) -> Pages {
        let Get(request) = get.into();
        let sorting = pb::RangeRequest::default();
        let next = pb::RangeRequest {
            limit: 0,
            sort_order: sorting.sort_order,
            sort_target: sorting.sort_target,
            ..request
        };
        Pages {
            client: self.clone(),
            revision: next.revision,
            next: Some(next),
            is_streamed: false,
            rest: None,
            reading: Resumable::new(),
        }
    }

    /// [`Client::pages`] with one `RangeStream` request, which saves a round trip for each page,
    /// and limits the pages by their size. After a lost connection, another stream continues.
    /// It sends single requests to etcd before 3.7, and for a filter by revision.
    ///
    /// ```
    /// # testkit::example!(run, client = client_with_history => {
    /// use metastore_client::KeyRange;
    ///
    /// let mut pages = client.get_stream(KeyRange::prefix("photos/"));
    /// while let Some(photos) = pages.next().await? {
    ///     println!("{} more", photos.len());
    /// }
    /// # });
    /// ```
    pub fn get_stream(&self, get: impl Into<Get>) -> Pages {
        Pages { is_streamed: true, ..self.pages(get) }
    }
}

impl Pages {
    /// The next keys; `None` at the end. It can be called again after an error.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// use metastore_client::KeyRange;
    ///
    /// let mut pages = client.pages(KeyRange::prefix("orders/"));
    /// while let Some(orders) = pages.next().await? {
    ///     for order in orders {
    ///         println!("{},{}", order.key_str(), order.value_str());
    ///     }
    /// }
    /// # });
    /// ```
    ///
    /// # Errors
    /// [`Error::Refused`] if the revision was compacted in the meantime.
    ///
    /// # Cancel safety
    /// It is cancel safe. The page is read in the background, and the next call returns it.
    pub async fn next(&mut self) -> Result<Option<Vec<KeyValue>>, Error> {
        let Some(request) = &self.next else { return Ok(None) };
        let read = || match self.is_streamed {
            true => {
                page_source::stream(self.client.clone(), request.clone(), self.rest.take()).boxed()
            }
            false => page_source::request(self.client.clone(), request.clone()).boxed(),
        };
        let Page { response: answer, rest } = self.reading.finish(read).await?;

        self.is_streamed = rest.is_some();
        self.rest = rest.filter(|_| answer.more);
        if self.revision <= 0 {
            self.revision = answer.revision;
        }
        self.next = match answer.kvs.last() {
            Some(last) if answer.more => {
                // The first key that can follow: the same with a zero byte.
                let key = Bytes::from([&last.key[..], &[0]].concat());
                Some(pb::RangeRequest { key, revision: self.revision, ..request.clone() })
            }
            _ => None,
        };
        Ok((!answer.kvs.is_empty()).then_some(answer.kvs))
    }

    /// The results of [`Pages::next`] as a `Stream`, which ends after an error.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// use futures_util::TryStreamExt;
    /// use metastore_client::KeyRange;
    ///
    /// let orders = client.get_stream(KeyRange::prefix("orders/")).into_stream();
    /// println!("{} orders", orders.try_concat().await?.len());
    /// # });
    /// ```
    pub fn into_stream(self) -> BoxStream<'static, Result<Vec<KeyValue>, Error>> {
        let next = |mut it: Pages| async move { Ok(it.next().await?.map(|page| (page, it))) };
        Box::pin(try_unfold(self, next))
    }

    /// The revision of all parts; 0 before the first one.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// use metastore_client::{KeyRange, Watch};
    ///
    /// let mut pages = client.pages(KeyRange::prefix("routes/"));
    /// while pages.next().await?.is_some() {}
    /// // Sees everything that has changed since the pages were read.
    /// let watch = Watch::range(KeyRange::prefix("routes/")).after(pages.revision());
    /// let watcher = client.watch(watch).await?;
    /// # });
    /// ```
    #[must_use]
    pub fn revision(&self) -> i64 {
        self.revision
    }
}

#[cfg(test)]
const _: () = {
    const fn may_cross_catch_unwind<T: UnwindSafe + RefUnwindSafe>() {}
    may_cross_catch_unwind::<Pages>();
};
