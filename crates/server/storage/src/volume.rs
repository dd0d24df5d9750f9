//! The free space of a file system, and a reserve of it that other programs cannot take.

pub(crate) mod btrfs;
mod ext4;

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use rustix::fs::{Mode, OFlags, StatVfs};
use rustix::io::Errno;

use crate::files::{is_full, preallocate};

/// The file that keeps space for a startup.
pub(crate) const STARTUP_SPACE: &str = "startup-space";
/// It takes this part of its volume, which is four write buffers.
const STARTUP_SPACES_PER_VOLUME: u64 = 16;
const STARTUP_SPACE_BYTES_MAX: u64 = 128 << 20;
/// It is allocated in this many parts, each of which doubles it: btrfs frees only whole allocations.
const STARTUP_SPACE_PARTS: u32 = 8;

/// The size of a file system, as far as this process may use it.
#[derive(Clone, Copy, Debug)]
pub struct Volume {
    pub total_bytes: u64,
    pub free_bytes: u64,
}

impl Volume {
    const UNLIMITED: Volume = Volume { total_bytes: u64::MAX, free_bytes: u64::MAX };

    /// Measures the file system of `path`. One that reports no size counts as unlimited: a failed write then shows that it is full.
    pub fn of(path: &Path) -> Volume {
        Volume::measure(path).unwrap_or(Volume::UNLIMITED)
    }

    pub(crate) fn measure(path: &Path) -> io::Result<Volume> {
        let disk = rustix::fs::statvfs(path)?;
        if disk.f_blocks == 0 {
            return Ok(Volume::UNLIMITED);
        }
        let mut volume = Volume {
            total_bytes: disk.f_blocks.saturating_mul(disk.f_frsize),
            free_bytes: disk.f_bavail.saturating_mul(disk.f_frsize),
        };
        match Correction::of(path, &disk).as_deref() {
            Some(Correction::Ext4(reserved)) => {
                volume.free_bytes = volume.free_bytes.max(reserved.free_bytes(&disk))
            }
            Some(Correction::Btrfs(groups)) => groups.limit(&mut volume),
            None => {}
        }
        Ok(volume)
    }
}

/// Why this process has more or less space than `statvfs` calls available.
enum Correction {
    Ext4(ext4::ReservedBlocks),
    Btrfs(btrfs::QuotaGroups),
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct VolumeId {
    device: u64,
    file_system: u64,
}

impl Correction {
    /// Examines each volume once: a busy member measures it hundreds of times a second.
    fn of(path: &Path, disk: &StatVfs) -> Option<Arc<Correction>> {
        static KNOWN: Mutex<BTreeMap<VolumeId, Option<Arc<Correction>>>> =
            Mutex::new(BTreeMap::new());
        let metadata = path.metadata().ok()?;
        let folder = if metadata.is_dir() { path } else { path.parent()? };
        let id = VolumeId { device: metadata.dev(), file_system: disk.f_fsid };
        let find = || match btrfs::contains(folder) {
            true => btrfs::QuotaGroups::find(folder, disk.f_fsid).map(Correction::Btrfs),
            false => ext4::ReservedBlocks::find(folder, metadata.dev(), disk).map(Correction::Ext4),
        };
        KNOWN.lock().entry(id).or_insert_with(|| find().map(Arc::new)).clone()
    }
}

/// Whether deleted files count as used until [`settle`], or for half a minute.
pub fn frees_late(folder: &Path) -> bool {
    btrfs::contains(folder)
}

/// Lets the space of deleted files count as free. It waits for the disk.
pub fn settle(folder: &Path) {
    if frees_late(folder)
        && let Ok(folder) = File::open(folder)
    {
        // No durability depends on it, and the sync of each file still gets that file's errors.
        let _ = rustix::fs::syncfs(folder);
    }
}

/// Whether an allocation in `folder` fails for lack of space. It also meets quotas that [`Volume::of`] cannot see, but takes the
/// space for a moment.
pub fn lacks_room(folder: &Path, bytes: u64) -> bool {
    allocate_unnamed(folder, bytes).is_err_and(|error| is_full(&error))
}

/// Allocates `bytes` for a moment. A file system without unnamed files is only measured.
pub(crate) fn prove_room(folder: &Path, bytes: u64) -> io::Result<()> {
    let Err(error) = allocate_unnamed(folder, bytes) else { return Ok(()) };

    match Errno::from_io_error(&error) {
        Some(Errno::OPNOTSUPP | Errno::ISDIR | Errno::INVAL | Errno::NOSYS) => {
            let fits = Volume::of(folder).free_bytes >= bytes;
            if fits { Ok(()) } else { Err(io::ErrorKind::StorageFull.into()) }
        }
        _ => Err(error),
    }
}

fn allocate_unnamed(folder: &Path, bytes: u64) -> io::Result<File> {
    let file = create_unnamed(folder)?;
    preallocate(&file, bytes)?;
    Ok(file)
}

fn create_unnamed(folder: &Path) -> io::Result<File> {
    let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
    Ok(rustix::fs::open(folder, flags, Mode::RUSR | Mode::WUSR)?.into())
}

fn read_number(path: &Path) -> Option<u64> {
    std::fs::read_to_string(path).ok()?.trim().parse().ok()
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
        for halvings in (0..STARTUP_SPACE_PARTS).rev() {
            preallocate(&file, (bytes >> halvings).max(1))?;
        }
    }
    Ok(())
}

/// Space for the write that frees a full disk. Its file has no name, so no backup copies it, and it ends with the process.
#[derive(Debug)]
pub struct Reserve {
    folder: PathBuf,
    bytes: u64,
    allocation: Mutex<Allocation>,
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
        let reserve = Reserve { folder, bytes, allocation: Mutex::default() };
        reserve.take();
        reserve
    }

    /// Allocates the space, if the file system supports that. Of a nearly full one it takes what it has had before, or an eighth of
    /// the free space: a member that starts needs the rest for its log.
    pub fn take(&self) {
        let mut allocation = self.allocation.lock();
        if allocation.bytes == self.bytes {
            return;
        }
        let free_bytes = Volume::of(&self.folder).free_bytes.saturating_add(allocation.bytes);
        let bytes = match free_bytes / 2 >= self.bytes {
            true => self.bytes,
            false => allocation.bytes_max.clamp(free_bytes / 8, free_bytes),
        };
        if allocation.file.is_none() {
            allocation.file = create_unnamed(&self.folder).ok();
        }
        let before_bytes = allocation.bytes;
        let grows = |file: &File| {
            preallocate(file, bytes).unwrap_or_else(|_| {
                // A failed allocation may keep all blocks that it has found.
                let _ = file.set_len(before_bytes);
                false
            })
        };
        if bytes > allocation.bytes && allocation.file.as_ref().is_some_and(grows) {
            (allocation.bytes, allocation.bytes_max) = (bytes, bytes.max(allocation.bytes_max));
        }
    }

    pub fn release(&self) {
        let mut allocation = self.allocation.lock();
        (allocation.file, allocation.bytes) = (None, 0);
    }

    /// Releases it unless a write of `bytes` fits well without it. A program that is still filling the disk would take it too.
    pub fn release_for(&self, bytes: u64) {
        if Volume::of(&self.folder).free_bytes < bytes.saturating_add(self.bytes) {
            self.release();
        }
    }

    /// Whether the next startup, after it has taken its reserve, would lack the room to write `bytes`.
    pub fn lacks_room_after_startup(&self, bytes: u64) -> bool {
        let free_bytes = Volume::of(&self.folder).free_bytes;
        let taken_bytes = if free_bytes / 2 >= self.bytes { self.bytes } else { free_bytes / 8 };
        lacks_room(&self.folder, taken_bytes.saturating_add(bytes))
    }

    /// What [`Reserve::release`] would free.
    pub fn allocated_bytes(&self) -> u64 {
        self.allocation.lock().bytes
    }
}
