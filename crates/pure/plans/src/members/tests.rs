//! Examples of plans, and every change among five members.

use super::*;

pub(crate) fn entry(id: u64) -> Wanted {
    Wanted { name: format!("m{id}"), peer_urls: [format!("http://h{id}:1")].into() }
}

/// `v` is a voter, `l` a learner, `s` a standby and `p` an open place. The voters `d`, `f` and `b` are down, fenced and behind.
/// The voter `n` is full, and the standby `x` is down.
fn member(id: u64, letter: char) -> Member {
    let (role, fault) = match letter {
        'v' => (Role::Voter, None),
        'd' => (Role::Voter, Some(Fault::Down)),
        'f' => (Role::Voter, Some(Fault::Fenced)),
        'b' => (Role::Voter, Some(Fault::Behind)),
        'n' => (Role::Voter, Some(Fault::CannotStore)),
        'x' => (Role::Standby, Some(Fault::Down)),
        'l' => (Role::Learner, None),
        'p' => (Role::Learner, Some(Fault::Down)),
        _ => (Role::Standby, None),
    };
    let Wanted { name, peer_urls } = entry(id);
    let name = if letter == 'p' { String::new() } else { name };
    let reached = Some((1..=9).collect());
    Member { id, name, peer_urls, role, fault, reached, ..Member::default() }
}

/// The first member of each pair does not reach the second.
pub(crate) fn cut(mut cluster: Cluster, links: &[(u64, u64)]) -> Cluster {
    for member in &mut cluster.members {
        if let Some(reached) = &mut member.reached {
            reached.retain(|to| !links.contains(&(member.id, *to)));
        }
    }
    cluster
}

/// The ids count from 1, and `-` skips one. The first member leads.
pub(crate) fn cluster(letters: &str) -> Cluster {
    let present = (1..).zip(letters.chars()).filter(|(_, letter)| *letter != '-');
    Cluster { members: present.map(|(id, letter)| member(id, letter)).collect(), leader: 1 }
}

fn plan(letters: &str, ids: &[u64]) -> Result<String, Unfit> {
    let wanted: Vec<Wanted> = ids.iter().copied().map(entry).collect();
    let steps = remaining(&cluster(letters), &wanted)?;
    Ok(steps.iter().map(Step::to_string).collect::<Vec<_>>().join("; "))
}

#[test]
fn a_running_voter_leaves_last() {
    let steps = "remove m3; open a place for m4; make m4 a voter when it has caught up; move the leadership to m2; remove m1";
    assert_eq!(plan("vvd", &[2, 4]).as_deref(), Ok(steps));
}

#[test]
fn places_are_opened_and_closed_while_a_voter_is_down() {
    assert_eq!(plan("vvd", &[1, 2, 3, 4]).as_deref(), Ok("open a place for m4"));
    assert_eq!(plan("vvdp", &[1, 2, 3, 4]).as_deref(), Ok(""));
    let steps = "remove the unstarted member at http://h4:1; remove m5";
    assert_eq!(plan("vvdpl", &[1, 2, 3]).as_deref(), Ok(steps));
}

#[test]
fn standbys_are_not_changed() {
    assert_eq!(plan("vss", &[1, 2]).as_deref(), Ok(""));
}

#[test]
fn no_voter_leaves_unless_healthy_ones_stay() {
    for (letters, fault) in [("vdv", Fault::Down), ("vfv", Fault::Fenced), ("vbv", Fault::Behind)] {
        assert_eq!(plan(letters, &[1, 2]), Err(Unfit::Faulty { name: "m2".to_owned(), fault }));
    }
    assert_eq!(plan("vls", &[2, 3, 4]), Err(Unfit::NoVoterStays));
}

#[test]
fn no_voter_leaves_unless_those_that_stay_reach_each_other() {
    let cluster = cut(cluster("vvv"), &[(2, 3)]);
    let link = BrokenLink { from: "m2".to_owned(), to: "m3".to_owned() };

    assert_eq!(remaining(&cluster, &[2, 3].map(entry)), Err(Unfit::Unlinked(link)));
    assert!(remaining(&cluster, &[1, 2].map(entry)).is_ok());
}

#[test]
fn only_an_open_place_may_get_another_url() {
    for (name, url) in [("m2", "https://h2:1"), ("m2", "http://x:1"), ("x", "https://h2:1")] {
        let moved = Wanted { name: name.to_owned(), peer_urls: [url.to_owned()].into() };
        let wanted = [entry(1), moved.clone()];
        let steps = remaining(&cluster("vp"), &wanted);
        assert!(matches!(steps.as_deref(), Ok([Step::Remove { id: 2, .. }, Step::OpenPlace(_)])));
        let unfit = Unfit::ChangedUrl { wanted: moved, present: entry(2).peer_urls };
        assert_eq!(remaining(&cluster("vv"), &wanted), Err(unfit));
    }
}

#[test]
fn a_cluster_can_run_without_its_learners_but_not_without_a_voter() {
    let can_run = ["vd", "vdp", "vdd", "v"].map(|it| cluster(it).can_run_as(&[1, 2].map(entry)));
    assert_eq!(can_run, [true, true, false, false]);
}

#[test]
fn every_change_keeps_the_quorum_and_continues_after_each_step() {
    let mut changes_count = 0;
    for number in 0..5_usize.pow(4) {
        let others = (0..4).map(|at| ['v', 'd', 'l', 'p', '-'][number / 5_usize.pow(at) % 5]);
        let before = cluster(&['v'].into_iter().chain(others).collect::<String>());
        for set in (1..32_u64).filter(|_| has_quorum(&before)) {
            let wanted: Vec<_> =
                (1..=5).filter(|id| (set >> (id - 1)) & 1 == 1).map(entry).collect();
            let Ok(steps) = remaining(&before, &wanted) else { continue };
            let mut now = before.clone();
            for (index, step) in steps.iter().enumerate() {
                carry_out(&mut now, step);
                assert!(has_quorum(&now), "{before:?} {steps:?}");
                let left = remaining(&now, &wanted).expect("it is rejected at first, or never");
                assert_eq!(left.len(), steps.len() - index - 1, "{before:?} {steps:?}");
            }
            assert!(now.can_run_as(&wanted) && now.members.len() == wanted.len(), "{now:?}");
            changes_count += 1;
        }
    }
    assert!(changes_count > 1000, "{changes_count}");
}

fn has_quorum(cluster: &Cluster) -> bool {
    let voters = || cluster.members.iter().filter(|it| it.role == Role::Voter);
    voters().any(|it| it.id == cluster.leader)
        && 2 * voters().filter(|it| it.fault.is_none()).count() > voters().count()
}

fn carry_out(cluster: &mut Cluster, step: &Step) {
    match step {
        Step::Remove { id, .. } => cluster.members.retain(|it| it.id != *id),
        Step::MoveLeadership { to, .. } => cluster.leader = *to,
        Step::OpenPlace(new) | Step::Promote(new) => {
            let id = new.name[1..].parse().expect("a digit");
            let letter = if matches!(step, Step::Promote(_)) { 'v' } else { 'p' };
            cluster.members.retain(|it| it.id != id);
            cluster.members.push(member(id, letter));
        }
    }
}
