//! What a failed attempt says about the request.

use std::error::Error as _;

use tonic::{Code, ConnectError, Status};

use super::Repeat;
use crate::error::{Error, Reason, Source};

/// etcd's response to the renewal of a lease while the leader changes, or while its raft loop is late.
const STALE_LEADER: &str = "not a primary lessor";

/// The header of a member that waits for its startup or a repair, and so begins no request.
const WAITING: &str = "x-metastore-waiting";

/// Why an attempt failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// There was no connection.
    NotSent,
    /// The connection has taken no more requests. The member may well accept a new one.
    TurnedAway,
    /// The member has refused it before it did anything, and another one may accept it.
    WrongMember,
    /// The request was sent, and its result is unknown. Another member may answer.
    Lost,
    /// The same, but another attempt would not help.
    Unclear,
    /// The request had no effect, and would be refused again.
    Refused,
}

impl Failure {
    /// What a status means that one of `endpoints_count` endpoints has caused.
    pub(crate) fn of(status: &Status, endpoints_count: usize) -> Failure {
        // Only errors of this side have a source.
        if let Some(source) = status.source() {
            let mut causes = std::iter::successors(Some(source), |error| (*error).source());
            return causes.find_map(proof_of_no_effect).unwrap_or(Failure::Lost);
        }

        let is_waiting = status.metadata().contains_key(WAITING);
        match (Reason::of(status.message()), status.code()) {
            (_, Code::Unavailable) if is_waiting && endpoints_count > 1 => Failure::WrongMember,
            (Reason::NoLeader, _) => Failure::WrongMember,
            (Reason::NotSupportedForLearner, _) if endpoints_count > 1 => Failure::WrongMember,
            (Reason::Other, Code::Unknown) if status.message() == STALE_LEADER => {
                Failure::WrongMember
            }
            (Reason::Other, Code::Unavailable) => Failure::Lost,
            (Reason::Other, Code::Internal | Code::DeadlineExceeded | Code::Cancelled) => {
                Failure::Unclear
            }
            // A proxy or a stopping server has cut the answer.
            (Reason::Other, Code::Unknown) if status.message().starts_with("protocol error") => {
                Failure::Unclear
            }
            _ => Failure::Refused,
        }
    }

    /// Whether other requests should avoid this member for now.
    pub(crate) fn is_of_member(self) -> bool {
        matches!(self, Failure::NotSent | Failure::WrongMember | Failure::Lost)
    }

    /// Whether the request may be sent again.
    pub(crate) fn allows(self, repeat: Repeat) -> bool {
        match self {
            Failure::NotSent | Failure::TurnedAway | Failure::WrongMember => true,
            Failure::Lost => repeat == Repeat::Harmless,
            Failure::Unclear | Failure::Refused => false,
        }
    }

    pub(crate) fn into_error(self, status: Status) -> Error {
        let source = Source::from(status.clone());
        match self {
            Failure::NotSent | Failure::TurnedAway | Failure::WrongMember => {
                Error::Unreachable { source }
            }
            Failure::Lost | Failure::Unclear => Error::Interrupted { source },
            Failure::Refused => Error::refused(status.message()),
        }
    }
}

/// `None` unless this error proves that no member has begun the request.
fn proof_of_no_effect(error: &(dyn std::error::Error + 'static)) -> Option<Failure> {
    if error.is::<ConnectError>() {
        return Some(Failure::NotSent);
    }

    let is_turned_away = match error.downcast_ref::<h2::Error>().filter(|it| it.is_remote()) {
        // h2 reports a GOAWAY only to the streams above its last id (RFC 9113, section 8.7).
        Some(error) if error.is_go_away() => error.reason() == Some(h2::Reason::NO_ERROR),
        Some(error) => error.reason() == Some(h2::Reason::REFUSED_STREAM),
        // The text is that of hyper, for a request that was still waiting when the connection
        // closed. With another text, the request is just not repeated.
        None => error.to_string() == "operation was canceled",
    };
    is_turned_away.then_some(Failure::TurnedAway)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_requests_without_effect_are_sent_again() {
        let answered = |code, text: &str| Failure::of(&Status::new(code, text), 3);
        let refused =
            answered(Code::OutOfRange, "etcdserver: mvcc: required revision has been compacted");
        assert_eq!(refused, Failure::Refused);
        assert!(!refused.allows(Repeat::Harmless));
        let stopped = answered(Code::Unavailable, "etcdserver: server stopped");
        assert!(stopped.allows(Repeat::Harmless) && !stopped.allows(Repeat::Never));
        assert!(stopped.into_error(Status::ok("")).may_have_been_executed());
        let leaderless = answered(Code::Unavailable, "etcdserver: no leader");
        assert!(leaderless.allows(Repeat::Never));
        assert!(!leaderless.into_error(Status::ok("")).may_have_been_executed());
        let learner = Status::failed_precondition("etcdserver: rpc not supported for learner");
        assert!(Failure::of(&learner, 2).allows(Repeat::Never), "the other one may be no learner");
        assert!(!Failure::of(&learner, 1).allows(Repeat::Never));
    }

    #[test]
    fn a_write_that_a_waiting_member_has_rejected_goes_to_another_one() {
        let mut status = Status::unavailable("this member is fenced");
        assert!(!Failure::of(&status, 3).allows(Repeat::Never));

        status.metadata_mut().insert(WAITING, "true".parse().expect("it is ASCII"));
        assert!(Failure::of(&status, 3).allows(Repeat::Never));
    }

    #[test]
    fn a_renewal_that_a_stale_leader_has_rejected_is_sent_again() {
        let status = Status::unknown("not a primary lessor");
        for endpoints_count in [1, 3] {
            let failure = Failure::of(&status, endpoints_count);
            assert!(failure.allows(Repeat::Harmless));
            assert!(failure.into_error(status.clone()).is_temporary());
        }
    }

    #[test]
    fn a_failed_connection_has_sent_nothing() {
        let connect = Status::from_error(Box::new(ConnectError("refused".into())));
        assert_eq!(Failure::of(&connect, 3), Failure::NotSent);
        let broken = std::io::Error::from(std::io::ErrorKind::BrokenPipe);
        assert_eq!(Failure::of(&Status::from_error(Box::new(broken)), 3), Failure::Lost);
    }
}
