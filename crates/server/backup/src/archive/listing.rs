//! Lists a folder of a store completely, or fails.
//!
//! The library takes a page without a token for the last one, sends `start-after` together with a
//! token, and fails at a foreign key that is no valid path. So S3 is listed here:
//!
//! ```text
//! first page                       list-type=2, start-after
//! after a page with a token        list-type=2, continuation-token
//! after a cut page without one     marker, as in version 1 of the protocol
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use http::Request;
use object_store::ObjectStore;
use object_store::aws::{AwsAuthorizer, AwsCredentialProvider};
use object_store::client::{HttpClient, HttpRequestBody};
use object_store::path::Path as ObjectPath;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;

/// What a signature of AWS escapes in a query.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// So much of a store's error is shown.
const ERROR_CHARACTERS_MAX: usize = 500;

/// The names directly in a folder.
#[derive(Debug, Default)]
pub(super) struct Listing {
    /// With their sizes in bytes.
    pub(super) files: BTreeMap<String, u64>,
    pub(super) folders: BTreeSet<String>,
}

#[derive(Debug)]
pub(super) enum Lister {
    /// For a directory, and for S3 Express, which has its own sessions and no order.
    Library(Arc<dyn ObjectStore>),
    Bucket(BucketLister),
}

#[derive(Debug)]
pub(super) struct BucketLister {
    pub(super) client: HttpClient,
    pub(super) url: String,
    pub(super) region: String,
    /// `None` if requests are not signed.
    pub(super) credentials: Option<AwsCredentialProvider>,
    pub(super) is_paid_by_requester: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Cursor {
    After(String),
    Token(String),
    Marker(String),
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Page {
    is_truncated: bool,
    next_continuation_token: String,
    next_marker: String,
    contents: Vec<Object>,
    common_prefixes: Vec<Folder>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Object {
    key: String,
    size: u64,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Folder {
    prefix: String,
}

impl Lister {
    /// Leaves out the files up to the name `after`.
    pub(super) async fn list(&self, folder: &ObjectPath, after: &str) -> Result<Listing> {
        let mut listing = match self {
            Lister::Library(store) => list_with_library(&**store, folder).await?,
            Lister::Bucket(bucket) => bucket.list(folder, after).await?,
        };

        listing.files.retain(|name, _| name.as_str() > after);
        Ok(listing)
    }
}

async fn list_with_library(store: &dyn ObjectStore, folder: &ObjectPath) -> Result<Listing> {
    let content = store.list_with_delimiter(Some(folder)).await?;
    let name = |path: &ObjectPath| path.filename().map(str::to_owned);
    let files = content.objects.iter().filter_map(|file| Some((name(&file.location)?, file.size)));

    Ok(Listing {
        files: files.collect(),
        folders: content.common_prefixes.iter().filter_map(name).collect(),
    })
}

impl BucketLister {
    async fn list(&self, folder: &ObjectPath, after: &str) -> Result<Listing> {
        let prefix: String = folder.parts().map(|part| format!("{}/", part.as_ref())).collect();
        let start = if after.is_empty() { String::new() } else { format!("{prefix}{after}") };

        let mut listing = Listing::default();
        let mut cursor = Cursor::After(start.clone());
        let mut seen = Vec::new();

        loop {
            let page = self.page(&prefix, &cursor).await?;
            listing.add(&prefix, &page);

            let Some(next) = page.next(&start) else { return Ok(listing) };
            ensure!(!seen.contains(&next), "the store repeats a page, so its list is incomplete");
            seen.push(next.clone());
            cursor = next;
        }
    }

    async fn page(&self, prefix: &str, cursor: &Cursor) -> Result<Page> {
        let (version, place) = match cursor {
            Cursor::After(key) => ("2", ("start-after", key.as_str())),
            Cursor::Token(token) => ("2", ("continuation-token", token.as_str())),
            Cursor::Marker(key) => ("", ("marker", key.as_str())),
        };
        let pairs = [("delimiter", "/"), ("list-type", version), ("prefix", prefix), place];
        let pairs = pairs.iter().filter(|(_, value)| !value.is_empty());
        let pairs =
            pairs.map(|(name, value)| format!("{name}={}", utf8_percent_encode(value, RESERVED)));
        let url = format!("{}?{}", self.url, pairs.collect::<Vec<_>>().join("&"));

        let mut request = Request::get(url).body(HttpRequestBody::empty())?;
        if let Some(credentials) = &self.credentials {
            let credential = credentials.get_credential().await?;
            AwsAuthorizer::new(&credential, "s3", &self.region)
                .with_request_payer(self.is_paid_by_requester)
                .try_authorize(&mut request, None)?;
        }

        let response = self.client.execute(request).await?;
        let status = response.status();
        let body = response.into_body().bytes().await?;
        let body = String::from_utf8_lossy(&body);

        // The page of a proxy would pass for an empty list.
        ensure!(
            status.is_success() && body.contains("ListBucketResult"),
            "{} responds with {status} instead of a list: {body:.ERROR_CHARACTERS_MAX$}",
            self.url
        );
        quick_xml::de::from_str(&body).context("read the list")
    }
}

impl Page {
    /// `start` is the key up to which nothing is needed.
    fn next(&self, start: &str) -> Option<Cursor> {
        if !self.next_continuation_token.is_empty() {
            return Some(Cursor::Token(self.next_continuation_token.clone()));
        }

        let keys = self.contents.iter().map(|object| object.key.as_str());
        let folders = self.common_prefixes.iter().map(|folder| folder.prefix.as_str());
        let last = keys.chain(folders).max().unwrap_or_default();
        let marker = if self.next_marker.is_empty() { last } else { &self.next_marker };

        self.is_truncated.then(|| Cursor::Marker(marker.max(start).to_owned()))
    }
}

impl Listing {
    fn add(&mut self, prefix: &str, page: &Page) {
        let name = |key: &str| {
            let name = key.strip_prefix(prefix).filter(|it| !it.is_empty() && !it.contains('/'));
            name.map(str::to_owned)
        };

        let files = page.contents.iter().filter_map(|it| Some((name(&it.key)?, it.size)));
        self.files.extend(files);

        let folders = page.common_prefixes.iter().filter_map(|it| it.prefix.strip_suffix('/'));
        self.folders.extend(folders.filter_map(name));
    }
}
