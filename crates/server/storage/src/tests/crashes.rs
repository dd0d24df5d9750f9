//! Interrupts a recorded workload at every call, and opens a member with what is left.
//!
//! ```text
//! call 1 ─ call 2 ─ … ─ call k ─ … ─ call n
//!                          └▶ process killed, killed during the next call, power cut, partial power cut
//!                               └▶ a member opens what is left ─▶ it must contain what was acknowledged
//!                                      └▶ a second crash, during or after that start:
//!                                         always a power cut after a kill, because the member may have
//!                                         relied on data that was not durable; at times any other
//! ```
//!
//! Crashes that leave the same data are tried once. For example, only a sync changes what a power
//! cut leaves for certain.
//!
//! An [`Environment`] records the calls: in memory, or below a real file system.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use fastrand::Rng;

use super::disk_model::{Call, Crash, DiskModel};
use super::expectations::Expectations;
use super::member::{Member, MemberDisk};
use super::workload;

/// More than the processors, because a start mostly waits.
const THREADS: usize = 4;
/// Each thread tries every 16th call. A fault usually shows after most calls from some point on, so
/// this finds it sooner than trying one call after the other.
const STRIDE: usize = 16;

/// Runs members on disks that record every call.
pub(super) trait Environment: Sync {
    type Disk: MemberDisk;

    /// Runs `work` on a disk that contains `start`. Returns the calls that it made.
    fn run(
        &self,
        start: &DiskModel,
        work: impl FnOnce(&Self::Disk) -> Result<(), String>,
    ) -> Result<Vec<Call>, String>;
}

pub(super) struct Recording {
    pub(super) start: DiskModel,
    pub(super) calls: Vec<Call>,
    pub(super) expected: Expectations,
}

/// Records the workload without a crash.
pub(super) fn record<E: Environment>(environment: &E, start: DiskModel) -> Recording {
    let mut expected = Expectations::default();
    let calls = environment.run(&start, |disk| workload::run(disk, &mut expected));
    Recording { start, calls: calls.expect("nothing interrupts it"), expected }
}

/// Tries every crash after every call. The environment must not ignore syncs. Returns the number of
/// members that were opened, or the first error.
pub(super) fn crash_everywhere<E: Environment>(
    environment: &E,
    recording: &Recording,
    seed: u64,
) -> Result<usize, String> {
    let (next, has_failed) = (AtomicUsize::new(0), AtomicBool::new(false));
    let work = || {
        let mut starts = 0;
        loop {
            let first = next.fetch_add(1, Ordering::Relaxed);
            if first >= STRIDE || has_failed.load(Ordering::Relaxed) {
                return Ok(starts);
            }
            let result = crash_in_strides(environment, recording, seed, first, &has_failed);
            starts += result.inspect_err(|_| has_failed.store(true, Ordering::Relaxed))?;
        }
    };
    let results: Vec<Result<usize, String>> = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..THREADS).map(|_| scope.spawn(work)).collect();
        threads.into_iter().map(|thread| thread.join().expect("errors are returned")).collect()
    });
    results.into_iter().sum()
}

/// Tries every crash after each [`STRIDE`]th call, until a thread has failed.
fn crash_in_strides<E: Environment>(
    environment: &E,
    recording: &Recording,
    seed: u64,
    first: usize,
    has_failed: &AtomicBool,
) -> Result<usize, String> {
    let mut disk = recording.start.clone();
    let mut starts = 0;
    for calls in 0..=recording.calls.len() {
        if has_failed.load(Ordering::Relaxed) {
            break;
        }
        if calls % STRIDE == first {
            // The seed depends on the call, so that a crash is the same on every thread.
            let mut rng = Rng::with_seed(seed.wrapping_add(calls as u64));
            starts += crash_at(environment, recording, &disk, calls, &mut rng)?;
        }
        if let Some(call) = recording.calls.get(calls) {
            disk.apply(call);
        }
    }
    Ok(starts)
}

/// Tries every crash after this many calls, which have left `disk`.
fn crash_at<E: Environment>(
    environment: &E,
    recording: &Recording,
    disk: &DiskModel,
    calls: usize,
    rng: &mut Rng,
) -> Result<usize, String> {
    let next = recording.calls.get(calls);
    // After every fourth call, one of the crashes is followed by a random second one.
    let random_second = rng.usize(..4 * Crash::ALL.len());
    let mut starts = 0;
    for (number, crash) in Crash::ALL.into_iter().enumerate() {
        let is_killed = crash == Crash::Killed;
        if !is_killed && number != random_second && is_repeated_later(crash, next) {
            continue;
        }
        let context = |error| format!("{crash:?} after {calls} calls: {error}");
        let left = after(disk, next, crash, rng);
        let opened = open_after(environment, recording, left, calls).map_err(context)?;
        starts += 1;
        if is_killed {
            crash_again(environment, &opened, opened.calls.len(), Crash::PowerCut, rng)
                .map_err(context)?;
            starts += 1;
        }
        if number == random_second {
            let calls = rng.usize(0..=opened.calls.len());
            let crash = *rng.choice(&Crash::ALL).expect("the list is not empty");
            crash_again(environment, &opened, calls, crash, rng).map_err(context)?;
            starts += 1;
        }
    }
    Ok(starts)
}

/// Interrupts the start of a member after this many calls.
fn crash_again<E: Environment>(
    environment: &E,
    start: &Recording,
    calls: usize,
    crash: Crash,
    rng: &mut Rng,
) -> Result<(), String> {
    let mut disk = start.start.clone();
    start.calls[..calls].iter().for_each(|call| disk.apply(call));
    let left = after(&disk, start.calls.get(calls), crash, rng);
    let opened = open_after(environment, start, left, calls);
    opened.map_err(|error| format!("then {crash:?} after {calls} calls of the start: {error}"))?;
    Ok(())
}

/// Whether the same crash after the next call leaves the same data while at least as much is
/// expected, or whether there is no call that the crash could interrupt.
fn is_repeated_later(crash: Crash, next: Option<&Call>) -> bool {
    let Some(next) = next else { return crash == Crash::KilledWithinCall };
    let is_sync = matches!(next, Call::Sync { .. } | Call::SyncNames { .. });
    match crash {
        Crash::KilledWithinCall => !matches!(next, Call::Write { .. }),
        Crash::PowerCut => !is_sync,
        Crash::Killed | Crash::PartialPowerCut => false,
    }
}

/// What a crash leaves on the disk. `next` is the call that follows, or was interrupted.
fn after(disk: &DiskModel, next: Option<&Call>, crash: Crash, rng: &mut Rng) -> DiskModel {
    let mut disk = disk.clone();
    match (crash, next) {
        (Crash::KilledWithinCall, Some(next)) => disk.apply_part(next, rng),
        (Crash::Killed | Crash::KilledWithinCall, _) => {}
        (Crash::PowerCut, _) => disk.cut_power(true, rng),
        (Crash::PartialPowerCut, _) => disk.cut_power(false, rng),
    }
    disk
}

/// Opens a member with what a crash has left, and checks it. Returns the recording of that start.
fn open_after<E: Environment>(
    environment: &E,
    recording: &Recording,
    start: DiskModel,
    calls: usize,
) -> Result<Recording, String> {
    let before = recording.expected.after(calls);
    let mut expected = before.clone();
    let calls = environment.run(&start, |disk| {
        let mut member = Member::open(disk, &mut expected)?;
        member.check(&before)?;
        member.put("after the crash", 40, &mut expected)
    })?;
    Ok(Recording { start, calls, expected })
}
