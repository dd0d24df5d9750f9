//! Decides whether the outcome of a cell is a fault.
//!
//! MetaStore is never killed, never returns wrong data, and never refuses for good while it
//! reports good health. Its default engine serves every cell that etcd serves.

use std::time::Duration;

use super::cell::Server;
use super::probe::Findings;

/// `etcd` is the outcome of the same load in the same container, if etcd has run.
pub(super) fn judge(server: Server, outcome: &Outcome, etcd: Option<&Outcome>) -> Option<Fault> {
    let must_serve = server == Server::Default && etcd.is_none_or(Outcome::is_served);

    if server == Server::Etcd {
        None
    } else if outcome.kills > 0 {
        Some(Fault::Killed)
    } else if outcome.end == End::WrongData {
        Some(Fault::WrongData)
    } else if outcome.probes.has_failed_while_green {
        Some(Fault::RefusesWhileGreen)
    } else {
        (must_serve && !outcome.is_served()).then_some(Fault::NotServed)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    Killed,
    WrongData,
    RefusesWhileGreen,
    NotServed,
}

#[derive(Default)]
pub(super) struct Outcome {
    pub(super) end: End,
    pub(super) kills: usize,
    pub(super) refusals: u64,
    pub(super) peak_bytes: u64,
    pub(super) probes: Findings,
    pub(super) elapsed: Duration,
    /// The first error of any request, even if a retry has succeeded.
    pub(super) first_error: Option<String>,
    /// The error that has ended the load.
    pub(super) load_error: Option<String>,
}

/// How a load has ended.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum End {
    Verified,
    WrongData,
    #[default]
    Unfinished,
}

impl Outcome {
    pub(super) fn is_served(&self) -> bool {
        self.end == End::Verified && self.kills == 0 && !self.probes.has_failed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::containers::probe::Service;

    fn served() -> Outcome {
        Outcome { end: End::Verified, refusals: 7, ..Outcome::default() }
    }

    #[test]
    fn planted_faults_are_found_with_every_engine_even_if_etcd_has_them_too() {
        let probes = Findings { has_failed_while_green: true, ..Findings::default() };
        for (outcome, fault) in [
            (served(), None),
            (Outcome { kills: 1, ..served() }, Some(Fault::Killed)),
            (Outcome { end: End::WrongData, ..served() }, Some(Fault::WrongData)),
            (Outcome { probes, ..served() }, Some(Fault::RefusesWhileGreen)),
        ] {
            for server in [Server::Default, Server::Memory, Server::Rocksdb] {
                assert_eq!(judge(server, &outcome, Some(&outcome)), fault);
            }
            assert_eq!(judge(Server::Etcd, &outcome, None), None);
        }
    }

    #[test]
    fn the_default_engine_must_serve_unless_etcd_fails() {
        let killed = Outcome { kills: 1, ..served() };
        let probes = Findings { during: Some(Service::NoWatch), ..Findings::default() };
        for outcome in [Outcome::default(), Outcome { probes, ..served() }] {
            assert_eq!(judge(Server::Default, &outcome, Some(&served())), Some(Fault::NotServed));
            assert_eq!(judge(Server::Default, &outcome, None), Some(Fault::NotServed));
            assert_eq!(judge(Server::Default, &outcome, Some(&killed)), None);
            assert_eq!(judge(Server::Memory, &outcome, Some(&served())), None);
        }
    }
}
