//! Members and endpoints that belong to different clusters.
//!
//! Only the ids of clusters and of their first terms are compared. The settings may rightly differ,
//! as those of a member that was added later do.

use super::members::Members;
use super::survey::Identity;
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
    let mut groups: Vec<(Identity, Vec<&str>)> =
        Vec::from_iter(survey.main_cluster().map(|main| (main, Vec::new())));
    for report in &survey.endpoints {
        let Some(own) = report.identity() else { continue };
        match groups.iter_mut().find(|(cluster, _)| cluster.may_equal(own)) {
            Some((cluster, names)) => {
                cluster.first_term = cluster.first_term.or(own.first_term);
                names.push(&report.name);
            }
            None => groups.push((own, vec![&report.name])),
        }
    }
    if groups.len() < 2 {
        return;
    }

    let describe = |(index, (cluster, names)): (usize, &(Identity, Vec<&str>))| {
        let is_repeated = groups[..index].iter().any(|(earlier, _)| earlier.id == cluster.id);
        let other = if is_repeated { "another one with the ID " } else { "" };
        format!("{} to {other}{:x}", enumerate(names), cluster.id)
    };
    let clusters: Vec<String> = groups.iter().enumerate().map(describe).collect();

    found.add(
        Kind::OtherCluster,
        format_args!("The endpoints belong to different clusters: {}", clusters.join("; ")),
        format!("Correct `--endpoints`, unless these members should be one cluster. {JOIN}"),
    );
}
