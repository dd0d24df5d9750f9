//! Records every change of the files in some folders as a [`Call`] of the disk model.
//!
//! ```text
//! RocksDB, std ─▶ libc_calls ─▶ recorder ─▶ kernel
//!                                  └▶ calls: create 000012.sst, write …, sync, sync names, …
//! ```
//!
//! A lock is held during each system call, so the calls are recorded in the order in which the
//! kernel executed them. Several folders can be recorded at the same time.
//!
//! Files that are written only through C's streams are not recorded. RocksDB's text log is one, and
//! nothing depends on it.

use std::collections::BTreeMap;
use std::ffi::c_int;
use std::fs;
use std::os::fd::BorrowedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError, TryLockError};
use std::time::{Duration, Instant};

use rustix::fs::{OFlags, SeekFrom};

use super::disk_model::{Call, DiskModel, IgnoredSync, Inode, ROOT};

/// Longer than anything that a test waits for.
const TIMEOUT: Duration = Duration::from_secs(20);

static STATE: Mutex<State> =
    Mutex::new(State { sessions: BTreeMap::new(), open: BTreeMap::new(), sessions_begun: 0 });
/// Notified after each recorded call.
static RECORDED: Condvar = Condvar::new();

struct State {
    sessions: BTreeMap<u64, Session>,
    open: BTreeMap<c_int, OpenFile>,
    sessions_begun: u64,
}

/// The recording of one folder.
struct Session {
    folder: Vec<u8>,
    model: DiskModel,
    calls: Vec<Call>,
    ignored_sync: Option<IgnoredSync>,
}

/// An open file or folder.
#[derive(Clone)]
struct OpenFile {
    session: u64,
    inode: Inode,
    /// The name of the folder: this one, or the one that contains the file.
    folder: String,
    /// Shows whether the file descriptor still belongs to this file.
    identity: FileIdentity,
}

/// Device and inode of the real file.
#[derive(Clone, Copy, PartialEq, Eq)]
struct FileIdentity {
    device: u64,
    inode: u64,
}

/// The location of a path in a recorded folder.
struct Location {
    session: u64,
    /// The folder that contains it.
    folder: Inode,
    folder_name: String,
    /// `None` means the recorded folder itself.
    name: Option<String>,
}

/// Records a folder until it is dropped.
pub(crate) struct Recorder(u64);

impl Recorder {
    /// Creates the files of the model in an empty folder, and records all later calls.
    pub(crate) fn begin(
        folder: &Path,
        model: &DiskModel,
        ignored_sync: Option<IgnoredSync>,
    ) -> Recorder {
        create_files(folder, model, ROOT);
        let mut state = lock();
        state.sessions_begun += 1;
        let number = state.sessions_begun;
        let folder = folder.as_os_str().as_bytes().to_vec();
        let session = Session { folder, model: model.clone(), calls: Vec::new(), ignored_sync };
        state.sessions.insert(number, session);
        Recorder(number)
    }

    /// The number of calls so far.
    pub(crate) fn calls(&self) -> usize {
        lock().session(self.0).calls.len()
    }

    /// Waits until a file with this suffix was removed.
    pub(crate) fn wait_for_removal(&self, suffix: &str) -> Result<(), String> {
        let waits = |state: &mut State| {
            !state
                .session(self.0)
                .calls
                .iter()
                .any(|call| matches!(call, Call::Remove { name, .. } if name.ends_with(suffix)))
        };
        let waited = RECORDED.wait_timeout_while(lock(), TIMEOUT, waits);
        let (_state, timeout) = waited.unwrap_or_else(PoisonError::into_inner);
        if timeout.timed_out() { Err(format!("no {suffix} was removed")) } else { Ok(()) }
    }

    /// Ends the recording. Fails if the files differ from the model, because then a call was not
    /// recorded.
    pub(crate) fn end(self) -> Result<Vec<Call>, String> {
        let session = lock().sessions.remove(&self.0).expect("a recording ends once");
        let folder = Path::new(std::ffi::OsStr::from_bytes(&session.folder));
        compare(folder, &session.model, ROOT)?;
        Ok(session.calls)
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        lock().sessions.remove(&self.0);
    }
}

fn lock() -> MutexGuard<'static, State> {
    // The report of a panic calls these functions too, perhaps from the thread that holds the lock.
    if std::thread::panicking() {
        let deadline = Instant::now() + TIMEOUT;
        while matches!(STATE.try_lock(), Err(TryLockError::WouldBlock)) {
            if Instant::now() > deadline {
                let _ = rustix::io::write(std::io::stderr(), b"the recorder has panicked\n");
                std::process::abort();
            }
            std::thread::yield_now();
        }
    }
    STATE.lock().unwrap_or_else(PoisonError::into_inner)
}

fn create_files(folder: &Path, model: &DiskModel, inode: Inode) {
    for (name, &inode) in model.names(inode) {
        let path = folder.join(name);
        if model.is_folder(inode) {
            fs::create_dir(&path).expect("create a folder in an empty folder");
            create_files(&path, model, inode);
        } else {
            fs::write(&path, model.bytes(inode)).expect("create a file in an empty folder");
        }
    }
}

/// Compares a folder with the model. Ignores RocksDB's text logs, which are not recorded.
fn compare(folder: &Path, model: &DiskModel, inode: Inode) -> Result<(), String> {
    let names = model.names(inode);
    let difference =
        |name: &str, text: &str| Err(format!("{}: {text}", folder.join(name).display()));
    for entry in fs::read_dir(folder).map_err(|error| error.to_string())? {
        let name = entry.map_err(|error| error.to_string())?.file_name();
        let name = name.to_string_lossy();
        if !names.contains_key(&*name) && !name.starts_with("LOG") {
            return difference(&name, "its creation was not recorded");
        }
    }
    for (name, &inode) in names {
        let path = folder.join(name);
        if model.is_folder(inode) {
            compare(&path, model, inode)?;
        } else if fs::read(&path).ok().as_deref() != Some(model.bytes(inode)) {
            return difference(name, "its contents differ from the recorded calls");
        }
    }
    Ok(())
}

impl State {
    fn session(&mut self, number: u64) -> &mut Session {
        self.sessions.get_mut(&number).expect("the session exists")
    }

    fn record(&mut self, session: u64, call: Call) {
        let session = self.session(session);
        session.model.apply(&call);
        session.calls.push(call);
        RECORDED.notify_all();
    }

    /// Returns `None` if the path is not in a recorded folder.
    fn locate(&self, path: &[u8]) -> Option<Location> {
        self.sessions.iter().find_map(|(&number, session)| {
            let rest = path.strip_prefix(&session.folder[..])?;
            if !rest.is_empty() && rest[0] != b'/' {
                return None;
            }
            let rest = String::from_utf8_lossy(rest);
            let mut names = rest.split('/').filter(|name| !name.is_empty()).peekable();
            let (mut folder, mut folder_name) = (ROOT, String::new());
            let mut name = names.next();
            while names.peek().is_some() {
                let inner = name.expect("there are more names");
                folder =
                    session.model.find(folder, inner).filter(|&it| session.model.is_folder(it))?;
                folder_name = inner.to_owned();
                name = names.next();
            }
            Some(Location { session: number, folder, folder_name, name: name.map(str::to_owned) })
        })
    }

    fn find(&mut self, location: &Location) -> Option<Inode> {
        let model = &self.session(location.session).model;
        location.name.as_ref().map_or(Some(ROOT), |name| model.find(location.folder, name))
    }

    /// Returns `None` if the file descriptor does not belong to a recorded file.
    fn file(&mut self, fd: c_int) -> Option<OpenFile> {
        let file = self.open.get(&fd)?.clone();
        // C's streams close files without a call of `close`. Then the descriptor may belong to
        // another file, and the session may have ended.
        if identity(fd) != Some(file.identity) || !self.sessions.contains_key(&file.session) {
            self.open.remove(&fd);
            return None;
        }
        Some(file)
    }
}

#[allow(unsafe_code, reason = "C passes file descriptors as numbers")]
fn borrow<'a>(fd: c_int) -> BorrowedFd<'a> {
    // SAFETY: the caller of the libc function keeps the file open during the call.
    unsafe { BorrowedFd::borrow_raw(fd) }
}

fn identity(fd: c_int) -> Option<FileIdentity> {
    let status = rustix::fs::fstat(borrow(fd)).ok()?;
    Some(FileIdentity { device: status.st_dev, inode: status.st_ino })
}

pub(crate) fn opened(path: &[u8], flags: c_int, open: impl FnOnce() -> c_int) -> c_int {
    let mut state = lock();
    let Some(location) = state.locate(path) else {
        drop(state);
        return open();
    };
    let found = state.find(&location);
    let fd = open();
    if fd < 0 {
        return fd;
    }
    let inode = match (found, &location.name) {
        (Some(inode), _) => {
            let model = &state.session(location.session).model;
            if flags & libc::O_TRUNC != 0 && !model.bytes(inode).is_empty() {
                state.record(location.session, Call::Resize { file: inode, bytes: 0 });
            }
            inode
        }
        (None, Some(name)) if flags & libc::O_CREAT != 0 => {
            let call = Call::CreateFile { folder: location.folder, name: name.clone() };
            state.record(location.session, call);
            state.find(&location).expect("the file was created above")
        }
        // A file that was created through C's streams.
        (None, _) => return fd,
    };
    let is_folder = state.session(location.session).model.is_folder(inode);
    let folder = match is_folder {
        true => location.name.unwrap_or_default(),
        false => location.folder_name,
    };
    let identity = identity(fd).expect("the file was opened above");
    state.open.insert(fd, OpenFile { session: location.session, inode, folder, identity });
    fd
}

pub(crate) fn written(
    fd: c_int,
    offset: Option<i64>,
    bytes: &[u8],
    write: impl FnOnce() -> isize,
) -> isize {
    let mut state = lock();
    let Some(file) = state.file(fd) else {
        drop(state);
        return write();
    };
    let offset = offset.and_then(|offset| u64::try_from(offset).ok()).unwrap_or_else(|| {
        let flags = rustix::fs::fcntl_getfl(borrow(fd)).expect("the file is open");
        let is_append = flags.contains(OFlags::APPEND);
        let from = if is_append { SeekFrom::End(0) } else { SeekFrom::Current(0) };
        rustix::fs::seek(borrow(fd), from).expect("files have a position")
    });
    let written = write();
    if let Ok(count @ 1..) = usize::try_from(written) {
        let offset = usize::try_from(offset).expect("small files");
        let call = Call::Write { file: file.inode, offset, bytes: bytes[..count].to_vec() };
        state.record(file.session, call);
    }
    written
}

pub(crate) fn synced(fd: c_int, sync: impl FnOnce() -> c_int) -> c_int {
    let mut state = lock();
    let Some(OpenFile { session, inode, folder, .. }) = state.file(fd) else {
        drop(state);
        return sync();
    };
    let Session { model, ignored_sync, .. } = state.session(session);
    let is_folder = model.is_folder(inode);
    let is_ignored = match *ignored_sync {
        Some(IgnoredSync::Names(name)) => is_folder && name == folder,
        Some(IgnoredSync::Files(name)) => !is_folder && name == folder,
        None => false,
    };
    if !is_ignored {
        let call = match is_folder {
            true => Call::SyncNames { folder: inode },
            false => Call::Sync { file: inode },
        };
        state.record(session, call);
    }
    0
}

pub(crate) fn resized(fd: c_int, resize: impl FnOnce() -> c_int) -> c_int {
    let mut state = lock();
    let result = resize();
    if let Some(OpenFile { session, inode, .. }) = state.file(fd)
        && result == 0
    {
        let bytes = rustix::fs::fstat(borrow(fd)).expect("the file is open").st_size;
        let bytes = usize::try_from(bytes).expect("small files");
        if bytes != state.session(session).model.bytes(inode).len() {
            state.record(session, Call::Resize { file: inode, bytes });
        }
    }
    result
}

/// Allocating blocks behind the end of a file changes nothing that a reader sees. It is slow, so it
/// is skipped in recorded folders.
pub(crate) fn reserved(fd: c_int, reserve: impl FnOnce() -> c_int) -> c_int {
    let mut state = lock();
    let is_recorded = state.file(fd).is_some();
    drop(state);
    if is_recorded { 0 } else { reserve() }
}

pub(crate) fn renamed(from: &[u8], to: &[u8], rename: impl FnOnce() -> c_int) -> c_int {
    let mut state = lock();
    let locations = (state.locate(from), state.locate(to));
    let result = rename();
    if let ((Some(from), Some(to)), 0) = (locations, result)
        && state.find(&from).is_some()
    {
        assert!(from.folder == to.folder, "the model cannot move a file to another folder");
        let (Some(from_name), Some(to_name)) = (from.name, to.name) else {
            panic!("the recorded folder itself was renamed");
        };
        let call = Call::Rename { folder: from.folder, from: from_name, to: to_name };
        state.record(from.session, call);
    }
    result
}

pub(crate) fn removed(path: &[u8], remove: impl FnOnce() -> c_int) -> c_int {
    let mut state = lock();
    let location = state.locate(path);
    let result = remove();
    if let (Some(location), 0) = (location, result)
        && state.find(&location).is_some()
        && let Some(name) = location.name
    {
        state.record(location.session, Call::Remove { folder: location.folder, name });
    }
    result
}

pub(crate) fn folder_created(path: &[u8], create: impl FnOnce() -> c_int) -> c_int {
    let mut state = lock();
    let location = state.locate(path);
    let result = create();
    if let (Some(Location { session, folder, name: Some(name), .. }), 0) = (location, result) {
        state.record(session, Call::CreateFolder { folder, name });
    }
    result
}

pub(crate) fn closed(fd: c_int) {
    lock().open.remove(&fd);
}
