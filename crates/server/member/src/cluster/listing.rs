//! Compares the members in a report with `--initial-cluster`.
//!
//! ```text
//! --initial-cluster   a=http://a:2380,b=http://b:2380      b is this member
//! GET /members        8e9e…: http://a:2380  6a3c…: http://b:2380
//!                                           └ its id
//! ```
//!
//! They are compared by URL, because members that have not started have no name.

use config::{InitialCluster, Url};
use replication::roster::ClusterReport;
use start_plan::Founder;
use state::MemberId;
use state::members::Member;

use super::names::Names;
use crate::peer::parse;

/// Finds this member, and checks that both lists have the same members. The error has the words of etcd.
pub(super) async fn find_self(
    listed: &InitialCluster,
    found: &[Member],
) -> Result<MemberId, String> {
    if found.len() != listed.initial_members.len() {
        return Err(format!("{}: member count is unequal", listing(found)));
    }
    // One list may contain names and the other addresses.
    let mut urls: Vec<_> = found.iter().flat_map(|member| parse(&member.peer_urls)).collect();
    urls.extend(listed.initial_members.values().flatten().cloned());
    Names::resolve_until(urls, |names| match_urls(listed, found, names)).await
}

fn match_urls(
    cluster: &InitialCluster,
    found: &[Member],
    names: &Names,
) -> Result<MemberId, String> {
    let mut listed: Vec<_> = cluster.initial_members.iter().collect();
    let mut own = None;
    for member in found {
        let urls = parse(&member.peer_urls);
        let index = listed
            .iter()
            .position(|(_, listed)| names.are_same(listed, &urls))
            .ok_or_else(|| {
                let (all, urls) = (listing(found), member.peer_urls.join(","));
                format!(
                    "{all}: PeerURLs: no match found for existing member ({:x}, {urls})",
                    member.id
                )
            })?;
        if *listed.remove(index).0 == cluster.name {
            own = Some(member.member_id());
        }
    }
    own.ok_or_else(|| format!("{}: --initial-cluster lacks this member", listing(found)))
}

/// Members for an error message: `8e9e05c52164694d=http://a:2380`.
fn listing(members: &[Member]) -> String {
    let members =
        members.iter().map(|member| format!("{:x}={}", member.id, member.peer_urls.join("+")));
    members.collect::<Vec<_>>().join(",")
}

/// Whether a report is of the cluster that this member has left by getting a new token and losing its data. Members reject
/// the connections of another cluster id, so neither cluster can harm the other.
pub(super) fn has_another_token(
    initial_cluster: &InitialCluster,
    founder: Founder,
    report: &ClusterReport,
) -> bool {
    let urls = |member: &Member| -> Vec<Url> {
        member.peer_urls.iter().filter_map(|url| Url::parse(url).ok()).collect()
    };
    let own = &initial_cluster.initial_members[&initial_cluster.name];
    let is_own = |url: &Url| own.iter().any(|own| own.resolved() == url.resolved());
    // One that was only added to that cluster has not published client URLs, and lacks the flag for joining.
    let was_this =
        |member: &Member| !member.client_urls.is_empty() && urls(member).iter().any(is_own);
    let has_this_token = |member: &Member| {
        member.member_id() == founder.member
            || member.member_id() == config::member_id(&urls(member), &initial_cluster.token)
    };
    report.cluster != founder.cluster
        && report.members.iter().any(was_this)
        && !report.members.iter().any(has_this_token)
}
