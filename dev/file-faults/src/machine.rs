//! The files, the mount and the flags of one member.

use std::fs::{self, Permissions};
use std::io::ErrorKind;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, MutexGuard};

use anyhow::{Context as _, Result, ensure};
use rustix::thread::{CapabilitySet, remove_capability_from_bounding_set};
use tempfile::TempDir;
use testkit::programs::bare;

use crate::client::{Client, url};
use crate::image::Image;
use crate::paths::{DATA, MEMBER, WAL_DIR};
use crate::preload::BAD_BLOCKS;
use crate::process::Process;
use crate::settings::{Layout, Scenario, Settings};

/// The files of all machines fit into this much shared memory.
const SHARED_MEMORY_BYTES_MIN: u64 = 2 << 30;

const FLAGS: [&str; 6] = [
    "--log-segment-bytes=1048576",
    "--snapshot-log-bytes=1048576",
    "--rocksdb-write-buffer-bytes=1048576",
    "--client-threads=1",
    "--reader-threads=2",
    "--stop-timeout=10s",
];

pub(crate) struct Machine {
    server: PathBuf,
    layout: Layout,
    flags: Vec<String>,
    client: Client,
    /// The library that its programs load.
    preloaded: Mutex<Option<PathBuf>>,
    /// The working directory of the processes, with the key, the log and [`Machine::root`].
    pub(crate) folder: TempDir,
}

#[derive(Clone, Copy)]
pub(crate) struct Ports {
    pub(crate) client: u16,
    pub(crate) peer: u16,
}

impl Machine {
    pub(crate) fn new(
        server: &Path,
        settings: Settings,
        cluster: &[Ports],
        index: usize,
    ) -> Result<Machine> {
        let folder = temporary_folder()?;
        fs::create_dir(folder.path().join("root"))?;
        fs::write(folder.path().join("key"), "5a".repeat(32))?;
        fs::set_permissions(folder.path().join("key"), Permissions::from_mode(0o600))?;

        let Ports { client, peer } = cluster[index];
        let members = cluster.iter().zip(0..).map(|(it, at)| format!("m{at}={}", url(it.peer)));
        let heartbeat_ms = if settings.scenario == Scenario::Three { 40 } else { 10 };
        let mut flags = vec![
            format!("--name=m{index}"),
            format!("--engine={}", settings.engine),
            format!("--listen-client-urls={}", url(client)),
            format!("--advertise-client-urls={}", url(client)),
            format!("--listen-peer-urls={}", url(peer)),
            format!("--initial-advertise-peer-urls={}", url(peer)),
            format!("--initial-cluster={}", members.collect::<Vec<_>>().join(",")),
            format!("--heartbeat-interval={heartbeat_ms}"),
            format!("--election-timeout={}", 8 * heartbeat_ms),
        ];
        let layout = settings.layout;
        let wal_dir = folder.path().join("root").join(WAL_DIR);
        flags.extend(layout.has_wal_dir.then(|| format!("--wal-dir={}", wal_dir.display())));

        let client = Client { port: client };
        let preloaded = Mutex::default();
        let machine = Machine { server: server.into(), layout, flags, client, preloaded, folder };
        machine.set_mounted(layout.has_mount)?;
        Ok(machine)
    }

    pub(crate) fn start(&self) -> Result<Process> {
        self.start_with(|command| command)
    }

    pub(crate) fn start_with(
        &self,
        adjust: impl FnOnce(&mut Command) -> &mut Command,
    ) -> Result<Process> {
        let mut command = self.command(&[&self.data_dir_flag()]);
        adjust(command.args(FLAGS).args(&self.flags));
        Process::start(command, self.client, &self.log_file())
    }

    /// The server with these arguments, and with the key if there is one.
    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        let mut command = bare(&self.server, self.folder.path());
        command.args(arguments);
        command.args(self.layout.is_encrypted.then_some("--encryption-key-file=key"));
        command.envs(self.preloaded().iter().map(|library| ("LD_PRELOAD", library)));
        command
    }

    /// Says whether the programs that start from now on fail to read bad blocks.
    pub(crate) fn set_bad_blocks(&self, has_bad_blocks: bool) -> Result<()> {
        *self.preloaded() = has_bad_blocks.then(|| BAD_BLOCKS.path()).transpose()?;
        Ok(())
    }

    fn preloaded(&self) -> MutexGuard<'_, Option<PathBuf>> {
        self.preloaded.lock().expect("nothing panics with the lock")
    }

    pub(crate) fn data_dir_flag(&self) -> String {
        format!("--data-dir={}", self.root().join(DATA).display())
    }

    /// The parent of the data directory and of `--wal-dir`.
    pub(crate) fn root(&self) -> PathBuf {
        self.folder.path().join("root")
    }

    pub(crate) fn log_file(&self) -> PathBuf {
        self.folder.path().join("log")
    }

    pub(crate) fn image(&self) -> Result<Image> {
        Image::read(&self.root()).context("read the files of a member")
    }

    /// Replaces all files. An image without the mount point has no mount.
    pub(crate) fn install(&self, image: &Image) -> Result<()> {
        self.set_mounted(self.layout.has_mount && image.get(MEMBER).is_some())?;
        clear(&self.root()).context("remove the files of a member")?;
        image.write(&self.root()).context("write the files of a member")
    }

    fn set_mounted(&self, is_wanted: bool) -> Result<()> {
        let point = self.root().join(MEMBER);
        let device = self.root().metadata()?.dev();
        let is_mounted = point.metadata().is_ok_and(|it| it.dev() != device);

        if is_wanted && !is_mounted {
            clear(&self.root())?;
            fs::create_dir_all(&point)?;
            fs::set_permissions(self.root().join(DATA), Permissions::from_mode(0o700))?;
            mount(&point)?;
        } else if is_mounted && !is_wanted {
            unmount(&point)?;
        }
        Ok(())
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        let _ = self.set_mounted(false);
    }
}

/// Makes permissions bind the programs that this thread and its later threads start, although they
/// run as root. The test itself can still read every file. Also proves that it may mount.
pub(crate) fn enforce_permissions() -> Result<()> {
    remove_capability_from_bounding_set(CapabilitySet::DAC_OVERRIDE)?;
    remove_capability_from_bounding_set(CapabilitySet::DAC_READ_SEARCH)?;

    let folder = temporary_folder()?;
    mount(folder.path())?;
    unmount(folder.path())?;

    fs::set_permissions(folder.path(), Permissions::from_mode(0o200))?;
    ensure!(run(Command::new("ls").arg(folder.path())).is_err(), "permissions have no effect");
    Ok(())
}

fn temporary_folder() -> Result<TempDir> {
    let shared = rustix::fs::statvfs("/dev/shm");
    let has_space = shared.is_ok_and(|it| it.f_bavail * it.f_frsize >= SHARED_MEMORY_BYTES_MIN);
    let parent = if has_space { "/dev/shm".into() } else { std::env::temp_dir() };

    Ok(TempDir::with_prefix_in("file-faults-", parent.canonicalize()?)?)
}

/// Removes everything in a folder, except a mount point and its parents.
fn clear(folder: &Path) -> std::io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if !entry.file_type()?.is_dir() {
            fs::remove_file(entry.path())?;
            continue;
        }

        clear(&entry.path())?;
        if let Err(error) = fs::remove_dir(entry.path())
            && !matches!(error.kind(), ErrorKind::ResourceBusy | ErrorKind::DirectoryNotEmpty)
        {
            return Err(error);
        }
    }

    Ok(())
}

/// The volume is small, because a member fills a share of it with reserved space.
fn mount(point: &Path) -> Result<()> {
    run(Command::new("mount").args(["-t", "tmpfs", "-o", "mode=700,size=96m", "none"]).arg(point))
}

fn unmount(point: &Path) -> Result<()> {
    run(Command::new("umount").arg("--lazy").arg(point))
}

pub(crate) fn run(command: &mut Command) -> Result<()> {
    let output = command.output().with_context(|| format!("start {command:?}"))?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
