//! Looks for a living cluster at all addresses that the command knows. It may reach members that the survivors do not.

use std::collections::BTreeSet;
use std::time::Duration;

use ctl_core::cluster::Context;
use ctl_core::failure::Failure;
use ctl_core::join::join_all;
use metastore_proto::metastore::v1::region_member::Role;
use metastore_proto::metastore::v1::{RecoverRequest, RecoverResponse, RegionMember};
use tokio::time::timeout;

use crate::regions;

/// How long a member may take after `--dial-timeout`. One that is slower counts as lost.
const RESPONSE_WAIT: Duration = Duration::from_secs(1);

/// Asks all endpoints but `planner`, and the client URLs of the members that the plan takes for lost. Returns warnings.
///
/// # Errors
/// One of them has a leader, or they can elect one.
pub(super) async fn ask_others(
    context: &Context,
    planner: &str,
    plan: &RecoverResponse,
) -> Result<Vec<String>, Failure> {
    let lost = || plan.members.iter().filter(|member| member.progress.is_none());
    let urls = context.options.endpoints.iter().chain(lost().flat_map(|it| &it.client_urls));
    let urls: BTreeSet<_> = urls.filter(|url| *url != planner).collect();
    let cluster = plan.header.as_ref().map(|header| header.cluster_id);
    let (mut warnings, mut voting) = (BTreeSet::new(), BTreeSet::new());
    let responses = join_all(urls.iter().map(|url| probe(context, url))).await;
    for (url, response) in urls.into_iter().zip(responses) {
        let Some(RecoverResponse { header: Some(header), has_leader, can_vote, .. }) = response
        else {
            continue;
        };
        if Some(header.cluster_id) != cluster {
            continue;
        }
        if has_leader {
            return Err(veto(&format!(
                "the member at {url} leads or has a leader, so the cluster has its quorum"
            )));
        }
        if let Some(member) = lost().find(|member| member.id == header.member_id) {
            voting.extend(can_vote.then_some(member.id));
            let name = regions::name(member);
            warnings.insert(format!(
                "{name} still runs, but the survivors do not reach it. It may have newer data."
            ));
        }
    }
    let voters: Vec<&RegionMember> =
        plan.members.iter().filter(|it| it.role() == Role::Voter).collect();
    if voters.iter().filter(|it| voting.contains(&it.id)).count() * 2 > voters.len() {
        return Err(veto("a majority of the voters responds, and can elect a leader"));
    }
    Ok(warnings.into_iter().collect())
}

/// `None` if no member responds.
async fn probe(context: &Context, url: &str) -> Option<RecoverResponse> {
    // A probe needs no credentials, and the operator has not named every address.
    let context = context.with_login("");
    let patience = context.options.dial_timeout.saturating_add(RESPONSE_WAIT);
    let cluster = context.waiting_at_least(patience).unchecked(url).ok()?;

    let request = RecoverRequest { is_probe: true, ..RecoverRequest::default() };
    timeout(patience, cluster.recover_once(request)).await.ok()?.ok()?.ok()
}

fn veto(why: &str) -> Failure {
    Failure::error(format!("no recovery: {why}"))
        .advise("Fix the connection between the members. To give up that side and its newest writes, stop its members first.")
}
