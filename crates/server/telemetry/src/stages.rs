//! Where the time of a request goes, stage by stage.
//!
//! ```text
//! write   receive ─▶ queue ─▶ log ─▶ sync ─▶ replicate ─▶ apply ─▶ send
//! read    confirm ─▶ read ─▶ send                        with other members; alone, a read has no stages
//! ```
//!
//! | stage | from | to |
//! |---|---|---|
//! | `receive` | the headers have arrived | the command is checked and encoded |
//! | `queue` | | its entry is given to the log disk of this member. At a follower, this includes the way to the leader and back |
//! | `log` | | the entry is written |
//! | `sync` | | the entry is durable here |
//! | `replicate` | | the entry is durable on a majority |
//! | `apply` | | readers see the change |
//! | `send` | | the last byte of the answer is given to the connection |
//! | `confirm` | the headers have arrived | a view shows every write that was acknowledged before |
//!
//! The core thread and the applier read the clock once for a batch, so all commands of a batch have the same times. If a
//! turn applies several entries, they have those of the first.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use prometheus::{Histogram, HistogramVec};

/// A stage with a metric. `receive` and `read` have none: the time of the call contains them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    Queue,
    Log,
    Sync,
    Replicate,
    Apply,
    Send,
    Confirm,
}

impl Stage {
    pub const ALL: [Stage; 7] = [
        Stage::Queue,
        Stage::Log,
        Stage::Sync,
        Stage::Replicate,
        Stage::Apply,
        Stage::Send,
        Stage::Confirm,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Stage::Queue => "queue",
            Stage::Log => "log",
            Stage::Sync => "sync",
            Stage::Replicate => "replicate",
            Stage::Apply => "apply",
            Stage::Send => "send",
            Stage::Confirm => "confirm",
        }
    }
}

/// The times of all stages since the start, for the metrics and the flight recorder.
pub struct StageMetrics([StageMetric; Stage::ALL.len()]);

struct StageMetric {
    seconds: Histogram,
    /// The longest time since [`StageMetrics::take_longest`].
    longest_us: AtomicU64,
}

/// How often a stage was passed, and how long it took altogether.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct StageTotal {
    pub count: u64,
    pub seconds: f64,
}

impl StageMetrics {
    /// With a histogram that has the name of the stage as its only label.
    pub fn new(seconds: &HistogramVec) -> StageMetrics {
        StageMetrics(Stage::ALL.map(|stage| StageMetric {
            seconds: seconds.with_label_values(&[stage.name()]),
            longest_us: AtomicU64::default(),
        }))
    }

    pub fn observe(&self, stage: Stage, time: Duration) {
        let metric = &self.0[stage as usize];
        metric.seconds.observe(time.as_secs_f64());
        let us = u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        // Most are not the longest, and need no exclusive access.
        if us > metric.longest_us.load(Ordering::Relaxed) {
            metric.longest_us.fetch_max(us, Ordering::Relaxed);
        }
    }

    /// The stages of an entry that is committed.
    pub fn committed(&self, log: &LogTimes) {
        self.observe(Stage::Log, log.written.saturating_duration_since(log.appended));
        self.observe(Stage::Sync, log.synced.saturating_duration_since(log.written));
        self.observe(Stage::Replicate, log.committed.saturating_duration_since(log.synced));
    }

    pub fn total(&self, stage: Stage) -> StageTotal {
        let seconds = &self.0[stage as usize].seconds;
        StageTotal { count: seconds.get_sample_count(), seconds: seconds.get_sample_sum() }
    }

    /// The longest time of a stage since the last call.
    pub fn take_longest(&self, stage: Stage) -> Duration {
        Duration::from_micros(self.0[stage as usize].longest_us.swap(0, Ordering::Relaxed))
    }
}

/// When an entry reached each stage of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogTimes {
    /// Given to the log disk.
    pub appended: Instant,
    /// The sync began.
    pub written: Instant,
    pub synced: Instant,
    pub committed: Instant,
}

/// When a command reached each stage.
#[derive(Clone, Copy, Debug)]
pub struct CommandTimes {
    /// Given to the core thread.
    pub submitted: Instant,
    pub log: LogTimes,
    /// Readers see the change.
    pub applied: Instant,
}

/// When a request reached the stages between its arrival and its answer.
#[derive(Clone, Copy, Debug)]
pub enum RequestTimes {
    /// A command was applied.
    Write(CommandTimes),
    /// The leader has confirmed that a read is linearizable.
    Read { confirmed: Instant },
}

/// The part of a request's time that a stage took.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StageTime {
    pub stage: &'static str,
    pub begun: Instant,
    pub ended: Instant,
}

impl StageTime {
    pub fn duration(&self) -> Duration {
        self.ended.saturating_duration_since(self.begun)
    }
}

impl CommandTimes {
    /// The stages until readers see the change.
    pub fn stages(&self) -> Vec<StageTime> {
        stages(self.submitted, self.ends())
    }

    fn ends(&self) -> [(&'static str, Instant); 5] {
        let CommandTimes { log, applied, .. } = self;
        [
            (Stage::Queue.name(), log.appended),
            (Stage::Log.name(), log.written),
            (Stage::Sync.name(), log.synced),
            (Stage::Replicate.name(), log.committed),
            (Stage::Apply.name(), *applied),
        ]
    }
}

impl RequestTimes {
    /// The stages of a request that arrived at `begun`, whose answer began at `answered` and was sent at `sent`. They follow
    /// each other without gaps. A command that has come after the first of its batch skips the stages that the batch had
    /// passed.
    pub fn stages(&self, begun: Instant, answered: Instant, sent: Instant) -> Vec<StageTime> {
        let send = (Stage::Send.name(), sent);
        match self {
            RequestTimes::Write(times) => {
                let receive = ("receive", times.submitted);
                stages(begun, [receive].into_iter().chain(times.ends()).chain([send]))
            }
            RequestTimes::Read { confirmed } => {
                stages(begun, [(Stage::Confirm.name(), *confirmed), ("read", answered), send])
            }
        }
    }
}

/// Stages with these ends, of which each begins when the one before has ended.
fn stages(
    mut begun: Instant,
    ends: impl IntoIterator<Item = (&'static str, Instant)>,
) -> Vec<StageTime> {
    let stage = |(stage, ended): (&'static str, Instant)| {
        let ended = ended.max(begun);
        StageTime { stage, begun: std::mem::replace(&mut begun, ended), ended }
    };
    ends.into_iter().map(stage).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stages_of_a_request_are_its_whole_time() {
        let begun = Instant::now();
        let at = |ms| begun + Duration::from_millis(ms);
        let log = LogTimes { appended: at(3), written: at(6), synced: at(10), committed: at(15) };
        let stages = |submitted| {
            let times = CommandTimes { submitted, log, applied: at(21) };
            let stages = RequestTimes::Write(times).stages(begun, at(27), at(28));
            let ms = |stage: &StageTime| (stage.stage, stage.duration().as_millis());
            stages.iter().map(ms).collect::<Vec<_>>()
        };
        let [queue, log, sync] = [("queue", 2), ("log", 3), ("sync", 4)];
        let rest = [("replicate", 5), ("apply", 6), ("send", 7)];
        assert_eq!(stages(at(1)), [&[("receive", 1), queue, log, sync][..], &rest].concat());
        // It has joined a batch that was already being written.
        let late = [("receive", 8), ("queue", 0), ("log", 0), ("sync", 2)];
        assert_eq!(stages(at(8)), [&late[..], &rest].concat());
    }

    #[test]
    fn a_confirmed_read_has_three_stages() {
        let begun = Instant::now();
        let at = |ms| begun + Duration::from_millis(ms);
        let stages = RequestTimes::Read { confirmed: at(1) }.stages(begun, at(3), at(6));
        let stages: Vec<_> =
            stages.iter().map(|stage| (stage.stage, stage.duration().as_millis())).collect();
        assert_eq!(stages, [("confirm", 1), ("read", 2), ("send", 3)]);
    }
}
