//! How much of the applier's time goes into removing superseded versions.
//!
//! It is done in short runs between the turns that serve requests. It must keep up with those: versions
//! that are superseded faster than they are removed would fill the memory.
//!
//! ```text
//! idle          run run run run run                                    all of the time
//! short turns   run ▪▪▪▪▪▪ run ▪▪▪▪▪▪ run                              its share, by pauses several times as long
//! long turns    run ▪▪▪▪▪▪▪▪▪▪▪▪▪▪▪▪▪▪▪▪ run run run ▪▪▪▪▪▪▪▪▪          its share, by longer runs
//! ```
//!
//! The [`DutyCycle`] sets the share. A turn may end long after a run was due: then the run makes up for it.
//!
//! An operator can ask for [`CompactionBatches`]: then a pause follows each batch as well.
//!
//! The caller reads the clock. The state machine knows what can be removed, and in which steps.

use std::time::{Duration, Instant};

use admission::DutyCycle;
use config::CompactionBatches;
use replication::applier::Garbage;

/// The first pause while an open view holds all garbage. It doubles up to [`SWEEP_RETRY_MAX`].
const SWEEP_RETRY: Duration = Duration::from_millis(1);
/// See [`SWEEP_RETRY`].
const SWEEP_RETRY_MAX: Duration = Duration::from_millis(64);

/// Tells when superseded versions are removed and for how long.
#[derive(Debug)]
pub(crate) struct SweepSchedule {
    /// When the next run begins at the earliest; `None` while there is nothing to remove.
    due: Option<Instant>,
    /// The next pause while a view holds everything that could be removed.
    retry: Duration,
    duty_cycle: DutyCycle,
    batches: Option<CompactionBatches>,
    /// Versions that the steps of this batch have removed.
    batch_versions: usize,
}

/// One uninterrupted run of removing versions.
#[derive(Debug)]
pub(crate) struct SweepRun {
    begin: Instant,
    /// How much longer than necessary the pause before it was.
    late: Duration,
}

impl SweepSchedule {
    /// Nothing has to be removed yet.
    pub(crate) fn new(duty_cycle: DutyCycle, batches: Option<CompactionBatches>) -> SweepSchedule {
        SweepSchedule { due: None, retry: SWEEP_RETRY, duty_cycle, batches, batch_versions: 0 }
    }

    /// When to call [`SweepSchedule::begin`] again, at the latest.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.due
    }

    /// Begins a run after a turn, if one is due.
    pub(crate) fn begin(&mut self, now: Instant, garbage: Garbage) -> Option<SweepRun> {
        if garbage == Garbage::None {
            self.due = None;
            return None;
        }
        // Time without anything to remove does not count as a pause.
        let late = now.checked_duration_since(*self.due.get_or_insert(now))?;
        Some(SweepRun { begin: now, late })
    }

    /// Counts a step that has removed so many versions, and returns whether the run makes another.
    pub(crate) fn step(
        &mut self,
        run: &SweepRun,
        now: Instant,
        versions: usize,
        garbage: Garbage,
    ) -> bool {
        if garbage != Garbage::Removable {
            return false;
        }
        self.batch_versions += versions;
        now < run.begin + DutyCycle::work_after(run.late) && self.batch_pause().is_none()
    }

    /// The pause after the batch, if that is complete.
    fn batch_pause(&self) -> Option<Duration> {
        let complete = self.batches.filter(|batches| self.batch_versions >= batches.versions);
        complete.map(|batches| batches.pause)
    }

    /// Ends a run, with what is left to remove.
    pub(crate) fn end(&mut self, run: &SweepRun, now: Instant, garbage: Garbage) {
        let pause = match garbage {
            Garbage::None => {
                (self.due, self.retry, self.batch_versions) = (None, SWEEP_RETRY, 0);
                return;
            }
            // Most views are held for microseconds, some for minutes.
            Garbage::Held => {
                let pause = self.retry;
                self.retry = (2 * pause).min(SWEEP_RETRY_MAX);
                pause
            }
            Garbage::Removable => {
                self.retry = SWEEP_RETRY;
                let took = now.saturating_duration_since(run.begin);
                // The time by which the run was late was a pause, too.
                self.duty_cycle.pause_after(took).saturating_sub(run.late)
            }
        };
        let batch_pause = self.batch_pause();
        if batch_pause.is_some() {
            self.batch_versions = 0;
        }
        self.due = Some(now + pause.max(batch_pause.unwrap_or_default()));
    }
}

#[cfg(test)]
mod tests {
    use admission::Busy;
    use state::limits::SWEEP_VERSIONS_PER_SLICE;

    use super::*;

    /// As in the duty cycle.
    const SWEEP_PAUSE_FACTOR: u32 = 3;
    const SWEEP_LATE_MAX: Duration = Duration::from_millis(300);

    /// The smallest step of the state machine.
    const STEP: Duration = Duration::from_micros(60);

    /// A applier whose clock moves by what is done, and by nothing else.
    struct Thread {
        busy: Busy,
        schedule: SweepSchedule,
        now: Instant,
        /// The time that removing all garbage takes.
        garbage: Duration,
        is_held: bool,
        swept: Duration,
        longest_run: Duration,
        runs: u32,
    }

    impl Thread {
        fn with_garbage(garbage: Duration) -> Thread {
            let busy = Busy::default();
            Thread {
                schedule: SweepSchedule::new(busy.duty_cycle(), None),
                busy,
                now: Instant::now(),
                garbage,
                is_held: false,
                swept: Duration::ZERO,
                longest_run: Duration::ZERO,
                runs: 0,
            }
        }

        fn garbage(&self) -> Garbage {
            match (self.garbage.is_zero(), self.is_held) {
                (true, _) => Garbage::None,
                (false, true) => Garbage::Held,
                (false, false) => Garbage::Removable,
            }
        }

        /// A turn of this length that leaves this much garbage.
        fn turn(&mut self, length: Duration, garbage: Duration) {
            self.busy.note();
            self.now += length;
            self.garbage += garbage;
            self.sweep();
        }

        /// As the applier does at the end of each turn.
        fn sweep(&mut self) {
            let Some(run) = self.schedule.begin(self.now, self.garbage()) else { return };
            let begin = self.now;
            loop {
                self.now += STEP;
                if !self.is_held {
                    self.garbage = self.garbage.saturating_sub(STEP);
                }
                if !self.schedule.step(&run, self.now, SWEEP_VERSIONS_PER_SLICE, self.garbage()) {
                    break;
                }
            }
            self.runs += 1;
            self.swept += self.now - begin;
            self.longest_run = self.longest_run.max(self.now - begin);
            self.schedule.end(&run, self.now, self.garbage());
        }

        /// Waits without inputs until the next run; returns how long that was.
        fn idle(&mut self) -> Duration {
            let due = self.schedule.due().expect("there is garbage");
            let pause = due.saturating_duration_since(self.now);
            self.now += pause;
            self.sweep();
            pause
        }
    }

    const PLENTY: Duration = Duration::from_secs(1000);

    fn lengths() -> impl Iterator<Item = Duration> {
        [20, 100, 250, 1000, 3000, 10_000, 100_000].into_iter().map(Duration::from_micros)
    }

    #[test]
    fn an_idle_member_removes_garbage_all_the_time_step_by_step() {
        let mut thread = Thread::with_garbage(1000 * STEP);
        let begin = thread.now;
        thread.sweep();
        while thread.schedule.due().is_some() {
            assert_eq!(thread.idle(), Duration::ZERO);
        }
        assert_eq!(thread.garbage(), Garbage::None);
        assert_eq!(thread.now - begin, 1000 * STEP, "no pause");
        assert_eq!(thread.longest_run, STEP, "a request waits for one step at most");
    }

    #[test]
    fn a_pause_follows_each_batch() {
        let pause = Duration::from_millis(10);
        let batches = CompactionBatches { versions: 2 * SWEEP_VERSIONS_PER_SLICE + 1, pause };
        let mut thread = Thread::with_garbage(PLENTY);
        thread.schedule = SweepSchedule::new(thread.busy.duty_cycle(), Some(batches));
        thread.sweep();
        let pauses: Vec<Duration> = (0..6).map(|_| thread.idle()).collect();
        assert_eq!(pauses, [Duration::ZERO, Duration::ZERO, pause].repeat(2));
        thread.turn(Duration::from_secs(1), Duration::ZERO);
        assert_eq!(thread.longest_run, 2 * STEP, "a late run ends with its batch");
    }

    #[test]
    fn it_takes_its_share_of_the_time_whatever_the_length_of_the_turns() {
        let due = 1.0 / f64::from(1 + SWEEP_PAUSE_FACTOR);
        for length in lengths() {
            let mut thread = Thread::with_garbage(PLENTY);
            let begin = thread.now;
            for _ in 0..10_000 {
                thread.turn(length, Duration::ZERO);
            }
            let share = thread.swept.as_secs_f64() / (thread.now - begin).as_secs_f64();
            assert!(
                (share / due - 1.0).abs() < 0.04,
                "turns of {length:?}: {share:.3} of {due:.3}"
            );
        }
    }

    #[test]
    fn between_short_turns_its_runs_are_short() {
        for length in lengths() {
            let mut thread = Thread::with_garbage(PLENTY);
            for _ in 0..10_000 {
                thread.turn(length, Duration::ZERO);
            }
            let longest = length / SWEEP_PAUSE_FACTOR + 2 * STEP;
            assert!(thread.longest_run <= longest, "{length:?}: {:?}", thread.longest_run);
        }
    }

    #[test]
    fn garbage_does_not_grow_faster_than_it_is_removed() {
        for length in lengths() {
            // Nine tenths of its share.
            let left = length / SWEEP_PAUSE_FACTOR * 9 / 10;
            let mut thread = Thread::with_garbage(Duration::ZERO);
            let mut most = Duration::ZERO;
            for _ in 0..10_000 {
                thread.turn(length, left);
                most = most.max(thread.garbage);
            }
            assert!(most <= 10 * (left + STEP), "turns of {length:?} leave {most:?}");
        }
    }

    #[test]
    fn it_pauses_only_while_there_are_inputs() {
        let mut thread = Thread::with_garbage(PLENTY);
        thread.turn(STEP, Duration::ZERO);
        assert_eq!(
            thread.idle(),
            SWEEP_PAUSE_FACTOR * STEP,
            "there was an input since the run before"
        );
        assert_eq!(thread.idle(), Duration::ZERO);
        thread.turn(STEP, Duration::ZERO);
        assert!(thread.idle() > Duration::ZERO, "there was an input again");
    }

    #[test]
    fn time_without_garbage_does_not_make_the_first_run_longer() {
        let mut thread = Thread::with_garbage(Duration::ZERO);
        thread.turn(STEP, Duration::ZERO);
        thread.turn(Duration::from_secs(60), PLENTY);
        assert_eq!((thread.runs, thread.longest_run), (1, STEP));
    }

    #[test]
    fn a_long_pause_of_the_process_makes_the_next_run_only_a_little_longer() {
        let mut thread = Thread::with_garbage(PLENTY);
        thread.turn(STEP, Duration::ZERO);
        thread.turn(Duration::from_secs(60), Duration::ZERO);
        let longest = thread.longest_run;
        assert!(longest <= SWEEP_LATE_MAX / SWEEP_PAUSE_FACTOR + STEP, "{longest:?}");
        for _ in 0..100 {
            thread.turn(STEP, Duration::ZERO);
        }
        assert_eq!(thread.longest_run, longest, "and later ones are no longer");
    }

    #[test]
    fn a_pause_of_the_process_during_a_run_does_not_count_as_work() {
        let busy = Busy::default();
        let mut schedule = SweepSchedule::new(busy.duty_cycle(), None);
        let begin = Instant::now();
        busy.note();
        let run = schedule.begin(begin, Garbage::Removable).expect("it is time");
        let end = begin + Duration::from_secs(3600);
        schedule.end(&run, end, Garbage::Removable);
        assert_eq!(schedule.due(), Some(end + SWEEP_LATE_MAX));
    }

    #[test]
    fn while_a_view_holds_all_garbage_the_pauses_grow() {
        let mut thread = Thread::with_garbage(PLENTY);
        thread.is_held = true;
        thread.sweep();
        let mut pauses: Vec<Duration> = (0..10).map(|_| thread.idle()).collect();
        assert_eq!(pauses[..3], [SWEEP_RETRY, 2 * SWEEP_RETRY, 4 * SWEEP_RETRY]);
        assert_eq!(pauses.pop(), Some(SWEEP_RETRY_MAX));
        thread.is_held = false;
        thread.idle();
        assert_eq!(thread.idle(), Duration::ZERO, "it goes on at once");
        thread.is_held = true;
        thread.idle();
        assert_eq!(thread.idle(), SWEEP_RETRY, "a new view begins with short pauses");
    }
}
