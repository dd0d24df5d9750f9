//! Adds a standby for a member that a recovery has lost, when that starts with `--rejoin`.
//!
//! ```text
//! POST …/rejoin    X-Peerurls: http://a:2380    ─▶ the report, which has the new standby
//! ```
//!
//! No user is involved, so the request can do nothing else: the standby gets peer URLs that a member had before a recovery.

use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, bail};
use axum::extract::State;
use axum::routing::post;
use axum::{Extension, Router};
use config::Url;
use http::{HeaderMap, Request, Response, StatusCode};
use hyper::body::Incoming;
use peer_dial::Dialer;
use state::members::{Member, MemberChange};
use tls::MemberCertificate;

use crate::handle::MemberHandle;
use crate::peer::headers::PEER_URLS;
use crate::peer::incoming::Refusal;
use crate::peer::reports::MEMBER_LIST_BYTES_MAX;
use crate::peer::requests::{read_body, send_once};
use crate::peer::{PATH, parse};

/// Asks the member at `url` to add a standby with these peer URLs.
pub(crate) async fn send(dialer: &Dialer, url: &Url, own: &[Url]) -> Result<Response<Incoming>> {
    let own: Vec<&str> = own.iter().map(Url::as_str).collect();
    let request = Request::post(format!("{PATH}/rejoin")).header(PEER_URLS, own.join(","));
    let response = send_once(dialer, url, request).await?;
    if response.status() == StatusCode::CONFLICT {
        let body = read_body(response.into_body(), MEMBER_LIST_BYTES_MAX).await?;
        bail!("{}", String::from_utf8_lossy(&body).trim());
    }
    Ok(response)
}

pub(crate) fn router(handle: MemberHandle) -> Router {
    Router::new().route(&format!("{PATH}/rejoin"), post(rejoin)).with_state(handle)
}

async fn rejoin(
    State(handle): State<MemberHandle>,
    certificate: Option<Extension<MemberCertificate>>,
    headers: HeaderMap,
) -> Result<(HeaderMap, String), Refusal> {
    let urls = headers.get(PEER_URLS).and_then(|urls| Url::parse_list(urls.to_str().ok()?).ok());
    let added = add_standby(&handle, &urls.unwrap_or_default(), certificate.as_deref()).await;
    added.map_err(|error| (StatusCode::CONFLICT, format!("{error:#}\n")))?;
    Ok(handle.peers.encode_own_report())
}

async fn add_standby(
    handle: &MemberHandle,
    urls: &[Url],
    certificate: Option<&MemberCertificate>,
) -> Result<()> {
    handle.read_barrier().await.context("its cluster has no quorum")?;
    let tables = &handle.published().tables;
    let has_urls = |member: &&Member| !urls.is_empty() && parse(&member.peer_urls) == urls;
    match tables.members.iter().find(has_urls) {
        Some(member) if member.has_started() => {
            bail!(
                "{} has these peer URLs: first remove it with `metastorectl member remove`",
                member.member_id()
            )
        }
        // An earlier attempt has added it.
        Some(_) => return Ok(()),
        None => {}
    }
    let mut former = tables.recoveries.all.iter().flat_map(|recovery| &recovery.former_members);
    let former = former.find(has_urls).context(
        "no member had these --initial-advertise-peer-urls before a recovery: use `metastorectl member add --standby`",
    )?;
    if certificate.is_some_and(|certificate| !urls.iter().any(|url| certificate.is_for(url))) {
        bail!("the peer certificate is not for these peer URLs");
    }
    let added_ns = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
    let (id, peer_urls) =
        (config::member_id(urls, &added_ns.to_string()).0, former.peer_urls.clone());
    let standby = Member { id, peer_urls, is_learner: true, is_standby: true, ..Member::default() };
    handle.change_member(MemberChange::Add(standby)).await??;
    Ok(())
}
