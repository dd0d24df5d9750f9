//! Asks the peer port of an etcd. That needs the certificate of a member, and no login.
//!
//! ```text
//! GET /members/hashkv  {"revision":17}   ─▶   {"header":{"revision":20},"hash":3721402,"compact_revision":-1}
//! GET /members                           ─▶   its cluster, and whether a proxy has passed the response on
//! ```
//!
//! The callers limit the time.

use anyhow::{Context as _, Result, bail};
use config::Url;
use futures_util::future::BoxFuture;
use http::{Request, StatusCode, header};
use peer_dial::Dialer;
use replication::comparison::HistoryHash;
use serde::Deserialize;
use state::ClusterId;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::headers::CLUSTER;
use super::reports::{MEMBERS_PATH, read_report};
use super::requests::{get_once, read_body, send_body_once};

const HASH_PATH: &str = "/members/hashkv";

/// Bytes of a response: a hash, or the error page of a proxy.
const RESPONSE_BYTES_MAX: usize = 64 << 10;

/// The first bytes of an HTTP/2 client, with empty settings.
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const SETTINGS_FRAME: u8 = 4;

/// What etcd says about a revision.
#[derive(Debug)]
pub enum HashResponse {
    /// With the newest revision of that etcd.
    Hash(HistoryHash, i64),
    /// It has compacted the revision, or has not reached it.
    NoRevision,
    /// Early releases of etcd 3.4 lack the route, and so does MetaStore.
    NoRoute,
}

/// Go leaves out zeros.
#[derive(Deserialize)]
struct HashJson {
    header: HeaderJson,
    #[serde(default)]
    hash: u32,
    #[serde(default)]
    compact_revision: i64,
}

#[derive(Deserialize)]
struct HeaderJson {
    revision: i64,
}

/// Asks for the hash up to `revision`, or up to the newest one for 0. etcd reads all its data for it, and commits nothing meanwhile.
///
/// # Errors
/// No etcd of this cluster responds.
pub fn hash<'a>(
    dialer: &'a Dialer,
    url: &'a Url,
    cluster: ClusterId,
    revision: i64,
) -> BoxFuture<'a, Result<HashResponse>> {
    Box::pin(async move {
        let cluster = format!("{:x}", cluster.0);
        let request = Request::get(HASH_PATH).header(CLUSTER, &cluster);
        let body = format!(r#"{{"revision":{revision}}}"#).into();
        let is_closed = |error: &anyhow::Error| {
            error.downcast_ref::<hyper::Error>().is_some_and(hyper::Error::is_incomplete_message)
        };
        let (head, body) = match send_body_once(dialer, url, request, body).await {
            // etcd 3.4 closes the connection instead of saying that it lacks the revision.
            Err(error) if revision != 0 && is_closed(&error) => {
                return Ok(HashResponse::NoRevision);
            }
            response => response?.into_parts(),
        };
        let body = read_body(body, RESPONSE_BYTES_MAX).await?;
        let text = String::from_utf8_lossy(&body);
        Ok(match head.status {
            // Older releases do not check the header of the request.
            StatusCode::OK if head.headers.get(CLUSTER).is_some_and(|id| *id != cluster) => {
                bail!("it belongs to another cluster")
            }
            StatusCode::OK => {
                let HashJson { header, hash, compact_revision } =
                    serde_json::from_str(&text).context("read its hash")?;
                let revision = if revision == 0 { header.revision } else { revision };
                HashResponse::Hash(
                    HistoryHash { hash, compact_revision, revision },
                    header.revision,
                )
            }
            StatusCode::BAD_REQUEST if text.contains("required revision") => {
                HashResponse::NoRevision
            }
            StatusCode::NOT_FOUND => HashResponse::NoRoute,
            status => bail!("the status is {status}"),
        })
    })
}

/// What responds at a peer URL.
#[derive(Debug)]
pub struct Responder {
    pub cluster: ClusterId,
    /// How an HTTP proxy in between calls itself. Not all do.
    pub proxy: Option<String>,
}

/// # Errors
/// No member responds.
pub fn identify<'a>(dialer: &'a Dialer, url: &'a Url) -> BoxFuture<'a, Result<Responder>> {
    Box::pin(async move {
        let response = get_once(dialer, url, MEMBERS_PATH).await?;
        // Neither etcd nor MetaStore sends these.
        let proxy =
            [header::SERVER, header::VIA].into_iter().find_map(|name| response.headers().get(name));
        let proxy = proxy.map(|name| String::from_utf8_lossy(name.as_bytes()).into_owned());
        Ok(Responder { cluster: read_report(response).await?.report.cluster, proxy })
    })
}

/// Whether a proxy accepts HTTP/2 as members begin it. The peer port of etcd itself need not.
///
/// # Errors
/// There is no connection.
pub fn accepts_http2<'a>(dialer: &'a Dialer, url: &'a Url) -> BoxFuture<'a, Result<bool>> {
    Box::pin(async move {
        let mut socket = dialer.dial(url).await.context("connect")?;
        socket.write_all(HTTP2_PREFACE).await?;
        socket.flush().await?;
        // The length and the type of the first frame.
        let mut head = [0; 4];
        Ok(socket.read_exact(&mut head).await.is_ok() && head[3] == SETTINGS_FRAME)
    })
}

#[cfg(test)]
mod tests {
    use config::Config;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_closed_connection_means_a_missing_revision_unless_the_newest_was_asked_for() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let url = format!("http://{}", listener.local_addr().expect("it is bound"));
        tokio::spawn(async move {
            while let Ok((mut socket, _)) = listener.accept().await {
                while socket.read_u8().await.is_ok_and(|byte| byte != b'}') {}
            }
        });
        let config = Config::from_flags(&["--election-timeout=50000"]).expect("good flags").config;
        let dialer = Dialer::new(&config).expect("it needs no files");
        let url = Url::parse(&url).expect("a URL");
        let response = hash(&dialer, &url, ClusterId(1), 5).await;
        assert!(matches!(response, Ok(HashResponse::NoRevision)), "{response:?}");
        hash(&dialer, &url, ClusterId(1), 0).await.expect_err("every etcd has a newest revision");
    }
}
