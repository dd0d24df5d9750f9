//! A small S3 store in this process, for the requests that backups need.
//!
//! | request | answer |
//! |---|---|
//! | `GET /bucket?list-type=2&prefix=…` | keys in pages of 3, and folders with `delimiter` |
//! | `GET`, `HEAD`, `PUT`, `DELETE /bucket/key` | an object |
//! | `POST ?uploads`, `PUT ?partNumber=…`, `POST ?uploadId=…` | an object in parts |
//!
//! Requests without a signature are refused. A test can let it fail: see [`Fault`].

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt as _};
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;

pub(crate) const BUCKET: &str = "bucket";
const PAGE_KEYS: usize = 3;
/// Every object has this time.
const MODIFIED: &str = "2026-12-22T05:00:00.000Z";
const MODIFIED_IN_HEADER: &str = "Tue, 22 Dec 2026 05:00:00 GMT";

#[derive(Clone)]
pub(crate) struct S3 {
    address: SocketAddr,
    content: Arc<Mutex<Content>>,
}

/// What is wrong with the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// It has no space left.
    Full,
    /// It stores other bytes than it gets.
    Damage,
    /// It rejects an upload without a checksum.
    ObjectLock,
    /// It lets nobody replace or delete an object.
    Retention,
    /// Every download breaks off.
    BrokenDownloads,
    /// A proxy passes half of each object off as the whole.
    ShortDownloads,
    /// It does so only for the first download of each object.
    ShortFirstDownloads,
    /// Every request fails once.
    Once(Failure),
    /// Every response is late.
    Far,
    /// It receives a megabyte a second.
    SlowUplink,
    ExpiredToken,
    NoBucket,
    /// It knows only the first version of lists, which has markers.
    NoTokens,
    /// It rejects a list with both `start-after` and a token.
    OneCursor,
    /// Every page of a list is the first.
    NoPages,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    Unavailable,
    /// This and the following ones strike after the request was executed.
    LostResponse,
    BrokenBody,
    Silence,
    /// It strikes only downloads.
    ShortBody,
}

type Body = StreamBody<BoxStream<'static, io::Result<Frame<Bytes>>>>;

#[derive(Default)]
struct Content {
    fault: Option<Fault>,
    /// Objects that the fault has hit.
    faults: usize,
    objects: BTreeMap<String, Bytes>,
    /// The objects that are listed, but cannot be read.
    archived: BTreeSet<String>,
    /// The parts of objects that are not complete, by key and number.
    parts: BTreeMap<(String, u32), Bytes>,
    /// Objects that were written in parts.
    joined: usize,
    /// The requests that have failed once, and were not repeated yet.
    failed: BTreeSet<String>,
    /// The downloads that [`Fault::ShortFirstDownloads`] has hit.
    shortened: BTreeSet<String>,
    waiting_requests: usize,
    waiting_requests_max: usize,
}

impl S3 {
    /// Serves until the end of the process.
    pub(crate) fn start() -> S3 {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        // Otherwise a slow uplink would end in the buffers of this machine.
        socket2::SockRef::from(&listener).set_recv_buffer_size(128 << 10).expect("a socket");
        listener.set_nonblocking(true).expect("a socket");
        let address = listener.local_addr().expect("it is bound");
        let s3 = S3 { address, content: Arc::default() };
        let served = s3.clone();
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.expect("build a runtime").block_on(served.serve(listener));
        });
        s3
    }

    /// How programs find it.
    pub(crate) fn variables(&self) -> [(&'static str, String); 4] {
        [
            ("AWS_ENDPOINT", format!("http://{}", self.address)),
            ("AWS_REGION", "here".to_owned()),
            ("AWS_ACCESS_KEY_ID", "tester".to_owned()),
            ("AWS_SECRET_ACCESS_KEY", "secret".to_owned()),
        ]
    }

    /// Without the id of the store.
    pub(crate) fn keys(&self) -> Vec<String> {
        let content = self.content.lock().expect("nobody panics with it");
        content.objects.keys().filter(|key| !key.contains("/.store-")).cloned().collect()
    }

    /// Creates, replaces or deletes an object.
    pub(crate) fn set_object(&self, key: &str, content: Option<&'static str>) {
        let objects = &mut self.content.lock().expect("nobody panics with it").objects;
        match content {
            Some(content) => objects.insert(key.to_owned(), content.into()),
            None => objects.remove(key),
        };
    }

    /// Removes the last byte of an object.
    pub(crate) fn cut(&self, key: &str) {
        if let Some(object) =
            self.content.lock().expect("nobody panics with it").objects.get_mut(key)
        {
            object.truncate(object.len() - 1);
        }
    }

    pub(crate) fn archive(&self, key: &str) {
        self.content.lock().expect("nobody panics with it").archived.insert(key.to_owned());
    }

    /// How many objects were written in parts.
    pub(crate) fn joined(&self) -> usize {
        self.content.lock().expect("nobody panics with it").joined
    }

    /// Begins or ends a fault.
    pub(crate) fn set_fault(&self, fault: Option<Fault>) {
        let mut content = self.content.lock().expect("nobody panics with it");
        (content.fault, content.faults) = (fault, 0);
    }

    /// How many objects the present fault has hit.
    pub(crate) fn faults(&self) -> usize {
        self.content.lock().expect("nobody panics with it").faults
    }

    /// The most requests that have waited for [`Fault::Far`] at the same time.
    pub(crate) fn waiting_requests_max(&self) -> usize {
        self.content.lock().expect("nobody panics with it").waiting_requests_max
    }

    async fn serve(self, listener: std::net::TcpListener) {
        let listener = TcpListener::from_std(listener).expect("a socket");
        loop {
            let (stream, _) = listener.accept().await.expect("a connection");
            let s3 = self.clone();
            let service = service_fn(move |request| {
                let s3 = s3.clone();
                async move { s3.answer_or_fail(request).await }
            });
            let connection = hyper::server::conn::http1::Builder::new()
                .serve_connection(TokioIo::new(stream), service);
            // A killed client breaks its connection.
            tokio::spawn(async { drop(connection.await) });
        }
    }

    async fn answer_or_fail(&self, request: Request<Incoming>) -> io::Result<Response<Body>> {
        let fault = self.content.lock().expect("nobody panics with it").fault_of(&request);
        let range = request.headers().get("range").cloned();
        let response = match fault {
            Some(Fault::Once(Failure::Unavailable)) => {
                reject(request, StatusCode::SERVICE_UNAVAILABLE).await
            }
            Some(Fault::ObjectLock) => reject(request, StatusCode::BAD_REQUEST).await,
            Some(Fault::ExpiredToken | Fault::Retention) => {
                reject(request, StatusCode::FORBIDDEN).await
            }
            Some(Fault::NoBucket) => reject(request, StatusCode::NOT_FOUND).await,
            _ => self.answer(request, fault == Some(Fault::SlowUplink)).await,
        };

        let (mut head, body) = response.into_parts();
        let mut body = body.collect().await.expect("it is in memory").to_bytes();
        if let Some(range) = range {
            let range = &range.to_str().expect("text")["bytes=".len()..];
            let content_range = format!("bytes {range}/{}", body.len());
            head.headers.insert("content-range", content_range.parse().expect("a header"));
            head.status = StatusCode::PARTIAL_CONTENT;
            body = body
                .split_off(range.split_once('-').expect("a range").0.parse().expect("a number"));
        }

        let mut length = body.len();
        match fault {
            Some(Fault::Once(Failure::LostResponse)) => return Err(io::Error::other("a fault")),
            Some(Fault::Once(Failure::Silence)) => std::future::pending().await,
            Some(Fault::Once(Failure::BrokenBody) | Fault::BrokenDownloads) => {
                body.truncate(length / 2)
            }
            Some(
                Fault::ShortDownloads
                | Fault::ShortFirstDownloads
                | Fault::Once(Failure::ShortBody),
            ) => {
                length /= 2;
                body.truncate(length);
            }
            Some(Fault::Far) => {
                tokio::time::sleep(Duration::from_millis(100)).await;
                self.content.lock().expect("nobody panics with it").waiting_requests -= 1;
            }
            _ => {}
        }

        // Only a body that is shorter than its length reaches the error, after it has been sent.
        head.headers.insert("content-length", length.into());
        let broken = stream::once(async {
            tokio::time::sleep(Duration::from_millis(20)).await;
            Err(io::Error::other("a fault"))
        });
        let broken = broken.take(usize::from(body.len() < length));
        let frames = stream::iter([Ok(Frame::data(body))]).chain(broken);
        Ok(Response::from_parts(head, StreamBody::new(frames.boxed())))
    }

    async fn answer(&self, request: Request<Incoming>, is_slow: bool) -> Response<Full<Bytes>> {
        let (head, mut frames) = request.into_parts();
        let mut body = Vec::new();
        while let Some(frame) = frames.frame().await {
            let Ok(frame) = frame else { return status(StatusCode::BAD_REQUEST) };
            let data = frame.into_data().unwrap_or_default();
            if is_slow {
                tokio::time::sleep(Duration::from_micros(data.len() as u64)).await;
            }
            body.extend_from_slice(&data);
        }

        let signature = head.headers.get("authorization").and_then(|value| value.to_str().ok());
        if !signature.is_some_and(|text| text.starts_with("AWS4-HMAC-SHA256 Credential=tester/")) {
            return status(StatusCode::FORBIDDEN);
        }
        let query: BTreeMap<String, String> =
            url::form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes())
                .into_owned()
                .collect();
        let path = head.uri.path().trim_start_matches('/').trim_end_matches('/');
        let mut content = self.content.lock().expect("nobody panics with it");
        match path.split_once('/') {
            None if path == BUCKET => content.list(&query),
            Some((BUCKET, key)) => content.object(&head.method, key, &query, body.into()),
            _ => status(StatusCode::NOT_FOUND),
        }
    }
}

impl Content {
    fn fault_of(&mut self, request: &Request<Incoming>) -> Option<Fault> {
        let line = format!("{} {}", request.method(), request.uri());
        let strikes = match self.fault? {
            Fault::Full | Fault::Damage => false,
            Fault::NoTokens | Fault::OneCursor | Fault::NoPages => false,
            Fault::SlowUplink | Fault::ExpiredToken | Fault::NoBucket => true,
            Fault::ObjectLock => {
                line.starts_with("PUT") && !request.headers().contains_key("x-amz-checksum-sha256")
            }
            Fault::Retention => {
                let key = request.uri().path().trim_start_matches(&format!("/{BUCKET}/"));
                [Method::PUT, Method::DELETE].contains(request.method())
                    && self.objects.contains_key(key)
            }
            Fault::BrokenDownloads | Fault::ShortDownloads => {
                line.starts_with("GET") && !line.contains('?')
            }
            Fault::ShortFirstDownloads => {
                line.starts_with("GET") && !line.contains('?') && self.shortened.insert(line)
            }
            Fault::Once(Failure::ShortBody) if line.contains('?') => false,
            Fault::Once(_) => !self.failed.remove(&line) && self.failed.insert(line),
            Fault::Far => {
                self.waiting_requests += 1;
                self.waiting_requests_max = self.waiting_requests_max.max(self.waiting_requests);
                true
            }
        };

        self.faults += usize::from(strikes);
        self.fault.filter(|_| strikes)
    }

    fn list(&self, query: &BTreeMap<String, String>) -> Response<Full<Bytes>> {
        let text = |name| query.get(name).map_or("", String::as_str);
        let cursors = [text("marker"), text("start-after"), text("continuation-token")];
        let after = match self.fault {
            Some(Fault::OneCursor) if !cursors[1..].contains(&"") => {
                return status(StatusCode::BAD_REQUEST);
            }
            Some(Fault::NoTokens) => text("marker"),
            Some(Fault::NoPages) => "",
            _ => cursors.into_iter().max().unwrap_or_default(),
        };

        // A folder has no size.
        let prefix = text("prefix");
        let entries = self.objects.iter().filter_map(|(key, object)| {
            let slash = key.strip_prefix(prefix)?.find('/').filter(|_| text("delimiter") == "/");
            let folder = slash.map(|at| (&key[..=prefix.len() + at], None));
            Some(folder.unwrap_or((key, Some(object.len()))))
        });
        let entries: BTreeMap<_, _> = entries.filter(|(name, _)| *name > after).collect();

        let is_cut = entries.len() > PAGE_KEYS;
        let mut xml = format!("<ListBucketResult><IsTruncated>{is_cut}</IsTruncated>");
        for (name, size) in entries.iter().take(PAGE_KEYS) {
            let time = format!("<LastModified>{MODIFIED}</LastModified>");
            xml += &match size {
                Some(size) => {
                    format!("<Contents><Key>{name}</Key><Size>{size}</Size>{time}</Contents>")
                }
                None => format!("<CommonPrefixes><Prefix>{name}</Prefix></CommonPrefixes>"),
            };
        }

        let has_token = is_cut && !matches!(self.fault, Some(Fault::NoTokens | Fault::NoPages));
        if let Some(last) = entries.keys().nth(PAGE_KEYS - 1).filter(|_| has_token) {
            write!(xml, "<NextContinuationToken>{last}</NextContinuationToken>").expect("a string");
        }
        Response::new(Full::from(xml + "</ListBucketResult>"))
    }

    fn object(
        &mut self,
        method: &Method,
        key: &str,
        query: &BTreeMap<String, String>,
        mut body: Bytes,
    ) -> Response<Full<Bytes>> {
        let key = key.to_owned();
        let is_upload = *method == Method::PUT && !body.is_empty();
        if matches!(self.fault, Some(Fault::Full | Fault::Damage)) && is_upload {
            self.faults += 1;
            if self.fault == Some(Fault::Full) {
                return status(StatusCode::FORBIDDEN);
            }

            let mut bytes = body.to_vec();
            bytes[100] ^= 1;
            body = bytes.into();
        }
        match *method {
            Method::PUT => {
                match query.get("partNumber") {
                    Some(number) => {
                        let number = number.parse().expect("a number");
                        self.parts.insert((key, number), body);
                    }
                    None => drop(self.objects.insert(key, body)),
                }
                found(Bytes::new())
            }
            Method::POST if query.contains_key("uploads") => {
                let xml = "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>";
                Response::new(Full::from(xml))
            }
            _ if query.contains_key("uploadId") && self.parts.keys().all(|(of, _)| *of != key) => {
                status(StatusCode::NOT_FOUND)
            }
            Method::POST => {
                let parts = std::mem::take(&mut self.parts);
                let (parts, others) = parts.into_iter().partition(|((of, _), _)| *of == key);
                self.parts = others;
                let parts: BTreeMap<(String, u32), Bytes> = parts;
                let parts: Vec<Bytes> = parts.into_values().collect();
                self.objects.insert(key, parts.concat().into());
                self.joined += 1;
                let xml =
                    "<CompleteMultipartUploadResult><ETag>1</ETag></CompleteMultipartUploadResult>";
                Response::new(Full::from(xml))
            }
            Method::DELETE => {
                self.objects.remove(&key);
                status(StatusCode::NO_CONTENT)
            }
            Method::GET if self.archived.contains(&key) => {
                let xml = Full::from("<Error><Code>InvalidObjectState</Code></Error>");
                Response::builder().status(StatusCode::FORBIDDEN).body(xml).expect("a valid head")
            }
            // The library sends no body after HEAD.
            _ => self
                .objects
                .get(&key)
                .map_or_else(|| status(StatusCode::NOT_FOUND), |object| found(object.clone())),
        }
    }
}

async fn reject(request: Request<Incoming>, code: StatusCode) -> Response<Full<Bytes>> {
    let _ = request.into_body().collect().await;
    status(code)
}

fn status(status: StatusCode) -> Response<Full<Bytes>> {
    Response::builder().status(status).body(Full::default()).expect("a valid head")
}

fn found(body: Bytes) -> Response<Full<Bytes>> {
    let response =
        Response::builder().header("etag", "1").header("last-modified", MODIFIED_IN_HEADER);
    response.body(Full::new(body)).expect("a valid head")
}
