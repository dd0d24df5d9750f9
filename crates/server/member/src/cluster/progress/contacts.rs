//! Finds out which members this one reaches, at their peer URLs or their client URLs, and whether they have a leader.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use config::{TlsConfig, Url};
use futures_util::future::{BoxFuture, join_all, try_join};
use metastore_proto::metastore::v1::RecoverRequest;
use metastore_proto::metastore::v1::regions_client::RegionsClient;
use peer_dial::Dialer;
use replication::recovery::Contact;
use state::MemberId;
use tokio::time::timeout;
use tonic::transport::Endpoint;

use super::{patience, progress_of};
use crate::handle::MemberHandle;

/// The future is boxed, so that only this crate compiles the gRPC client.
pub(super) fn find(handle: &MemberHandle) -> BoxFuture<'_, Vec<Contact>> {
    Box::pin(reach_all(handle))
}

async fn reach_all(handle: &MemberHandle) -> Vec<Contact> {
    let tables = handle.published().tables.clone();
    // The members that an unconfirmed recovery has removed may still be the cluster.
    let unconfirmed = tables.recoveries.all.iter().filter(|it| !it.is_confirmed);
    let rows: Vec<_> =
        tables.members.iter().chain(unconfirmed.flat_map(|it| &it.former_members)).collect();
    let mut others: BTreeSet<_> =
        rows.iter().map(|it| it.member_id()).chain(handle.peers.others()).collect();
    others.remove(&handle.member_id());
    let dialers = dialers(handle);
    let mut searches = Vec::new();
    for id in others {
        let row = rows.iter().find(|it| it.member_id() == id);
        let mut urls = row.map(|it| it.client_urls.clone()).unwrap_or_default();
        if let (Some(row), None) = (row, tables.members.get(id)) {
            urls.extend_from_slice(&row.peer_urls);
        }
        searches.push(reach(handle, id, urls, &dialers));
    }
    join_all(searches).await.concat()
}

/// A client port may accept either certificate of this member. Its own certificate is not verified, because a member need not know
/// the CA that clients trust. A probe contains no secret, and its response can only prevent a recovery.
fn dialers(handle: &MemberHandle) -> Vec<Dialer> {
    let config = handle.config();
    let dialer = |tls: &TlsConfig| {
        let tls =
            TlsConfig { verify_server: false, allowed: config::AllowedNames::All, ..tls.clone() };
        let dialer = Dialer::for_grpc(&tls, patience(handle));
        dialer
            .inspect_err(|error| {
                tracing::warn!("a recovery cannot use a certificate to look for a leader: {error}")
            })
            .ok()
    };
    [&config.client_tls, &config.peer_tls].into_iter().filter_map(dialer).collect()
}

/// Tries all ways at once, because those to a lost member may hang. A response as a peer ends the others.
async fn reach(
    handle: &MemberHandle,
    member: MemberId,
    urls: Vec<String>,
    dialers: &[Dialer],
) -> Vec<Contact> {
    let mut probes = Vec::new();
    for url in urls.iter().filter_map(|url| Url::parse(url).ok()) {
        for dialer in dialers.iter().take(if url.is_tls() { dialers.len() } else { 1 }) {
            probes.push(timeout(patience(handle), probe(handle, dialer.clone(), url.clone())));
        }
    }
    let as_peer = async {
        progress_of(handle, member).await.map_or(Ok(()), |it| Err(it.position.contact(true)))
    };
    match try_join(as_peer, async { Ok(join_all(probes).await) }).await {
        Err(peer) => vec![peer],
        Ok(((), probed)) => probed.into_iter().flatten().flatten().collect(),
    }
}

async fn probe(handle: &MemberHandle, dialer: Dialer, url: Url) -> Result<Contact> {
    let channel = dialer.channel(Endpoint::from_static("http://localhost"), vec![url]).await?;
    let request = RecoverRequest { is_probe: true, ..RecoverRequest::default() };
    let response = RegionsClient::new(channel).recover(request).await?.into_inner();
    let header = response.header.context("it names no cluster")?;
    ensure!(header.cluster_id == handle.header().cluster_id, "it is of another cluster");
    Ok(Contact {
        member: header.member_id,
        hears_leader: response.has_leader,
        can_vote: response.can_vote,
        is_peer: false,
    })
}
