//! Gives the status of a cluster to [`plans`], so that the server, the console and the command line
//! judge the same reports in the same way.

use metastore_proto::metastore::v1::{RegionMember, RegionStatusResponse, region_member};
use plans::health::{self, Report};
use plans::members::{Cluster, Member, Role};

pub fn cluster(status: &RegionStatusResponse) -> Cluster {
    Cluster { members: status.members.iter().map(member).collect(), leader: status.leader }
}

pub fn member(member: &RegionMember) -> Member {
    let progress = member.progress.as_ref();
    let own = progress.and_then(|it| it.health.as_ref());
    let report = progress.map(|it| Report {
        waits_for_repair: !it.repair_wait.is_empty(),
        is_catching_up: it.catch_up.is_some(),
        lag_ms: it.lag_ms,
        can_store: own.map(|it| it.can_store),
    });

    Member {
        id: member.id,
        name: member.name.clone(),
        peer_urls: member.peer_urls.iter().cloned().collect(),
        region: member.region.clone(),
        role: match member.role() {
            region_member::Role::Voter => Role::Voter,
            region_member::Role::Standby => Role::Standby,
            region_member::Role::Learner => Role::Learner,
        },
        fault: health::fault(report, member.is_alive),
        reached: own.map(|it| it.reached.iter().copied().collect()),
        failed_tls_flags: own.map(|it| it.failed_tls_flags.clone()).unwrap_or_default(),
    }
}
