//! Calls [`decide`] with every combination of files, flags and responses of two others, and checks what must hold for each step.

use std::collections::BTreeSet;
use std::mem::discriminant;
use std::sync::Arc;

use state::members::Member;
use state::recovery::{Recoveries, Recovery};
use state::repair::{Cause, DirectoryId};
use state::terms::TermStart;
use state::{ClusterId, FormatLevel, LogIndex, MemberId};

use super::*;
use replication::known_peers::KnownPeers;
use replication::places::{LeftOver, MemberResponse, Response};
use replication::repair::Directory;
use replication::roster::ClusterReport;

const CLUSTER: ClusterId = ClusterId(7);
const OWN: MemberId = MemberId(1);
const NEW_DIRECTORY: DirectoryId = DirectoryId(50);

/// What responds at a peer URL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Other {
    Silent,
    Empty,
    EmptyWithOtherFlags,
    EmptyStandIn,
    Waiting,
    /// A member that expects the first startup of this one.
    Expects,
    WithoutQuorum,
    WithQuorum,
    Admits,
    HasRemoved,
    HasLost,
}

const OTHERS: [Other; 11] = {
    use Other::*;
    [
        Silent,
        Empty,
        EmptyWithOtherFlags,
        EmptyStandIn,
        Waiting,
        Expects,
        WithoutQuorum,
        WithQuorum,
        Admits,
        HasRemoved,
        HasLost,
    ]
};

fn url(id: u64) -> String {
    format!("http://{id}")
}

fn rows() -> Vec<Member> {
    (1..=3)
        .map(|id| Member {
            id,
            name: url(id),
            peer_urls: vec![url(id)],
            client_urls: vec![url(id)],
            ..Member::default()
        })
        .collect()
}

fn response(other: Other) -> Response {
    let mut report = ClusterReport {
        cluster: CLUSTER,
        members: rows(),
        active_level: FormatLevel::REPAIR,
        highest_level: FormatLevel::HIGHEST,
        recoveries: Arc::default(),
        directories: [].into(),
    };
    match other {
        Other::Silent => return Response::Silent(String::new()),
        Other::Empty | Other::EmptyStandIn => return Response::NoData(CLUSTER),
        Other::EmptyWithOtherFlags => return Response::NoData(ClusterId(8)),
        Other::Waiting => return Response::Waiting,
        Other::Expects => {
            (report.members[0].name, report.members[0].client_urls) = Default::default()
        }
        Other::WithoutQuorum | Other::WithQuorum => {}
        Other::Admits => report.directories = [(OWN, NEW_DIRECTORY)].into(),
        Other::HasRemoved => {
            report.members[0] = Member { id: 9, peer_urls: vec![url(1)], ..Member::default() }
        }
        Other::HasLost => {
            let recovery = Recovery {
                epoch: 1,
                former_members: vec![report.members.remove(0)],
                is_confirmed: true,
                ..Recovery::default()
            };
            report.recoveries = Arc::new(Recoveries { all: vec![recovery] });
        }
    }
    let (has_quorum, has_removal) = (other != Other::WithoutQuorum, other == Other::HasRemoved);
    Response::Member(Box::new(MemberResponse {
        has_quorum,
        has_removal,
        has_entry: has_removal,
        ..MemberResponse::of(report)
    }))
}

fn rounds() -> Vec<(Vec<Other>, Option<Round>)> {
    let pairs = OTHERS.iter().flat_map(|one| {
        OTHERS.iter().filter(move |other| one <= *other).map(move |other| vec![*one, *other])
    });
    let round = |others: Vec<Other>| {
        let mut round = Round::new(
            Purpose::Place,
            (2..).zip(&others).map(|(id, it)| (url(id), response(*it))).collect(),
            &[url(1)],
        );
        for (id, other) in (2..).zip(&others).filter(|(_, it)| **it != Other::Silent) {
            let sender = if *other == Other::EmptyStandIn { 4 } else { id };
            round.senders.insert(url(id), Sender { name: url(sender), member: MemberId(sender) });
            let fit = if *other == Other::HasRemoved {
                Ok(MemberId(9))
            } else {
                Ok(OWN)
                    .and_then(|id| (*other != Other::HasLost).then_some(id).ok_or_else(String::new))
            };
            round.fits.insert(url(id), fit);
        }
        (others, Some(round))
    };
    pairs.map(round).chain([(Vec::new(), None)]).collect()
}

fn all_flags() -> Vec<Flags> {
    let others = [2, 3].map(|id| (url(id), Listed { name: url(id), member: MemberId(id) })).into();
    let plain = Flags {
        peer_urls: vec![url(1)],
        others,
        ..Flags::new(Founder { cluster: CLUSTER, member: OWN }, NEW_DIRECTORY)
    };
    let with = |(state, bits): (InitialState, u8)| Flags {
        state,
        auto_repair: bits & 1 == 0,
        force_new_cluster: bits & 2 != 0,
        rejoin: (bits & 4 != 0).then(|| url(2)).into_iter().collect(),
        ..plain.clone()
    };
    let states = [InitialState::New, InitialState::Existing, InitialState::Auto];
    let rare = [
        Flags { needs_discovery: true, ..plain.clone() },
        Flags { engine: Some("other".to_owned()), ..plain.clone() },
    ];
    states
        .into_iter()
        .flat_map(|state| (0..8).map(move |bits| (state, bits)))
        .map(with)
        .chain(rare)
        .collect()
}

/// Each of `changes` applied to each of `all`.
fn vary(all: Vec<Files>, changes: &[&dyn Fn(&mut Files)]) -> Vec<Files> {
    let changed = |files: &Files, change: &dyn Fn(&mut Files)| {
        let mut files = files.clone();
        change(&mut files);
        files
    };
    all.iter().flat_map(|files| changes.iter().map(|change| changed(files, change))).collect()
}

fn all_found() -> Vec<Found> {
    let peers = KnownPeers { term: Some(TermStart::default()), ..KnownPeers::new(&rows()) };
    let plain = Files { level: FormatLevel::REPAIR, peers, ..Files::new(CLUSTER, OWN) };
    let faults = [
        Fault::Outgrown,
        Fault::DiskFull,
        Fault::StateDamaged,
        Fault::StateLost,
        Fault::LogDamaged,
    ];
    let failed = faults.iter().flat_map(|it| {
        [None, Some(*it)].map(|remedied| (Loading::Failed(*it, Finding::default()), remedied))
    });
    let loadings: Vec<_> = failed
        .chain([
            (Loading::NotTried, None),
            (Loading::Done(Replayed { members: rows(), ..Replayed::default() }), None),
        ])
        .collect();
    let usable = [Log::Sound, Log::Other, Log::Blank]
        .into_iter()
        .flat_map(|log| loadings.iter().map(move |it| (log.clone(), it.clone())));
    let unusable = [Log::Unborn, Log::Damaged(Finding::default()), Log::Unmounted(String::new())]
        .map(|log| (log, (Loading::NotTried, None)));
    let all = usable
        .chain(unusable)
        .map(|(log, (loading, remedied))| Files { log, loading, remedied, ..plain.clone() })
        .collect();
    let all = vary(
        all,
        &[
            &|it| (it.peers, it.level) = (KnownPeers::default(), FormatLevel::FIRST),
            &|it| {
                it.directory =
                    Directory { id: DirectoryId(5), registered_at: LogIndex(5), fence: None }
            },
            &|it| it.directory = Directory::fenced(Cause::Empty),
            &|it| it.directory = Directory::fenced(Cause::Outdated),
        ],
    );
    let all = vary(
        all,
        &[
            &|_| {},
            &|it| it.is_moving = true,
            &|it| it.outdated = Some(String::new()),
            &|it| (it.outdated, it.is_superseded) = (Some(String::new()), true),
            &|it| {
                it.left_over = Some(LeftOver {
                    committed: replication::wal::LogEnd { index: 5, term_id: 5 },
                    ..LeftOver::default()
                })
            },
            &|it| it.is_state_damaged = true,
            &|it| it.is_giving_up_state = true,
            &|it| it.was_restored = true,
        ],
    );
    let others = [
        Found::default(),
        Found { objections: [url(2)].into(), ..Found::default() },
        Found { has_etcd_data: true, ..Found::default() },
        Found { lack_of_room: Some(String::new()), ..Found::default() },
    ];
    all.into_iter()
        .map(|files| Found { files: Some(files), ..Found::default() })
        .chain(others)
        .collect()
}

/// Whether the rules allow this step.
fn is_allowed(step: &Step, found: &Found, flags: &Flags, others: &[Other]) -> bool {
    let any = |kinds: &[Other]| others.iter().any(|it| kinds.contains(it));
    let files = found
        .files
        .as_ref()
        .filter(|it| !it.is_unused() || it.is_superseded && flags.waits_for_place());
    let has = |holds: fn(&Files) -> bool| files.is_some_and(holds);
    let has_log = has(|it| matches!(it.log, Log::Sound | Log::Blank));

    let repairs = flags.auto_repair && !flags.force_new_cluster;
    match step {
        Step::Bootstrap | Step::Enter(_) if flags.force_new_cluster => false,
        Step::Bootstrap if flags.waits_for_place() => {
            files.is_none() && others == [Other::Empty; 2]
        }
        Step::Bootstrap => {
            let is_objected = any(&[Other::Waiting])
                || !found.objections.is_empty()
                    && matches!(others[0], Other::Silent | Other::EmptyStandIn);
            files.is_none()
                && others.iter().all(|it| *it <= Other::Expects)
                && (!is_objected || any(&[Other::Expects]))
        }
        Step::Enter(_) | Step::LeaveEpoch if has(|it| matches!(it.log, Log::Unmounted(_))) => false,
        Step::Enter(Entry { admission: Some(_), .. }) => repairs && any(&[Other::Admits]),
        // It votes at once.
        Step::Enter(Entry { member, .. }) if *member == OWN => any(&[Other::Expects]),
        Step::Enter(_) => any(&[Other::HasRemoved]),
        Step::MarkSuperseded(_) => any(&[Other::HasLost]),
        Step::LeaveEpoch => {
            found.files.as_ref().is_some_and(|it| it.is_superseded) && !flags.rejoin.is_empty()
        }
        Step::FinishMove => found.files.as_ref().is_some_and(|it| it.is_moving),
        Step::GiveUpState => repairs && has_log && has(|it| it.is_giving_up_state),
        Step::Load { replay: Replay::StateLost, .. } => repairs && has_log,
        Step::Fence => has_log,
        Step::Load { replay: Replay::Deferred, .. } => {
            has_log
                && !flags.force_new_cluster
                && has(|it| matches!(it.loading, Loading::Failed(Fault::DiskFull, _)))
        }
        Step::Load { .. } | Step::Convert => {
            has_log
                && (flags.force_new_cluster
                    || has(|it| {
                        it.outdated.is_none()
                            || !matches!(it.loading, Loading::NotTried)
                            || it.emptied().is_some()
                    }))
        }
        Step::Serve(_) => has_log && has(|it| matches!(it.loading, Loading::Done(_))),
        // The same question again would never end.
        Step::Ask(ask) => others.is_empty() || ask.purpose == Purpose::Standby,
        Step::Wait(it) if it.ask.application.is_some() && found.lack_of_room.is_some() => false,
        // Data is never reported as none.
        Step::Wait(waiting) => {
            waiting.without_data.is_some() == files.is_none()
                || found.files.as_ref().is_some_and(|it| it.is_unused())
        }
        Step::TakeOver => found.has_etcd_data,
        Step::Discover => files.is_none() && flags.needs_discovery,
        Step::Restart => has(|it| matches!(it.loading, Loading::Failed(Fault::Outgrown, _))),
        Step::Stop(Reason::AlreadyBootstrapped(_)) => found.lack_of_room.is_none(),
        Step::Stop(_) => true,
    }
}

#[test]
fn every_input_leads_to_a_step_that_the_rules_allow() {
    let (rounds, all_flags, mut kinds) = (rounds(), all_flags(), Vec::new());
    for found in all_found() {
        for flags in &all_flags {
            for (others, round) in &rounds {
                let step = decide(&found, flags, round.as_ref());
                assert!(
                    is_allowed(&step, &found, flags, others),
                    "{step:#?}\nafter {others:?} for {found:#?}\nwith {flags:?}"
                );
                if !kinds.contains(&discriminant(&step)) {
                    kinds.push(discriminant(&step));
                }
            }
        }
    }
    assert_eq!(kinds.len(), 16, "every kind of step is reached");
}

#[test]
fn an_objection_lasts_until_its_own_source_responds_without_data() {
    let (flags, found) =
        (&all_flags()[0], Found { objections: [url(2)].into(), ..Found::default() });
    for (others, round) in rounds() {
        let Some(round) = round.filter(|_| others[1] <= Other::EmptyStandIn) else { continue };
        let lasts = matches!(others[0], Other::Silent | Other::EmptyStandIn);
        assert_eq!(
            objections(&found, flags, &round),
            lasts.then(|| url(2)).into_iter().collect::<BTreeSet<_>>(),
            "{others:?}"
        );
    }
}

#[test]
fn only_a_member_with_data_leads_to_the_advice_to_recover() {
    // The member has not applied the entries of its bootstrap yet.
    let without_list = |has_keys| {
        let Response::Member(mut other) = response(Other::WithoutQuorum) else {
            unreachable!("it is a member")
        };
        other.report.members.clear();
        other.has_keys = has_keys;
        Response::Member(other)
    };

    for state in [InitialState::New, InitialState::Auto] {
        let flags = Flags { state, ..all_flags()[0].clone() };
        let advises_recovery = |second, third| {
            let responses = [(url(2), second), (url(3), third)].into();
            let mut round = Round::new(Purpose::Place, responses, &[url(1)]);
            round.senders.insert(url(2), Sender { name: url(2), member: MemberId(2) });

            match decide(&Found::default(), &flags, Some(&round)) {
                Step::Wait(waiting) => waiting.reason.to_string().contains("recover"),
                step => panic!("{step:?}"),
            }
        };

        assert!(!advises_recovery(without_list(false), response(Other::Empty)), "{state:?}");
        assert!(advises_recovery(without_list(true), response(Other::Empty)), "{state:?}");
        assert!(advises_recovery(without_list(false), Response::Waiting), "{state:?}");
    }
}

#[test]
fn a_founder_finds_its_member_after_its_peer_url_has_changed() {
    let responses = [(url(2), response(Other::WithQuorum))].into();
    let round = Round::new(Purpose::Bootstrap, responses, &[url(9)]);
    assert_eq!(round.place_of_founder(CLUSTER, OWN).map(|it| it.member), Some(OWN));
    assert!(round.place_of_founder(ClusterId(8), OWN).is_none());
}

#[test]
fn a_forced_process_without_data_bootstraps_if_it_lists_nobody() {
    let alone = Flags::new(Founder { cluster: CLUSTER, member: OWN }, NEW_DIRECTORY);
    let flags = Flags { force_new_cluster: true, ..alone };
    assert_eq!(decide(&Found::default(), &flags, None), Step::Bootstrap);
}

#[test]
fn only_a_confirmed_recovery_keeps_a_lost_member_from_starting() {
    for is_confirmed in [false, true] {
        let Response::Member(mut other) = response(Other::HasLost) else {
            unreachable!("it is a member")
        };
        Arc::make_mut(&mut other.report.recoveries).all[0].is_confirmed = is_confirmed;
        let checked = check_restart(
            &all_flags()[0],
            CLUSTER,
            OWN,
            (LogIndex(3), state::Term(1)),
            &other.report,
        );
        assert_eq!(checked.is_err(), is_confirmed);
    }
}
