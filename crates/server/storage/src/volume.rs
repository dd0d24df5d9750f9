//! The free space of a file system, and a reserve of it that other programs cannot take.

use std::fs::File;
use std::io;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use rustix::fs::{Mode, OFlags};

use crate::files::preallocate;

/// The file that keeps space for a startup.
const STARTUP_SPACE: &str = "startup-space";
/// It takes this part of its volume, which is four write buffers.
const STARTUP_SPACES_PER_VOLUME: u64 = 16;
const STARTUP_SPACE_BYTES_MAX: u64 = 128 << 20;

/// The size of a file system.
#[derive(Clone, Copy, Debug)]
pub struct Volume {
    pub total_bytes: u64,
    pub free_bytes: u64,
}

impl Volume {
    /// Measures the file system of `path`. One that reports no size counts as unlimited: a failed write then shows that it is full.
    pub fn of(path: &Path) -> Volume {
        match rustix::fs::statvfs(path) {
            Ok(disk) if disk.f_blocks > 0 => Volume {
                total_bytes: disk.f_blocks.saturating_mul(disk.f_frsize),
                free_bytes: disk.f_bavail.saturating_mul(disk.f_frsize),
            },
            _ => Volume { total_bytes: u64::MAX, free_bytes: u64::MAX },
        }
    }
}

/// Keeps space in `folder` for later startups, or frees half of it if the volume is full. The volume of the `log` needs none,
/// because it has the spare segments.
///
/// # Errors
/// The file cannot be created or resized.
pub fn adjust_startup_space(folder: &Path, log: &Path) -> io::Result<()> {
    let (Ok(own), Ok(other)) = (folder.metadata(), log.metadata()) else { return Ok(()) };
    if own.dev() == other.dev() {
        return Ok(());
    }
    let Volume { total_bytes, free_bytes } = Volume::of(folder);
    let bytes = (total_bytes / STARTUP_SPACES_PER_VOLUME).min(STARTUP_SPACE_BYTES_MAX);
    let path = folder.join(STARTUP_SPACE);
    let file = File::options().write(true).create(true).truncate(false).mode(0o600).open(path)?;
    if free_bytes < bytes / 2 {
        file.set_len(file.metadata()?.len() / 2)?;
    } else if free_bytes / 2 >= bytes {
        preallocate(&file, bytes)?;
    }
    Ok(())
}

/// Space for the write that frees a full disk. Its file has no name, so no backup copies it, and it ends with the process.
#[derive(Debug)]
pub struct Reserve {
    folder: PathBuf,
    bytes: u64,
    held: Mutex<Allocation>,
}

#[derive(Debug, Default)]
struct Allocation {
    file: Option<File>,
    bytes: u64,
    /// The most that it has ever had.
    bytes_max: u64,
}

impl Reserve {
    /// Takes the reserve.
    pub fn new(folder: PathBuf, bytes: u64) -> Reserve {
        let reserve = Reserve { folder, bytes, held: Mutex::default() };
        reserve.take();
        reserve
    }

    /// Allocates the space, if the file system supports that. Of a nearly full one it takes what it has had before, or an eighth of
    /// the free space: a member that starts needs the rest for its log.
    pub fn take(&self) {
        let mut held = self.held.lock();
        if held.bytes == self.bytes {
            return;
        }
        let free_bytes = Volume::of(&self.folder).free_bytes.saturating_add(held.bytes);
        let bytes = match free_bytes / 2 >= self.bytes {
            true => self.bytes,
            false => held.bytes_max.clamp(free_bytes / 8, free_bytes),
        };
        if held.file.is_none() {
            let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
            let opened = rustix::fs::open(&self.folder, flags, Mode::RUSR | Mode::WUSR);
            held.file = opened.ok().map(File::from);
        }
        let grows = |file: &File| preallocate(file, bytes).unwrap_or(false);
        if bytes > held.bytes && held.file.as_ref().is_some_and(grows) {
            (held.bytes, held.bytes_max) = (bytes, bytes.max(held.bytes_max));
        }
    }

    pub fn release(&self) {
        let mut held = self.held.lock();
        (held.file, held.bytes) = (None, 0);
    }

    /// Releases it unless a write of `bytes` fits well without it. A program that is still filling the disk would take it too.
    pub fn release_for(&self, bytes: u64) {
        if Volume::of(&self.folder).free_bytes < bytes.saturating_add(self.bytes) {
            self.release();
        }
    }

    /// What [`Reserve::release`] would free.
    pub fn held_bytes(&self) -> u64 {
        self.held.lock().bytes
    }
}
