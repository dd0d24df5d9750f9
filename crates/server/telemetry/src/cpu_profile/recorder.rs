//! Unwinds the samples of a profile, and counts equal stacks.

mod binaries;
mod pprof;
mod samples;
mod timers;

use std::collections::BTreeMap;
use std::io;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use framehop::{CacheNative, FrameAddress, UnwinderNative};

use binaries::Binary;
use samples::Samples;
use timers::Timers;

/// The CPU time of a thread between two samples, as in Go.
const PERIOD: Duration = Duration::from_millis(10);
/// Periods between two searches for new threads.
const SEARCH_PERIODS: u32 = 10;
/// The limits on the memory of a profile. Further stacks count only for their thread.
const FRAMES_MAX: usize = 128;
const STACKS_MAX: usize = 20_000;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Stack {
    thread: String,
    /// The innermost frame comes first.
    addresses: Vec<u64>,
}

/// Blocks for `duration`, or until the sender of `caller` is dropped.
pub(super) fn record(duration: Duration, caller: &Receiver<()>) -> io::Result<Vec<u8>> {
    let mut recorder = Recorder::start()?;
    let begun = Instant::now();
    while begun.elapsed() < duration {
        recorder.timers.update()?;
        for _ in 0..SEARCH_PERIODS {
            if caller.recv_timeout(PERIOD) != Err(RecvTimeoutError::Timeout) {
                return Err(io::ErrorKind::Interrupted.into());
            }
            recorder.collect()?;
        }
    }
    drop(recorder.timers);
    pprof::encode(&recorder.counts, &recorder.binaries, begun.elapsed())
}

struct Recorder {
    timers: Timers,
    samples: Samples,
    binaries: Vec<Binary>,
    unwinder: UnwinderNative<Vec<u8>>,
    cache: CacheNative,
    counts: BTreeMap<Stack, u64>,
}

impl Recorder {
    fn start() -> io::Result<Recorder> {
        let mut recorder = Recorder {
            timers: Timers::default(),
            samples: Samples::start()?,
            binaries: Binary::all()?,
            unwinder: UnwinderNative::default(),
            cache: CacheNative::default(),
            counts: BTreeMap::new(),
        };
        for module in recorder.binaries.iter().filter_map(Binary::unwind_tables) {
            recorder.unwinder.add_module(module);
        }
        Ok(recorder)
    }

    fn collect(&mut self) -> io::Result<()> {
        for sample in self.samples.take()? {
            let mut read = |address: u64| sample.word_at(address).ok_or(());
            let mut frames = self.unwinder.iter_frames(
                sample.instruction(),
                sample.unwind_registers(),
                &mut self.cache,
                &mut read,
            );
            let addresses = std::iter::from_fn(|| frames.next().ok().flatten())
                .map(FrameAddress::address_for_lookup)
                .take(FRAMES_MAX)
                // A wrong unwind table yields other words of the stack, which may be data.
                .filter(|address| self.binaries.iter().any(|it| it.code.contains(address)))
                .collect();
            let mut stack = Stack { thread: self.timers.name(sample.thread).to_owned(), addresses };
            if self.counts.len() >= STACKS_MAX && !self.counts.contains_key(&stack) {
                stack.addresses = Vec::new();
            }
            *self.counts.entry(stack).or_default() += 1;
        }
        Ok(())
    }
}

#[test]
fn a_sample_names_the_callers_of_a_thread_that_allocates_and_unwinds() {
    #[inline(never)]
    fn work_for_the_profile() {
        for _ in 0..100 {
            drop(std::hint::black_box(std::backtrace::Backtrace::force_capture()));
        }
    }

    let mut recorder = Recorder::start().expect("a recorder");
    recorder.timers.update().expect("timers");
    let own = recorder.timers.name(rustix::thread::gettid().as_raw_nonzero().get()).to_owned();
    while recorder.counts.iter().filter(|it| it.0.thread == own).map(|it| it.1).sum::<u64>() < 20 {
        work_for_the_profile();
        recorder.collect().expect("samples");
    }
    let callers =
        recorder.counts.keys().flat_map(|it| it.addresses.iter().skip(1)).copied().collect();
    let names = recorder.binaries[0].names(&callers).expect("a program");
    assert!(names.values().any(|name| name.contains("work_for_the_profile")), "{names:?}");
}
