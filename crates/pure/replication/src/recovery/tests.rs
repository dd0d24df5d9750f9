//! Plans and procedures for given positions.

use state::repair::Registration;

use super::*;

/// A standby of the lost voters 7, 8 and 9, with the terms of its entries from index 1 on.
fn standby(member: u64, terms: &[u64], committed: u64) -> Position {
    let (last, term) = (terms.len() as u64, terms.last().copied().unwrap_or(0));
    let terms = (1..).zip(terms.iter().copied()).filter(|(index, _)| *index >= committed).collect();
    let (voters, learners) = (vec![7, 8, 9], vec![1, 2, 3]);
    Position { member, term, committed, last, terms, voters, learners, ..Position::default() }
}

fn source_of(positions: &[Position]) -> Result<u64, NotRecoverable> {
    plan(positions).map(|recovery| recovery.source)
}

#[test]
fn the_source_has_the_newest_log_with_all_committed_entries() {
    assert_eq!(source_of(&connected([standby(1, &[1, 2, 2], 1), standby(2, &[1, 2], 2)])), Ok(1));
    assert_eq!(source_of(&connected([standby(1, &[1, 2, 2], 1), standby(2, &[1, 3], 1)])), Ok(2));
    // The entry of term 2 was committed in term 4, after the leader of term 3 was deposed.
    assert_eq!(source_of(&connected([standby(1, &[1, 2], 2), standby(2, &[1, 3], 1)])), Ok(1));
}

#[test]
fn a_cluster_that_has_or_can_elect_a_leader_is_not_recovered() {
    let led = Position { hears_leader: true, ..standby(2, &[1], 1) };
    let expected = NotRecoverable::LeaderReachable(MemberId(2));
    assert_eq!(source_of(&[standby(1, &[1], 1), led]), Err(expected));
    let voters = [standby(7, &[1], 1), standby(8, &[1], 1)];
    assert_eq!(source_of(&voters), Err(NotRecoverable::QuorumReachable));
    assert_eq!(source_of(&voters[..1]), Ok(7));
    assert_eq!(
        source_of(&[Position { member: 1, ..Position::default() }]),
        Err(NotRecoverable::NoData)
    );
}

#[test]
fn a_member_that_has_only_bootstrapped_is_no_source() {
    assert_eq!(source_of(&[standby(7, &[1, 1, 1], 3)]), Err(NotRecoverable::NoData));
    assert_eq!(source_of(&[standby(7, &[1, 1, 1, 2], 3)]), Ok(7));
}

#[test]
fn members_that_leave_or_have_another_history_do_not_survive() {
    let later = Term::first_of_lineage(1).0 + 1;
    let leaving = Position { is_leaving: true, ..standby(3, &[1, later, later], 2) };
    let recovery =
        plan(&[standby(1, &[1, later], 2), standby(2, &[1, 1, 1], 3), leaving]).expect("a plan");
    assert_eq!(recovery.survivors, [(1, 2)].into());
}

#[test]
fn recoveries_with_different_sources_have_different_lineages() {
    let lineage = |member| Term(plan(&[standby(member, &[1], 1)]).expect("a plan").term).lineage();
    assert_eq!([1, 2, 7].map(lineage), [0x1_0001, 0x1_0002, 0x1_0007]);
    let again = [standby(1, &[Term::first_of_lineage(lineage(1)).0 + 1], 1)];
    assert_eq!(Term(plan(&again).expect("a plan").term).lineage(), 0x2_0001);
}

fn registered(position: Position) -> Position {
    let directory = Registration { directory: position.member, ..Registration::default() };
    Position { directory: Some(directory), ..position }
}

fn emptied(member: u64) -> Position {
    registered(Position { member, is_fenced: true, ..Position::default() })
}

/// Members that all reach each other.
fn connected<const COUNT: usize>(positions: [Position; COUNT]) -> [Position; COUNT] {
    let contacts: Vec<_> = positions.iter().map(|it| it.contact(true)).collect();
    positions.map(|it| Position { contacts: contacts.clone(), ..it })
}

#[test]
fn what_one_survivor_reaches_can_veto() {
    let with = |contacts: &[Contact]| {
        let mut positions = connected([standby(1, &[1, 2], 1), standby(2, &[1], 1)]);
        positions[1].contacts.extend(contacts);
        source_of(&positions)
    };
    let voter = |member| standby(member, &[1], 1).contact(false);
    assert_eq!(with(&[voter(7), voter(7)]), Ok(1));
    assert_eq!(with(&[voter(7), voter(8)]), Err(NotRecoverable::QuorumReachable));
    assert_eq!(
        with(&[Contact { hears_leader: true, ..voter(7) }]),
        Err(NotRecoverable::LeaderReachable(MemberId(7)))
    );
    assert_eq!(
        with(&[Contact { is_peer: true, ..voter(7) }]),
        Err(NotRecoverable::Overlooked(MemberId(7), MemberId(2)))
    );
}

#[test]
fn survivors_must_reach_their_source_and_share_its_history() {
    let mut positions = connected([standby(1, &[1, 2], 1), standby(2, &[1], 1)]);
    positions[1].contacts.clear();
    assert_eq!(source_of(&positions), Err(NotRecoverable::Unreachable(MemberId(2), MemberId(1))));
    positions[0].other_histories = vec![2];
    assert_eq!(source_of(&positions), Err(NotRecoverable::OtherHistory(MemberId(1), MemberId(2))));
    positions[0].contacts.clear();
    assert_eq!(source_of(&positions[..1]), Ok(1));
}

#[test]
fn fenced_members_survive_but_are_no_quorum() {
    let source = Position { encrypted: vec![9], ..registered(standby(7, &[1], 1)) };
    let recovery = plan(&connected([source, emptied(8), emptied(9)])).expect("a plan");
    assert!(recovery.survivors.keys().eq(&[7, 8]), "9 has lost its encryption");
    assert!(recovery.directories.keys().eq(&[7, 8]));
}

#[test]
fn voters_that_lack_a_committed_entry_are_no_quorum() {
    let positions = connected([standby(7, &[1], 1), standby(8, &[1], 1), standby(1, &[1, 2], 2)]);
    assert_eq!(source_of(&positions), Ok(1));
}

#[test]
fn an_unconfirmed_recovery_is_continued_unless_the_cluster_has_gone_on() {
    let term = Term::first_of_lineage(1).0;
    let fork = Some(Fork { committed: 1, lineage: 0, voters: vec![7, 8, 9], terms: vec![term] });
    let begun = |member| Position {
        fork: fork.clone(),
        voters: vec![1, 2],
        learners: Vec::new(),
        ..standby(member, &[1, term], 2)
    };
    let survivors = |other| plan(&connected([begun(1), other])).expect("a plan").survivors;
    assert_eq!(survivors(begun(2)), [(1, 2), (2, 2)].into());
    assert_eq!(survivors(standby(2, &[1], 1)), [(1, 2), (2, 1)].into());
    assert_eq!(survivors(standby(2, &[1, 2, 2], 3)), [(2, 3)].into());
    let returned = connected([begun(1), standby(7, &[1], 1), standby(8, &[1], 1)]);
    assert_eq!(source_of(&returned), Err(NotRecoverable::QuorumReachable));
}

#[test]
fn the_procedure_reports_only_what_it_knows() {
    let positions = connected([standby(1, &[1, 2], 1), standby(2, &[1], 1)]);
    let recovery = plan(&positions).expect("a plan");
    let at = |stage: Stage| {
        positions.clone().map(|it| Position {
            plan: Some(plan_id(&recovery)),
            stage: stage.into(),
            ..it
        })
    };
    let new = || Procedure::new(&recovery, 1_000);
    let rehearsed = at(Stage::Rehearsed);
    assert_eq!(new().take(0, &rehearsed[..1]), Some(Err(Failed::Rehearsal(MemberId(2)))));
    assert_eq!(new().take(60_000, &rehearsed), Some(Err(Failed::TooLate)));
    let after_rehearsal = |now_ms, responses: &[Position]| {
        let mut procedure = new();
        assert_eq!(procedure.take(0, &at(Stage::Writing)), None);
        assert!(procedure.is_rehearsing());
        assert_eq!(procedure.take(0, &rehearsed), None);
        procedure.take(now_ms, responses)
    };
    assert_eq!(after_rehearsal(1, &positions), Some(Err(Failed::NotBegun(MemberId(1)))));
    assert_eq!(after_rehearsal(1, &[]), None);
    assert_eq!(after_rehearsal(60_000, &[]), Some(Err(Failed::Unknown(MemberId(1)))));
    assert_eq!(after_rehearsal(1, &at(Stage::Expired)), Some(Err(Failed::Expired(MemberId(1)))));
    let confirmed = [1, 2].map(|member| Position {
        epoch: 1,
        ..standby(member, &[1, 1, recovery.term, recovery.term + 1], 4)
    });
    assert_eq!(after_rehearsal(1, &confirmed), Some(Ok(())));
}
