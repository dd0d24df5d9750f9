//! Voters that follow the leader, and do not reach each other. Nothing fails until the leader does.

use super::{Found, Kind, Survey};
use crate::reports;

const REPAIR_IT: &str = "The cluster can spare fewer members than it seems to. Check the network \
    between their peer URLs, and their peer certificates: docs/operations/regions.md";

pub(super) fn find(survey: &Survey, found: &mut Found) {
    let Some(mut cluster) = survey.cluster().map(reports::cluster) else { return };

    // A member with a fault has a finding of its own.
    cluster.members.retain(|it| it.fault.is_none());
    for link in plans::stops::without(&cluster, &[]).broken_links {
        found.add(Kind::Link, link, REPAIR_IT);
    }
}
