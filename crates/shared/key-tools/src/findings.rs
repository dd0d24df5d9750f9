//! What is wrong with a cluster, for `explain` and for the console.
//!
//! ```text
//! members ──▶ Survey ──▶ diagnose ──▶ findings: the causes in order, each with its symptoms
//! ```
//!
//! [`diagnose`] is pure, and concludes only what the survey shows. A silent member may have the
//! only copy of a write, so silence never leads to the advice to remove anything.

mod calls;
mod clusters;
mod links;
mod members;
mod space;
mod survey;
#[cfg(test)]
mod tests;
mod upkeep;

use std::fmt::Display;

pub use survey::{FailedCall, Repair, Report, Survey};

/// The histograms of disks and calls.
pub const SYNCS: &str = "etcd_disk_wal_fsync_duration_seconds";
pub const CALLS: &str = "grpc_server_handling_seconds";
/// Streams last as long as their clients want.
pub const SINGLE_CALLS: &str = "grpc_type=\"unary\"";

#[derive(Debug, Default)]
pub struct Diagnosis {
    /// The most urgent is the first.
    pub findings: Vec<Finding>,
    /// What an operator should know, although it affects no request.
    pub notes: Vec<Finding>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Finding {
    pub kind: Kind,
    /// It may quote names that users have chosen.
    pub what: String,
    pub advice: String,
    /// The findings that the same remedy ends. They have no symptoms themselves.
    pub symptoms: Vec<Finding>,
}

/// Findings appear in this order. A cause stands above all of its symptoms.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// An endpoint or a member belongs to another cluster.
    OtherCluster,
    Swap,
    ExpiredPeerCertificate,
    NoQuorum,
    Corrupt,
    NoSpace,
    Migration,
    Repair,
    /// A member that runs has no leader, but the others have one.
    CutOff,
    Missing,
    /// The connection from here to a member fails.
    Unreachable,
    TenantAlarm,
    Damage,
    /// Changed TLS files cannot be loaded, or the other members would reject them.
    TlsReload,
    /// Two voters that follow the leader do not reach each other.
    Link,
    SlowDisk,
    Memory,
    OpenFiles,
    Quota,
    Backups,
    Certificate,
    /// A member would form a second cluster after losing its data.
    InitialCluster,
    Limit,
    Elections,
    Lag,
    SlowCalls,
    Timeouts,
    /// Calls that were rejected for a limit, or for lack of space.
    Rejections,
    /// Calls that were rejected because of the alarm `CORRUPT`.
    CorruptCalls,
    Other,
    /// The survey is incomplete, which a script must not take for health.
    NoLogin,
    Note,
}

pub fn diagnose(survey: &Survey) -> Diagnosis {
    // The other rules compare reports, which makes sense only within one cluster.
    let whole = survey;
    let survey = &whole.of_main_cluster();
    let members = members::Members::of(survey);
    let mut found = Found::default();

    clusters::find_members(survey, &members, &mut found);
    clusters::find_endpoints(whole, &mut found);
    members.find(&mut found);
    links::find(survey, &mut found);
    space::find(survey, &members, &mut found);
    upkeep::find(survey, &members, &mut found);
    survey.endpoints.iter().for_each(|report| calls::find(report, survey.now_seconds, &mut found));

    fold(found.0)
}

/// Puts each finding below the first one that explains it.
fn fold(mut found: Vec<Finding>) -> Diagnosis {
    found.sort_by_key(|finding| finding.kind);

    let mut diagnosis = Diagnosis::default();
    for finding in found {
        match diagnosis.findings.iter_mut().find(|it| it.kind.explains(finding.kind)) {
            Some(cause) => cause.symptoms.push(finding),
            None if finding.kind == Kind::Note => diagnosis.notes.push(finding),
            None => diagnosis.findings.push(finding),
        }
    }

    diagnosis
}

impl Kind {
    /// A kind explains itself if its findings have one remedy.
    fn explains(self, symptom: Kind) -> bool {
        use Kind::*;

        let symptoms: &[Kind] = match self {
            OtherCluster => &[OtherCluster, Timeouts],
            Swap => &[NoQuorum, Elections, Lag, SlowCalls, Timeouts],
            NoQuorum => &[Missing, Elections, Lag, SlowCalls, Timeouts],
            Corrupt | Migration => &[CorruptCalls],
            NoSpace => &[Memory, Quota, Rejections],
            Repair | CutOff => &[Lag, Timeouts],
            Missing => &[Timeouts],
            TenantAlarm => &[Rejections, CorruptCalls],
            SlowDisk => &[Elections, Lag, SlowCalls, Timeouts],
            Memory | Limit => &[Rejections],
            ExpiredPeerCertificate | TlsReload => &[self, Link],
            Backups | Certificate | Link | Timeouts | NoLogin => &[self],
            Elections => &[Elections, SlowCalls, Timeouts],
            Lag | SlowCalls => &[SlowCalls, Timeouts],
            _ => &[],
        };

        symptoms.contains(&symptom)
    }

    /// Whether it is a state of the cluster, rather than a measurement of recent requests.
    pub fn is_lasting(self) -> bool {
        self < Kind::Limit && self != Kind::SlowDisk
    }
}

#[derive(Default)]
struct Found(Vec<Finding>);

impl Found {
    /// All members tell what the cluster has recorded, and it is kept once.
    fn add(&mut self, kind: Kind, what: impl Display, advice: impl Into<String>) {
        let what = what.to_string();
        if self.0.iter().all(|known| known.what != what) {
            self.0.push(Finding { kind, what, advice: advice.into(), symptoms: Vec::new() });
        }
    }

    fn has(&self, kind: Kind) -> bool {
        self.0.iter().any(|it| it.kind == kind)
    }
}

/// `a`, `a and b`, or `a, b and c`.
fn enumerate(names: &[&str]) -> String {
    match names {
        [first @ .., last] if !first.is_empty() => format!("{} and {last}", first.join(", ")),
        _ => names.concat(),
    }
}
