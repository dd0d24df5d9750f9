//! Any log is rejected, or can be opened and gives the same when it is read twice.

use replication::consensus::{Config, Consensus, EngineState};
use replication::wal::replay;
use state::Term;

use crate::log::{CLUSTER, Log, MEMBER};

pub fn run(input: &[u8]) {
    let log = Log::parse(input);
    let Ok(Some(recovered)) = replay(&log, CLUSTER, MEMBER, log.applied) else { return };
    assert!(recovered.covered <= recovered.through);
    let again = replay(&log, CLUSTER, MEMBER, log.applied).expect("it was read a moment ago");
    assert_eq!(again.as_ref(), Some(&recovered));
    // The engine's last applied entry has the term that the log contains, so that they agree.
    let at = log.applied.0.checked_sub(recovered.first_index);
    let logged = at.and_then(|at| recovered.entries.get(usize::try_from(at).ok()?));
    let engine_state = EngineState {
        index: log.applied,
        term: logged.map_or(Term(1), |entry| Term(entry.term)),
        conf_state: recovered
            .snapshot
            .as_ref()
            .map(|mark| mark.conf_state.clone())
            .unwrap_or_default(),
        ..EngineState::default()
    };
    let _ = Consensus::open(Config::new(CLUSTER, MEMBER, 7), recovered, &engine_state);
}
