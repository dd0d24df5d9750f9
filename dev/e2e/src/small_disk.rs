//! A small disk that a test can fill: a file system in memory, or a real one in a file.
//!
//! Without the permission to mount it the test is skipped.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use testkit::programs::skipped;

/// A mounted file system. Dropping it unmounts it.
pub struct SmallDisk {
    folder: tempfile::TempDir,
}

impl SmallDisk {
    /// Mounts a disk with another file on it, which can be removed later. `None` without the permission to mount.
    pub fn mount(bytes: usize, other_file_bytes: usize) -> Option<SmallDisk> {
        let folder = tempfile::tempdir().expect("make a temporary folder");
        let size = format!("size={bytes}");
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", &size, "none"]).arg(folder.path());
        let output = mount.output();
        if output.as_ref().is_ok_and(|output| output.status.success()) {
            let disk = SmallDisk { folder };
            let other = vec![1; other_file_bytes];
            std::fs::write(disk.other_file(), other).expect("the disk is empty");
            return Some(disk);
        }
        skipped(&format!("a file system could not be mounted: {output:?}"))
    }

    /// Mounts the file system that the command `mkfs` creates. `None` without that program, or the permission to mount.
    pub fn format(mkfs: &str, bytes: usize) -> Option<SmallDisk> {
        let disk = SmallDisk { folder: tempfile::tempdir().expect("make a temporary folder") };
        let output = disk
            .shell(&format!("truncate -s {bytes} image; {mkfs} -q image; mount -o loop image ."));
        if output.status.success() {
            return Some(disk);
        }
        skipped(&format!("a file system could not be mounted: {output:?}"))
    }

    /// Runs shell commands in the root of the disk.
    pub fn run(&self, script: &str) {
        let output = self.shell(script);
        assert!(output.status.success(), "{script}: {output:?}");
    }

    fn shell(&self, script: &str) -> Output {
        let script = format!("PATH=$PATH:/usr/sbin; {script}");
        Command::new("bash")
            .args(["-ec", &script])
            .current_dir(self.path())
            .output()
            .expect("run bash")
    }

    pub fn path(&self) -> &Path {
        self.folder.path()
    }

    /// Lets the other file take all free space.
    pub fn fill(&self) {
        let file = std::fs::File::options().append(true).create(true).open(self.other_file());
        let filled = std::io::copy(&mut std::io::repeat(1), &mut file.expect("the other file"));
        assert_eq!(filled.map_err(|error| error.kind()), Err(std::io::ErrorKind::StorageFull));
    }

    pub fn remove_other_file(&self) {
        std::fs::remove_file(self.other_file()).expect("it has not been removed");
    }

    fn other_file(&self) -> PathBuf {
        self.path().join("other")
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // With `--lazy` processes that still use it do not prevent this.
        let _ = Command::new("umount").arg("--lazy").arg(self.path()).output();
    }
}
