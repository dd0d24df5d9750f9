//! `--initial-cluster-state=auto`: a process that is no member waits until the others have a place for it, or until none has data.
//!
//! | the others | the process |
//! |---|---|
//! | list its peer URL for a member that has run | applies for its admission |
//! | list it for a member that has not, and one has a quorum or all agree | fills that place |
//! | all have no data, and would bootstrap the same cluster | bootstraps |
//! | say anything else, or one is silent | waits |
//!
//! A volume with the data of a former member gives way only to a cluster that has a quorum.

use state::members::Member;
use state::repair::Cause;
use state::{ClusterId, FormatLevel, MemberId};

use super::{
    Ask, Decision, Entry, Flags, Inputs, Purpose, Reason, Round, Step, Waiting, admission,
};
use replication::identity::{Place, find_place};
use replication::places::{LeftOver, MemberResponse, Question, Response};
use replication::wal::LogEnd;

/// What such a process has on its disk.
#[derive(Clone, Copy, Debug)]
pub(super) enum Volume {
    Empty,
    Removed(LeftOver),
    /// The data of this member, which a recovery has lost, or which has missed its removal before one. It is kept.
    Superseded(MemberId),
}

pub(super) fn decide(inputs: Inputs<'_>, volume: Volume) -> Decision {
    let flags = inputs.flags;
    if flags.needs_discovery {
        return Err(Reason::Flags(
            "--initial-cluster-state=auto needs all members in --initial-cluster, and does not work with discovery".to_owned(),
        ));
    }
    let (question, without_data) = match volume {
        Volume::Empty => {
            (Question::default(), Some(flags.founder.clone().map_err(Reason::Flags)?.cluster))
        }
        Volume::Removed(left_over) => {
            (Question { committed: left_over.committed, ..Question::default() }, None)
        }
        Volume::Superseded(member) => (Question { member, ..Question::default() }, None),
    };
    let known = inputs.found.files.iter().flat_map(|it| it.others()).flat_map(|it| &it.peer_urls);
    let ask = Ask { question, ..Ask::new(Purpose::Place, flags.others.keys().chain(known)) };
    let wait = |reason| Ok(Step::Wait(Waiting { reason, ask, without_data, member: None }));
    let Some(round) = inputs.round else { return wait(Reason::Asking) };
    let found = match without_data {
        _ if round.members().any(|it| it.has_quorum) => with_quorum(round, volume).map(Some),
        Some(cluster) => without_quorum(flags, round, cluster),
        None => Err(Reason::NoQuorum),
    };
    match found {
        Err(reason) => wait(reason),
        Ok(None) => Ok(Step::Bootstrap),
        Ok(Some(Place { report, member, has_run: true }))
            if !flags.auto_repair || report.active_level < FormatLevel::REPAIR =>
        {
            wait(Reason::NoRepair(member))
        }
        Ok(Some(Place { report, member, has_run: true })) => {
            match admission::apply(inputs, report.cluster, member, Cause::Empty)? {
                // The next round must prove again that the volume gives way.
                Step::Wait(it) => Ok(Step::Wait(Waiting { ask: Ask { question, ..it.ask }, ..it })),
                step => Ok(step),
            }
        }
        Ok(Some(place)) => {
            place.report.active_level.readable_by(flags.highest_level)?;
            Ok(Step::Enter(Entry::new(place)))
        }
    }
}

fn with_quorum(round: &Round, volume: Volume) -> Result<Place<'_>, Reason> {
    let has_place =
        |it: &&MemberResponse| round.own_ids.iter().any(|id| it.report.member(*id).is_some());
    let current: Vec<_> = round.members().filter(|it| it.has_quorum).filter(has_place).collect();
    let place = place_in(round, current.iter().copied()).ok_or(Reason::NoPlace)?;
    if current.iter().any(|it| it.report.cluster != place.report.cluster) {
        return Err(Reason::TwoClusters);
    }
    let gives_way = current.iter().all(|it| match volume {
        Volume::Empty => true,
        Volume::Removed(left_over) => left_over.committed == LogEnd::EMPTY || it.has_entry,
        Volume::Superseded(former) => {
            it.has_removal || it.report.recoveries.loss_of(former).is_some()
        }
    });
    if gives_way { Ok(place) } else { Err(Reason::Unproved) }
}

/// Any of these reports may be old. An application does no harm then, but a vote needs the word of everybody. `None` means a bootstrap.
fn without_quorum<'a>(
    flags: &Flags,
    round: &'a Round,
    cluster: ClusterId,
) -> Result<Option<Place<'a>>, Reason> {
    let place = place_in(round, round.members().filter(|it| it.is_metastore));
    if place.is_some_and(|it| it.has_run) {
        return Ok(place);
    }

    // Any other reason says more.
    let mut starting = None;
    for (url, response) in &round.responses {
        let (url, stand_in) = (url.clone(), round.stand_in(flags, url));
        match (response, place) {
            (Response::Silent(_), _) if !flags.others.contains_key(&url) => {}
            (Response::Silent(error), _) => {
                return Err(Reason::Silent { url, error: error.clone() });
            }
            (Response::Member(it), _) if !it.is_metastore => {
                return Err(Reason::Silent { url, error: "it runs etcd".to_owned() });
            }
            (Response::NoData(_), _) if let Some(other) = stand_in => {
                return Err(Reason::Silent {
                    url,
                    error: format!("{} has its address", other.name),
                });
            }
            (Response::NoData(other), None) if *other != cluster => {
                return Err(Reason::OtherFlags(url));
            }
            (Response::NoData(_), _) => {}
            (Response::Member(it), Some(place))
                if stand_in.is_none() && confirms(flags, round, it, place) => {}
            _ if round.is_starting(&url, cluster) => starting = Some(Reason::Starting(url)),
            _ => return Err(Reason::DataWithoutQuorum(url)),
        }
    }
    starting.map_or(Ok(place), Err)
}

/// Whether a member knows the place, and no voter that is not listed.
fn confirms(flags: &Flags, round: &Round, other: &MemberResponse, place: Place<'_>) -> bool {
    let report = &other.report;
    let is_other_voter = |it: &&Member| !it.is_learner && !round.own_ids.contains(&it.member_id());
    report.cluster == place.report.cluster
        && report.member(place.member).is_some()
        && report
            .members
            .iter()
            .filter(is_other_voter)
            .all(|it| it.peer_urls.iter().any(|url| flags.others.contains_key(url)))
}

fn place_in<'a>(
    round: &Round,
    responses: impl Iterator<Item = &'a MemberResponse>,
) -> Option<Place<'a>> {
    find_place(&responses.map(|it| &it.report).collect::<Vec<_>>(), &round.own_ids)
}
