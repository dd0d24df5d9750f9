//! Whether writes go on while the wanted members restart from the last to the first, as the pods
//! of the Helm chart do.
//!
//! Such a rollout waits for each member to be healthy before it stops the next, so it may repair a
//! member before it depends on it. It repairs no connection between members that run, and frees no
//! disk space or memory: a full member is ready, since it serves reads.

use crate::members::{Cluster, Fault, Member, Role, Wanted};
use crate::stops::{Remainder, without};

/// The first member whose restart is not safe.
///
/// One or two voters have no restart without a pause, and waiting would not change that.
pub fn first_unsafe_restart<'a>(
    cluster: &'a Cluster,
    wanted: &[Wanted],
) -> Option<(&'a Member, Remainder)> {
    let mut expected = cluster.clone();
    expected.members.retain(|member| member.is_in(wanted));

    // A member that the rollout adds has no id yet.
    let mut unused_ids = (0..).filter(|id| cluster.members.iter().all(|it| it.id != *id));

    for entry in wanted.iter().rev() {
        let member = cluster.find(entry);
        if member.is_some_and(|it| it.role == Role::Standby) {
            continue;
        }

        if let Some(member) = member.filter(|it| it.role == Role::Voter && it.fault.is_none()) {
            let remainder = without(&expected, &[member.id]);
            let has_cause = !remainder.faults.is_empty() || !remainder.broken_links.is_empty();
            if !remainder.has_quorum() && has_cause || !remainder.no_return.is_empty() {
                return Some((member, remainder));
            }
        }

        let id = member.map(|it| it.id).or_else(|| unused_ids.next()).expect("few ids are used");
        restart(&mut expected, id, entry);
    }

    None
}

/// Makes a running voter of a member. One that did not run is expected to reach all others.
fn restart(cluster: &mut Cluster, id: u64, entry: &Wanted) {
    if let Some(member) = cluster.members.iter_mut().find(|it| it.id == id && it.is_running()) {
        member.role = Role::Voter;
        member.fault.take_if(|it| *it != Fault::CannotStore);
        return;
    }

    cluster.members.retain(|it| it.id != id);
    for reached in cluster.members.iter_mut().filter_map(|it| it.reached.as_mut()) {
        reached.insert(id);
    }

    let reached = Some(cluster.members.iter().map(|it| it.id).collect());
    cluster.members.push(Member { id, name: entry.name.clone(), reached, ..Member::default() });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::tests::{cluster, cut, entry};

    fn first_unsafe(cluster: &Cluster, wanted_count: u64) -> Option<u64> {
        let wanted = Vec::from_iter((1..=wanted_count).map(entry));
        first_unsafe_restart(cluster, &wanted).map(|(member, _)| member.id)
    }

    #[test]
    fn a_rollout_is_unsafe_where_it_depends_on_a_member_that_it_has_not_repaired() {
        for (letters, wanted_count, expected) in [
            ("vvv", 3, None),
            ("dvv", 3, Some(3)),
            ("vbv", 3, Some(3)),
            ("nvv", 3, Some(3)),
            ("vvn", 3, Some(2)),
            ("vvd", 3, None),
            ("dvvvv", 5, None),
            ("dvvdv", 5, Some(5)),
            ("dvvvd", 5, None),
            ("dvv", 5, None),
            ("dvv", 4, Some(3)),
            ("dvvss", 5, Some(3)),
            ("vvvdd", 3, None),
            ("vpp", 3, None),
            ("vv", 2, None),
            ("v", 1, None),
        ] {
            let found = first_unsafe(&cluster(letters), wanted_count);
            assert_eq!(found, expected, "{letters} to {wanted_count}");
        }
    }

    #[test]
    fn a_restart_repairs_neither_a_link_nor_tls_files() {
        assert_eq!(first_unsafe(&cut(cluster("vvv"), &[(2, 3)]), 3), Some(1));

        let mut single = cluster("v");
        single.members[0].failed_tls_flags.push("cert-file".to_owned());
        assert_eq!(first_unsafe(&single, 1), Some(1));
    }
}
