//! Compares peer URLs, of which one may have a name and the other an address.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use config::Url;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use state::MemberId;
use state::members::Member;

use crate::peer::parse;

/// The members with one of these peer URLs, whether they are written with names or with addresses.
pub(super) async fn members_at(own: &[Url], members: &[&Member]) -> Vec<MemberId> {
    let mut urls = own.to_vec();
    urls.extend(members.iter().flat_map(|member| parse(&member.peer_urls)));
    let find = |names: &Names| {
        let found = members
            .iter()
            .filter(|member| parse(&member.peer_urls).iter().any(|url| names.contains(own, url)));
        let ids: Vec<_> = found.map(|member| member.member_id()).collect();
        if ids.is_empty() { Err(()) } else { Ok(ids) }
    };
    Names::resolve_until(urls, find).await.unwrap_or_default()
}

/// The addresses that are known so far, for each `host:port`.
#[derive(Default)]
pub(super) struct Names(BTreeMap<String, Vec<SocketAddr>>);

impl Names {
    /// Calls `compare` with the URLs as they are written, and again after each lookup until it succeeds. So nobody waits for a name
    /// that does not matter.
    pub(super) async fn resolve_until<T, E>(
        urls: Vec<Url>,
        compare: impl Fn(&Names) -> Result<T, E>,
    ) -> Result<T, E> {
        let mut lookups: FuturesUnordered<_> = urls.into_iter().map(look_up).collect();
        let mut names = Names::default();
        while compare(&names).is_err() {
            let Some(found) = lookups.next().await else { break };
            names.0.extend(found);
        }
        compare(&names)
    }

    /// Whether one of `urls` is written as `url`, or shares an address with it.
    pub(super) fn contains(&self, urls: &[Url], url: &Url) -> bool {
        urls.iter().any(|other| {
            other.resolved() == url.resolved()
                || self.addresses(other).iter().any(|it| self.addresses(url).contains(it))
        })
    }

    pub(super) fn are_same(&self, one: &[Url], other: &[Url]) -> bool {
        one.iter().all(|url| self.contains(other, url))
            && other.iter().all(|url| self.contains(one, url))
    }

    fn addresses(&self, url: &Url) -> &[SocketAddr] {
        self.0.get(url.address()).map(Vec::as_slice).unwrap_or_default()
    }
}

async fn look_up(url: Url) -> Option<(String, Vec<SocketAddr>)> {
    let addresses = metastore_dial::resolve(url.host()?, url.port()?).await.ok()?;
    Some((url.address().to_owned(), addresses))
}
