//! The thread of the core task and of the connections between members, and its standby.
//!
//! Waking a thread costs more CPU time than a small write to the log, or than applying a small entry. So the core thread does such
//! work itself, as an *errand* between two runs of its tasks. Any errand can turn out slow: a disk may hang, and a short
//! command may delete a million keys. Then the standby thread runs the tasks until the core thread is back.
//!
//! ```text
//! core thread   tasks │ errand │ tasks │ errand · · · · · · · · · · · · │ tasks
//! standby               ▲ check            ▲ check   ▲ tasks · · · · · ·│
//!                                                    └ all other work goes to the threads of the log and of the applier
//! ```
//!
//! The standby checks at intervals while there are errands, and just after each tick. It sleeps while there are none.

use std::collections::VecDeque;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::runtime::{Handle, Runtime};
use tokio::sync::Notify;

use crate::requests::inbox::InputSignal;

/// Work that takes longer is not worth an errand: the hand-over costs little in comparison.
pub(crate) const ERRAND_TIME_MAX: Duration = Duration::from_millis(1);

/// The longest time for which a slow errand holds up the tasks. Each check wakes a thread.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Tasks that run between two polls of the sockets.
const TASKS_PER_IO_POLL: u32 = 31;

/// The runtime of the core thread. Its tasks run only while somebody drives it, and are dropped with the last clone.
#[derive(Clone, Debug)]
pub struct CoreRuntime(Arc<OwnedRuntime>);

/// Unlike a runtime, it may be dropped within another one.
#[derive(Debug)]
struct OwnedRuntime(Option<Runtime>);

/// Work that has a thread of its own, and that another thread can do instead.
pub(crate) trait Errand: Send + Sync {
    /// Does the waiting work on this thread. It reports its own errors and panics.
    fn run_here(&self);

    /// Leaves the waiting work to its own thread.
    fn hand_over(&self);
}

/// What the core task, the core thread and the standby share.
pub(crate) struct Errands {
    state: Mutex<State>,
    inputs: Arc<InputSignal>,
    /// Wakes the core thread.
    offered: Notify,
    /// Wakes the standby while it sleeps.
    begun: Condvar,
    /// Wakes the standby while it runs the tasks.
    returned: Notify,
}

struct State {
    waiting: VecDeque<Arc<dyn Errand>>,
    /// When the core thread has left its tasks.
    away_since: Option<Instant>,
    next_tick: Instant,
    /// An errand has begun since the last check.
    was_away: bool,
    standby: Standby,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standby {
    Sleeps,
    Checks,
    RunsTasks,
    Ends,
}

impl CoreRuntime {
    pub(crate) fn new() -> io::Result<CoreRuntime> {
        let mut builder = thread_group::runtime();
        builder.enable_all().event_interval(TASKS_PER_IO_POLL);
        Ok(CoreRuntime(Arc::new(OwnedRuntime(Some(builder.build()?)))))
    }

    pub fn handle(&self) -> &Handle {
        self.runtime().handle()
    }

    /// Waits for a future, and runs the tasks meanwhile unless another thread does.
    ///
    /// # Panics
    /// Within a runtime.
    pub fn block_on<F: Future>(&self, future: F) -> F::Output {
        self.runtime().block_on(future)
    }

    fn runtime(&self) -> &Runtime {
        self.0.0.as_ref().expect("it is taken only when dropped")
    }
}

impl Drop for OwnedRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

impl Errands {
    pub(crate) fn new(inputs: Arc<InputSignal>) -> Errands {
        let state = State {
            waiting: VecDeque::new(),
            away_since: None,
            next_tick: Instant::now(),
            was_away: false,
            standby: Standby::Sleeps,
        };
        let (offered, begun, returned) = (Notify::new(), Condvar::new(), Notify::new());
        Errands { state: Mutex::new(state), inputs, offered, begun, returned }
    }

    /// Asks the core thread to do this when its ready tasks have run, so that their messages are sent first.
    pub(crate) fn offer(&self, errand: Arc<dyn Errand>, next_tick: Instant) {
        let mut state = self.state.lock();
        if state.away_since.is_some() {
            return errand.hand_over();
        }
        state.next_tick = next_tick;
        if !state.waiting.iter().any(|waiting| Arc::ptr_eq(waiting, &errand)) {
            state.waiting.push_back(errand);
        }
        self.offered.notify_one();
    }

    /// Makes this thread the core thread until `end`.
    ///
    /// # Errors
    /// The standby thread cannot be started.
    pub(crate) fn run<F: Future>(&self, runtime: &CoreRuntime, end: F) -> io::Result<F::Output> {
        let mut end = pin!(end);
        std::thread::scope(|scope| {
            thread_group::spawn_scoped("core-standby", scope, || self.stand_by(runtime))?;
            let _ends_the_standby = EndOfStandby(self);
            loop {
                let ended = runtime.block_on(async {
                    // Within the runtime, waking a task costs no system call.
                    self.inputs.resume();
                    tokio::select! {
                        biased;
                        output = &mut end => Some(output),
                        () = self.offered.notified() => None,
                    }
                });
                match ended {
                    Some(output) => return Ok(output),
                    None => self.run_errands(),
                }
            }
        })
    }

    fn run_errands(&self) {
        let mut state = self.state.lock();
        self.inputs.pause();
        (state.away_since, state.was_away) = (Some(Instant::now()), true);
        if state.standby == Standby::Sleeps {
            state.standby = Standby::Checks;
            self.begun.notify_one();
        }
        while let Some(errand) = state.waiting.pop_front() {
            MutexGuard::unlocked(&mut state, || errand.run_here());
        }
        state.away_since = None;
        if state.standby == Standby::RunsTasks {
            state.standby = Standby::Checks;
            self.returned.notify_one();
        }
    }

    /// The loop of the standby thread.
    fn stand_by(&self, runtime: &CoreRuntime) {
        let mut state = self.state.lock();
        while state.standby != Standby::Ends {
            let now = Instant::now();
            let is_errand_slow =
                state.away_since.is_some_and(|since| now >= since + ERRAND_TIME_MAX);
            if is_errand_slow {
                self.run_tasks_until_return(runtime, &mut state);
                continue;
            }

            let has_begun_errand = std::mem::take(&mut state.was_away);
            if has_begun_errand || state.away_since.is_some() {
                // More errands are likely. With a timer, the core thread need not wake this one for
                // each of them.
                let next_check = state.next_check(now);
                self.begun.wait_until(&mut state, next_check);
            } else {
                // The member is idle, so it runs no timer. The next errand wakes this thread.
                state.standby = Standby::Sleeps;
                self.begun.wait(&mut state);
            }
        }
    }

    /// Takes the place of the core thread. A runtime's tasks run on whichever thread is in its
    /// `block_on`, and the core thread has left that for its errand.
    fn run_tasks_until_return(&self, runtime: &CoreRuntime, state: &mut MutexGuard<'_, State>) {
        state.standby = Standby::RunsTasks;
        state.waiting.drain(..).for_each(|errand| errand.hand_over());

        MutexGuard::unlocked(state, || {
            self.inputs.resume();
            runtime.block_on(self.returned.notified());
        });
    }
}

impl State {
    /// When the standby looks again whether an errand is slow.
    fn next_check(&self, now: Instant) -> Instant {
        let regular_check = match self.away_since {
            // This errand may turn out slow, so the check comes early.
            Some(since) => since + ERRAND_TIME_MAX.max(CHECK_INTERVAL / 4),
            None => now + CHECK_INTERVAL,
        };

        // A tick sends the heartbeats, which a slow errand must not delay for a whole interval.
        let after_tick = self.next_tick + ERRAND_TIME_MAX;
        if self.next_tick > now { regular_check.min(after_tick) } else { regular_check }
    }
}

/// Ends the standby thread when dropped, also by a panic.
struct EndOfStandby<'a>(&'a Errands);

impl Drop for EndOfStandby<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.standby = Standby::Ends;
        state.waiting.drain(..).for_each(|errand| errand.hand_over());
        self.0.begun.notify_one();
        self.0.returned.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

    use super::*;

    /// Reports who was asked to do it. On the core thread it lasts until it is released.
    struct Probe {
        reports: UnboundedSender<&'static str>,
        release: Mutex<mpsc::Receiver<()>>,
    }

    impl Errand for Probe {
        fn run_here(&self) {
            self.reports.send("here").expect("the test waits");
            let _ = self.release.lock().recv();
        }

        fn hand_over(&self) {
            self.reports.send("handed over").expect("the test waits");
        }
    }

    fn probe() -> (Arc<Probe>, UnboundedReceiver<&'static str>, mpsc::Sender<()>) {
        let ((reports, reported), (release, released)) = (unbounded_channel(), mpsc::channel());
        (Arc::new(Probe { reports, release: Mutex::new(released) }), reported, release)
    }

    #[test]
    fn tasks_and_other_work_go_on_while_an_errand_hangs() {
        let (runtime, (sender, _inbox)) =
            (CoreRuntime::new().expect("a runtime"), crate::requests::inbox::channel());
        let errands = Arc::new(Errands::new(sender.signal()));
        let core_thread = std::thread::current().id();
        let task = runtime.handle().spawn({
            let errands = Arc::clone(&errands);
            async move {
                // The second time, the standby has slept or has just left.
                for _ in 0..2 {
                    let ((hanging, mut first, release), (behind, mut second, _)) =
                        (probe(), probe());
                    errands.offer(hanging, Instant::now());
                    errands.offer(behind.clone(), Instant::now());
                    assert_eq!(first.recv().await, Some("here"));
                    assert_eq!(second.recv().await, Some("handed over"));
                    assert_ne!(std::thread::current().id(), core_thread);
                    errands.offer(behind, Instant::now());
                    assert_eq!(second.recv().await, Some("handed over"));

                    let (signal, sender) = (sender.signal(), sender.clone());
                    signal.wait().await;
                    std::thread::spawn(move || {
                        sender.send(crate::requests::messages::CoreInput::Stop)
                    });
                    signal.wait().await;

                    drop(release);
                    while std::thread::current().id() != core_thread {
                        tokio::task::yield_now().await;
                    }
                }
            }
        });
        let ended =
            errands.run(&runtime, async { tokio::time::timeout(testkit::PATIENCE, task).await });
        ended.expect("a thread").expect("in time").expect("its assertions hold");
    }
}
