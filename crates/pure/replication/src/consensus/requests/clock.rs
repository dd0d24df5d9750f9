//! Cluster time: the last time in the log, plus the time that the clock of this process has measured
//! since.
//!
//! ```text
//! last time in the log 5000 ms, read at 70 ms of this process ─▶ at 90 ms it is 5020 ms
//! ```
//!
//! A leader continues from the time of the last batch in its log, plus the time since then (`unlogged_time.rs`). It uses
//! its own monotonic clock, so no wall clock matters. The code that creates a batch ensures that its time is not below that of the
//! last one.

use state::ClusterTime;

/// Computes the cluster time from readings of the process clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct Clock {
    anchor: Anchor,
    /// The first reading of the process clock.
    started_ms: Option<u64>,
    /// The newest reading of the process clock.
    now_ms: u64,
    /// The clock never shows an earlier time than this.
    lowest: ClusterTime,
}

/// A cluster time, and the reading of the process clock at that moment.
#[derive(Clone, Copy, Debug, Default)]
struct Anchor {
    cluster_time: ClusterTime,
    process_ms: u64,
}

impl Clock {
    /// Continues from the last time in the log.
    pub(in crate::consensus) fn new(log_time: ClusterTime) -> Clock {
        let anchor = Anchor { cluster_time: log_time, process_ms: 0 };
        Clock { anchor, started_ms: None, now_ms: 0, lowest: ClusterTime(0) }
    }

    /// Takes a reading of the process clock.
    pub(in crate::consensus) fn advance(&mut self, now_ms: u64) {
        if self.started_ms.is_none() {
            self.anchor.process_ms = now_ms;
            self.started_ms = Some(now_ms);
        }
        self.now_ms = self.now_ms.max(now_ms);
    }

    /// The time between the first reading and the newest.
    pub(in crate::consensus) fn running_ms(&self) -> u64 {
        self.started_ms.map_or(0, |started_ms| self.now_ms - started_ms)
    }

    /// Sets the clock.
    pub(in crate::consensus) fn continue_from(&mut self, cluster_time: ClusterTime) {
        self.anchor = Anchor { cluster_time, process_ms: self.now_ms };
    }

    /// The same clock, but it never shows an earlier time than `lowest`.
    pub(in crate::consensus) fn not_before(self, lowest: ClusterTime) -> Clock {
        Clock { lowest, ..self }
    }

    /// The cluster time at a reading of the process clock.
    pub fn at(&self, now_ms: u64) -> ClusterTime {
        let passed = self.started_ms.map_or(0, |_| now_ms.saturating_sub(self.anchor.process_ms));
        ClusterTime(self.anchor.cluster_time.0.saturating_add(passed)).max(self.lowest)
    }

    /// The cluster time at the newest reading.
    pub fn now(&self) -> ClusterTime {
        self.at(self.now_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_continues_from_the_log_and_never_runs_backwards() {
        let mut clock = Clock::new(ClusterTime(5000));
        assert_eq!(clock.now(), ClusterTime(5000));
        clock.advance(70);
        clock.advance(90);
        assert_eq!(clock.now(), ClusterTime(5020));
        clock.advance(80);
        assert_eq!(clock.now(), ClusterTime(5020), "a reading from the past changes nothing");
    }

    #[test]
    fn a_new_leader_can_set_its_clock_back() {
        let mut clock = Clock::new(ClusterTime(1000));
        clock.advance(0);
        clock.advance(60_000);
        clock.continue_from(ClusterTime(1500));
        assert_eq!(clock.now(), ClusterTime(1500));
    }
}
