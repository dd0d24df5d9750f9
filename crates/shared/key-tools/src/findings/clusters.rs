//! Members and endpoints that belong to different clusters.
//!
//! Only cluster IDs are compared. The settings from which they were computed may rightly differ,
//! as those of a member that was added later do.

use super::members::Members;
use super::{Found, Kind, Survey, enumerate};

const JOIN: &str = "Find out which cluster has the data that you need, with `get --consistency s`: \
    it may be the smaller one. Then stop the members of the other, move their data directories \
    away, and start them with the `initial-cluster` and `initial-cluster-token` of the right one: \
    docs/operations/explain.md#different-clusters";

/// Finds the members whose processes run in another cluster than the one that lists them.
pub(super) fn find_members(survey: &Survey, members: &Members<'_>, found: &mut Found) {
    let apart = members.all.iter().filter(|it| it.is_in_other_cluster);
    let ids: Vec<u64> = apart.clone().map(|it| it.id).collect();
    let apart: Vec<&str> = apart.map(|it| it.name.as_str()).collect();
    if apart.is_empty() {
        return;
    }

    let witnesses =
        survey.reports().filter(|it| ids.iter().any(|id| it.finds_other_cluster_at(*id)));
    let witnesses: Vec<&str> = witnesses.map(|it| it.name.as_str()).collect();

    // The smaller side is more likely to have the mistake.
    let is_majority = 2 * apart.len() > members.all.len();
    let few = if is_majority { &witnesses } else { &apart };
    let many = if is_majority { &apart } else { &witnesses };

    let what = format!(
        "{} {} to another cluster than {}: they were first started with different values of \
         --initial-cluster or --initial-cluster-token",
        enumerate(few),
        if few.len() == 1 { "belongs" } else { "belong" },
        enumerate(many),
    );
    found.add(Kind::OtherCluster, what, JOIN);
}

/// Names the endpoints of each cluster, beginning with the one that the other findings describe.
pub(super) fn find_endpoints(survey: &Survey, found: &mut Found) {
    let mut ids = Vec::from_iter(survey.main_cluster_id());
    for id in survey.endpoints.iter().filter_map(|it| it.cluster_id()) {
        if !ids.contains(&id) {
            ids.push(id);
        }
    }
    if ids.len() < 2 {
        return;
    }

    let describe = |id: &u64| {
        let endpoints = survey.endpoints.iter().filter(|it| it.cluster_id() == Some(*id));
        let names: Vec<&str> = endpoints.map(|it| it.name.as_str()).collect();
        format!("{} to {id:x}", enumerate(&names))
    };
    let clusters: Vec<String> = ids.iter().map(describe).collect();

    found.add(
        Kind::OtherCluster,
        format_args!("The endpoints belong to different clusters: {}", clusters.join("; ")),
        format!("Correct `--endpoints`, unless these members should be one cluster. {JOIN}"),
    );
}
