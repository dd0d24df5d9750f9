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
use std::convert::Infallible;
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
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
}

#[derive(Default)]
struct Content {
    fault: Option<Fault>,
    /// Objects that the fault has hit.
    faults: usize,
    objects: BTreeMap<String, Bytes>,
    /// The parts of objects that are not complete, by key and number.
    parts: BTreeMap<(String, u32), Bytes>,
    /// Objects that were written in parts.
    joined: usize,
}

impl S3 {
    /// Serves until the end of the process.
    pub(crate) fn start() -> S3 {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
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

    pub(crate) fn keys(&self) -> Vec<String> {
        self.content.lock().expect("nobody panics with it").objects.keys().cloned().collect()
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

    async fn serve(self, listener: std::net::TcpListener) {
        let listener = TcpListener::from_std(listener).expect("a socket");
        loop {
            let (stream, _) = listener.accept().await.expect("a connection");
            let s3 = self.clone();
            let service = service_fn(move |request| {
                let s3 = s3.clone();
                async move { Ok::<_, Infallible>(s3.answer(request).await) }
            });
            let connection = hyper::server::conn::http1::Builder::new()
                .serve_connection(TokioIo::new(stream), service);
            // A killed client breaks its connection.
            tokio::spawn(async { drop(connection.await) });
        }
    }

    async fn answer(&self, request: Request<Incoming>) -> Response<Full<Bytes>> {
        let (head, body) = request.into_parts();
        let Ok(body) = body.collect().await else { return status(StatusCode::BAD_REQUEST) };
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
            Some((BUCKET, key)) => content.object(&head.method, key, &query, body.to_bytes()),
            _ => status(StatusCode::NOT_FOUND),
        }
    }
}

impl Content {
    fn list(&self, query: &BTreeMap<String, String>) -> Response<Full<Bytes>> {
        let text = |name| query.get(name).map_or("", String::as_str);
        let after = text("start-after").max(text("continuation-token"));
        let (prefix, has_folders) = (text("prefix"), text("delimiter") == "/");
        let mut xml = "<ListBucketResult>".to_owned();
        let (mut folders, mut last, mut count) = (BTreeSet::new(), "", 0);
        let keys = self.objects.iter().filter(|(key, _)| key.starts_with(prefix));
        for (key, object) in keys.filter(|(key, _)| key.as_str() > after) {
            if let Some((folder, _)) = key[prefix.len()..].split_once('/').filter(|_| has_folders) {
                folders.insert(format!("{prefix}{folder}/"));
                continue;
            }
            if count == PAGE_KEYS {
                let token = format!("<NextContinuationToken>{last}</NextContinuationToken>");
                xml.push_str(&token);
                break;
            }
            (last, count) = (key, count + 1);
            write!(
                xml,
                "<Contents><Key>{key}</Key><Size>{}</Size><LastModified>{MODIFIED}</LastModified></Contents>",
                object.len()
            )
            .expect("a string");
        }
        for folder in folders {
            write!(xml, "<CommonPrefixes><Prefix>{folder}</Prefix></CommonPrefixes>")
                .expect("a string");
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
        if let Some(fault) = self.fault.filter(|_| *method == Method::PUT) {
            self.faults += 1;
            match fault {
                Fault::Full => return status(StatusCode::FORBIDDEN),
                Fault::Damage => {
                    let mut bytes = body.to_vec();
                    bytes[100] ^= 1;
                    body = bytes.into();
                }
            }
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
            // The library sends no body after HEAD.
            _ => self
                .objects
                .get(&key)
                .map_or_else(|| status(StatusCode::NOT_FOUND), |object| found(object.clone())),
        }
    }
}

fn status(status: StatusCode) -> Response<Full<Bytes>> {
    Response::builder().status(status).body(Full::default()).expect("a valid head")
}

fn found(body: Bytes) -> Response<Full<Bytes>> {
    let response =
        Response::builder().header("etag", "1").header("last-modified", MODIFIED_IN_HEADER);
    response.body(Full::new(body)).expect("a valid head")
}
