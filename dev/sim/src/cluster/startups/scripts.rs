//! Records the messages and the steps of a run as text.

mod plays;

pub use plays::SCRIPTS;

use bytes::Bytes;
use replication::peer::ToConsensus;

use prost::Message;
use start_plan::Step;
use state::Term;
use state::repair::Cause;

use super::site::Site;

/// The fields of a message of raft that a reader needs.
#[derive(Message)]
struct Raft {
    #[prost(uint32, tag = "1")]
    kind: u32,
    #[prost(uint64, tag = "4")]
    term: u64,
    #[prost(uint64, tag = "6")]
    index: u64,
    #[prost(bytes = "bytes", repeated, tag = "7")]
    entries: Vec<Bytes>,
    #[prost(uint64, tag = "8")]
    commit: u64,
    #[prost(bool, tag = "10")]
    reject: bool,
}

/// The same for a condition.
#[derive(Message)]
struct Condition {
    #[prost(uint64, tag = "3")]
    last: u64,
    #[prost(bool, tag = "5")]
    hears_leader: bool,
    #[prost(enumeration = "Cause", optional, tag = "6")]
    cause: Option<i32>,
}

/// `None` for heartbeats and reads.
pub(super) fn describe(message: &ToConsensus) -> Option<String> {
    let Raft { kind, term, index, entries, commit, reject } = match message {
        ToConsensus::Raft(bytes) => Raft::decode(bytes.clone()).ok()?,
        ToConsensus::Commands(it) => {
            return Some(format!("forwards {} command", it.commands.len()));
        }
        ToConsensus::Condition(it) => {
            let Condition { last, hears_leader, cause } =
                Condition::decode(&it.encode_to_vec()[..]).ok()?;
            let cause = Cause::of(cause)
                .map(|it| format!(", needs a repair ({})", it.name()))
                .unwrap_or_default();
            return Some(format!(
                "condition: log to {last}, {} leader{cause}",
                if hears_leader { "hears a" } else { "no" }
            ));
        }
        ToConsensus::Refused { .. } => return None,
    };
    let answer = if reject { "rejected" } else { "granted" };
    let what = match kind {
        3 if entries.is_empty() => format!("commit {commit}"),
        3 => format!("append {}..={}, commit {commit}", index + 1, index + entries.len() as u64),
        4 if reject => format!("lacks {index}"),
        4 => format!("has {index}"),
        5 => format!("asks for a vote, log to {index}"),
        6 => format!("vote {answer}"),
        7 => "snapshot".to_owned(),
        17 => format!("asks for a pre-vote, log to {index}"),
        18 => format!("pre-vote {answer}"),
        _ => return None,
    };
    let (lineage, first) = (Term(term).lineage(), Term::first_of_lineage(Term(term).lineage()).0);
    Some(if lineage == 0 {
        format!("term {term}: {what}")
    } else {
        format!("new lineage, term {}: {what}", term - first)
    })
}

/// `None` for a step that changes nothing.
pub(super) fn describe_step(step: &Step) -> Option<String> {
    match step {
        Step::Wait(waiting) => Some(format!("waits: {}", waiting.reason)),
        Step::Enter(_) => Some("is admitted, and creates an empty log".to_owned()),
        Step::Serve(_) => Some("runs".to_owned()),
        _ => None,
    }
}

impl Site {
    /// Adds a line to the script, if one is recorded. A message that is repeated unchanged stands once.
    pub(super) fn record(&mut self, line: impl FnOnce() -> Option<String>) {
        if let Some(script) = &mut self.script {
            script.extend(line().filter(|line| !script.contains(line)));
        }
    }
}
