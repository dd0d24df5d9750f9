//! A simulated disk that loses unsynced data, fails, is full, and stops a sync until the test
//! continues it.
//!
//! A file has durable bytes and unsynced writes. A name is durable after its folder was synced. A
//! failed sync drops the unsynced writes, and the next one succeeds, as on Linux. Only files that
//! were open at that time get the error.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::Duration;

use replication::messages::LogWrite;

use crate::folder::Names;
use crate::log_disk::segment_files::{ListedFile, SegmentFile, SegmentFiles, segment_name};

/// Longer than any step takes, so that a test fails instead of blocking forever.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Clones are the same disk.
#[derive(Clone, Default)]
pub(super) struct FaultyDisk(Arc<Shared>);

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
pub(super) struct State {
    files: Vec<File>,
    /// The position of each file in `files`, by its name.
    pub(super) names: BTreeMap<String, usize>,
    durable_names: BTreeMap<String, usize>,
    pub(super) faults: Faults,
    /// Syncs that wait for the test, in the order in which they began.
    blocked_syncs: BTreeMap<SyncId, Stage>,
    sync_next: u64,
    pub(super) syncs: u64,
    /// Files that were allocated.
    pub(super) allocated: u64,
    pub(super) filled_bytes: u64,
    /// A call of `fill` waits for the test.
    pub(super) is_filling: bool,
    /// Wrong calls that the disk itself has found.
    pub(super) violations: Vec<String>,
    /// The names and the durable names after each change.
    pub(super) name_history: Vec<Vec<String>>,
}

#[derive(Default)]
struct File {
    durable: Vec<u8>,
    unsynced: Vec<UnsyncedWrite>,
    write_next: u64,
    /// Failed syncs of this file.
    errors: u64,
    /// With the fault `SharedOpenFile`: the errors that any open file was told.
    errors_told: u64,
}

struct UnsyncedWrite {
    number: u64,
    offset: usize,
    bytes: Vec<u8>,
}

#[derive(Default)]
pub(super) struct Faults {
    /// Free space for this many more files; `None` means no limit.
    pub(super) files_left: Option<u64>,
    /// Each write stops at a random position, and some are interrupted.
    pub(super) short_writes: Option<fastrand::Rng>,
    /// The sync after this many successful ones fails.
    pub(super) sync_fails_in: Option<u64>,
    /// The write after this many successful ones fails.
    pub(super) write_fails_in: Option<u64>,
    /// Allocating and filling files fails.
    pub(super) preparing_fails: bool,
    /// Filling files finds the disk full.
    pub(super) filling_finds_no_space: bool,
    /// Calls of `fill` wait for the test.
    pub(super) block_fills: bool,
    /// Syncs wait for the test.
    pub(super) block_syncs: bool,
    pub(super) planted: Planted,
}

/// Faults that the checks must find, because no log disk can be correct with them.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(super) enum Planted {
    #[default]
    None,
    /// Syncs of files return success and do nothing.
    IgnoredSyncs,
    /// Syncs of the folder return success and do nothing.
    IgnoredNameSyncs,
    /// An error is reported to only one of the open files.
    SharedOpenFile,
}

/// Identifies a sync that waits for the test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SyncId(u64);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Stage {
    Waiting,
    MayTakeEffect,
    HasTakenEffect,
    MayReturn,
}

struct OpenFile {
    disk: FaultyDisk,
    /// Its position in `State::files`.
    file: usize,
    errors_told: u64,
}

impl FaultyDisk {
    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().expect("no thread panics while it holds the lock")
    }

    pub(super) fn wait_until(&self, condition: impl Fn(&State) -> bool) -> MutexGuard<'_, State> {
        let (state, timeout) = self
            .0
            .changed
            .wait_timeout_while(self.lock(), TIMEOUT, |state| !condition(state))
            .expect("no thread panics while it holds the lock");
        assert!(
            !timeout.timed_out(),
            "the condition stays false; blocked: {:?}",
            state.blocked_syncs
        );
        state
    }

    /// Continues all calls of `fill`.
    pub(super) fn continue_fills(&self) {
        self.lock().faults.block_fills = false;
        self.0.changed.notify_all();
    }

    /// Waits until this many syncs are blocked.
    pub(super) fn blocked_syncs(&self, count: usize) -> Vec<SyncId> {
        let state = self.wait_until(|state| state.blocked_syncs.len() == count);
        state.blocked_syncs.keys().copied().collect()
    }

    /// Lets a blocked sync take effect, but not return.
    pub(super) fn take_effect(&self, sync: SyncId) {
        self.advance(sync, Stage::MayTakeEffect);
        drop(self.wait_until(|state| state.blocked_syncs[&sync] == Stage::HasTakenEffect));
    }

    /// Lets a blocked sync take effect and return.
    pub(super) fn finish(&self, sync: SyncId) {
        self.advance(sync, Stage::MayReturn);
        drop(self.wait_until(|state| !state.blocked_syncs.contains_key(&sync)));
    }

    fn advance(&self, sync: SyncId, stage: Stage) {
        *self.lock().blocked_syncs.get_mut(&sync).expect("the sync is blocked") = stage;
        self.0.changed.notify_all();
    }

    /// Finishes all blocked syncs, and blocks no more.
    pub(super) fn release_syncs(&self) {
        let mut state = self.lock();
        state.faults.block_syncs = false;
        state.blocked_syncs.values_mut().for_each(|blocked| *blocked = Stage::MayReturn);
        drop(state);
        self.0.changed.notify_all();
    }

    /// Whether a power cut now would keep this write.
    pub(super) fn is_durable(&self, write: &LogWrite) -> bool {
        let state = self.lock();
        let Some(file) = state.durable_names.get(&segment_name(write.segment)) else {
            return false;
        };
        let begin = usize::try_from(write.offset).expect("small offsets");
        state.files[*file].durable.get(begin..begin + write.bytes.len())
            == Some(write.bytes.as_ref())
    }

    fn wait_for_stage(&self, sync: Option<SyncId>, stage: Stage) {
        let Some(sync) = sync else { return };
        drop(self.wait_until(|state| state.blocked_syncs[&sync] >= stage));
    }

    fn has_taken_effect(&self, sync: Option<SyncId>) {
        let Some(sync) = sync else { return };
        let mut state = self.lock();
        let blocked = state.blocked_syncs.get_mut(&sync).expect("the sync is blocked");
        *blocked = (*blocked).max(Stage::HasTakenEffect);
        drop(state);
        self.0.changed.notify_all();
    }
}

impl State {
    fn file(&self, name: &str) -> io::Result<usize> {
        self.names.get(name).copied().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn record_names(&mut self) {
        for names in [&self.names, &self.durable_names] {
            self.name_history.push(names.keys().cloned().collect());
        }
    }
}

fn io_error() -> io::Error {
    rustix::io::Errno::IO.into()
}

/// Returns `true` once, when the counter was zero.
fn count_down(counter: &mut Option<u64>) -> bool {
    match counter {
        Some(0) => {
            *counter = None;
            true
        }
        Some(left) => {
            *left -= 1;
            false
        }
        None => false,
    }
}

impl Names for FaultyDisk {
    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut state = self.lock();
        let file = state.file(from)?;
        state.names.remove(from);
        state.names.insert(to.to_owned(), file);
        state.record_names();
        drop(state);
        self.0.changed.notify_all();
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let mut state = self.lock();
        state.file(name)?;
        state.names.remove(name);
        if let Some(left) = &mut state.faults.files_left {
            *left += 1;
        }
        state.record_names();
        drop(state);
        self.0.changed.notify_all();
        Ok(())
    }

    fn sync_names(&self) -> io::Result<()> {
        let mut state = self.lock();
        if state.faults.planted != Planted::IgnoredNameSyncs {
            state.durable_names = state.names.clone();
        }
        state.record_names();
        Ok(())
    }
}

impl SegmentFiles for FaultyDisk {
    fn list(&self) -> io::Result<Vec<ListedFile>> {
        let state = self.lock();
        let file = |(name, file): (&String, &usize)| ListedFile {
            name: name.clone(),
            bytes: state.files[*file].durable.len() as u64,
        };
        Ok(state.names.iter().map(file).collect())
    }

    fn allocate(&self, name: &str, bytes: u64) -> io::Result<u64> {
        let mut state = self.lock();
        if state.faults.preparing_fails {
            return Err(io_error());
        }
        match &mut state.faults.files_left {
            Some(0) => return Err(rustix::io::Errno::NOSPC.into()),
            Some(left) => *left -= 1,
            None => {}
        }
        let durable = vec![0; usize::try_from(bytes).expect("small files")];
        state.files.push(File { durable, ..File::default() });
        let file = state.files.len() - 1;
        state.names.insert(name.to_owned(), file);
        state.allocated += 1;
        drop(state);
        self.0.changed.notify_all();
        Ok(0)
    }

    fn fill(&self, name: &str, offset: u64, bytes: u64) -> io::Result<()> {
        let mut state = self.lock();
        if state.faults.preparing_fails {
            return Err(io_error());
        }
        if state.faults.filling_finds_no_space {
            return Err(rustix::io::Errno::NOSPC.into());
        }
        let file = state.file(name)?;
        if state.faults.block_fills {
            state.is_filling = true;
            drop(state);
            self.0.changed.notify_all();
            state = self.wait_until(|state| !state.faults.block_fills);
            state.is_filling = false;
        }
        let is_spare = |(name, of): (&String, &usize)| *of == file && name.ends_with(".spare");
        if !state.names.iter().any(is_spare) {
            state.violations.push(format!("{name} is filled after it has become a segment"));
        }
        let end = usize::try_from(offset + bytes).expect("small files");
        let begin = usize::try_from(offset).expect("small files");
        state.files[file].durable[begin..end].fill(0);
        state.filled_bytes += bytes;
        drop(state);
        self.0.changed.notify_all();
        Ok(())
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn SegmentFile>> {
        let state = self.lock();
        let file = state.file(name)?;
        let errors_told = state.files[file].errors;
        Ok(Box::new(OpenFile { disk: self.clone(), file, errors_told }))
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        let state = self.lock();
        Ok(state.files[state.file(name)?].durable.clone())
    }
}

impl SegmentFile for OpenFile {
    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        let mut state = self.disk.lock();
        if count_down(&mut state.faults.write_fails_in) {
            return Err(io_error());
        }
        let mut count = bytes.len();
        if let Some(random) = &mut state.faults.short_writes {
            if random.u8(..) < 20 {
                return Err(io::ErrorKind::Interrupted.into());
            }
            count = random.usize(1..=count);
        }
        let name_in = |names: &BTreeMap<String, usize>| {
            names.iter().find(|(_, file)| **file == self.file).map(|(name, _)| name.clone())
        };
        let (name, durable) = (name_in(&state.names), name_in(&state.durable_names));
        if durable.as_ref().is_some_and(|name| name.ends_with(".wal")) && durable != name {
            state
                .violations
                .push(format!("{name:?} is written, but its durable name is {durable:?}"));
        }
        let offset = usize::try_from(offset).expect("small offsets");
        let file = &mut state.files[self.file];
        let bytes = bytes[..count].to_vec();
        file.unsynced.push(UnsyncedWrite { number: file.write_next, offset, bytes });
        file.write_next += 1;
        Ok(count)
    }

    fn sync(&mut self) -> io::Result<()> {
        let mut state = self.disk.lock();
        state.syncs += 1;
        let write_next = state.files[self.file].write_next;
        let blocked = state.faults.block_syncs.then_some(SyncId(state.sync_next));
        if let Some(sync) = blocked {
            state.sync_next += 1;
            state.blocked_syncs.insert(sync, Stage::Waiting);
        }
        drop(state);
        self.disk.0.changed.notify_all();
        self.disk.wait_for_stage(blocked, Stage::MayTakeEffect);
        let result = self.write_back(write_next);
        self.disk.has_taken_effect(blocked);
        self.disk.wait_for_stage(blocked, Stage::MayReturn);
        if let Some(sync) = blocked {
            self.disk.lock().blocked_syncs.remove(&sync);
            self.disk.0.changed.notify_all();
        }
        result
    }
}

impl OpenFile {
    /// Makes the writes before `write_next` durable, or drops them and fails.
    fn write_back(&mut self, write_next: u64) -> io::Result<()> {
        let mut state = self.disk.lock();
        let planted = state.faults.planted;
        if planted == Planted::IgnoredSyncs {
            return Ok(());
        }
        let fails = count_down(&mut state.faults.sync_fails_in);
        let file = &mut state.files[self.file];
        let (synced, later) = std::mem::take(&mut file.unsynced)
            .into_iter()
            .partition::<Vec<_>, _>(|write| write.number < write_next);
        file.unsynced = later;
        if fails {
            file.errors += 1;
        } else {
            for UnsyncedWrite { offset, bytes, .. } in synced {
                let end = offset + bytes.len();
                file.durable.resize(file.durable.len().max(end), 0);
                file.durable[offset..end].copy_from_slice(&bytes);
            }
        }
        let errors_told = match planted {
            Planted::SharedOpenFile => &mut file.errors_told,
            _ => &mut self.errors_told,
        };
        let is_told = std::mem::replace(errors_told, file.errors) < file.errors;
        if is_told { Err(io_error()) } else { Ok(()) }
    }
}
