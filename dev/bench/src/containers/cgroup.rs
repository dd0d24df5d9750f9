//! Memory cgroups below that of this process, in version 1 or 2. They limit no other resource.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};

use crate::process::number_after;

/// A cgroup can stay busy for a moment after the end of its last process.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(5);
const REMOVAL_INTERVAL: Duration = Duration::from_millis(10);

const NO_PERMISSION: &str = "cannot create memory cgroups: run as root with a writable \
    /sys/fs/cgroup; with cgroup v2, run alone in a cgroup, for example with \
    `systemd-run --user --scope -p Delegate=yes`";

/// The cgroup in which this process was started.
pub(super) struct Parent {
    path: PathBuf,
    version: Version,
    /// Version 2 gives controllers only to the children of a cgroup without processes, so this
    /// process moves into a child until the end.
    own_child: Option<Cgroup>,
}

/// Dropping it removes the cgroup. Its processes must have ended.
pub(super) struct Cgroup {
    path: PathBuf,
    version: Version,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Version {
    V1,
    V2,
}

impl Parent {
    pub(super) fn open() -> Result<Parent> {
        let cgroups = fs::read_to_string("/proc/self/cgroup").context(NO_PERMISSION)?;
        let mounts = fs::read_to_string("/proc/self/mountinfo").context(NO_PERMISSION)?;
        let mut parent = Parent::locate(&cgroups, &mounts).context(NO_PERMISSION)?;

        parent.enable_controller().context(NO_PERMISSION)?;
        parent.create("trial", 1 << 30).context(NO_PERMISSION)?;
        Ok(parent)
    }

    fn locate(cgroups: &str, mounts: &str) -> Option<Parent> {
        let has_memory = |list: &str| list.split(',').any(|word| word == "memory");
        let groups = || cgroups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
        let v1 = groups().find(|(controllers, _)| has_memory(controllers));
        let version = if v1.is_some() { Version::V1 } else { Version::V2 };
        let (_, own) = v1.or_else(|| groups().find(|(controllers, _)| controllers.is_empty()))?;

        mounts.lines().find_map(|line| {
            let fields: Vec<&str> = line.split(' ').collect();
            let [_, _, _, root, mount_point, .., kind, _, options] = fields[..] else {
                return None;
            };
            let is_wanted = match version {
                Version::V1 => kind == "cgroup" && has_memory(options),
                Version::V2 => kind == "cgroup2",
            };
            // A container mounts only its own part of the hierarchy.
            let path = Path::new(mount_point).join(Path::new(own).strip_prefix(root).ok()?);
            is_wanted.then_some(Parent { path, version, own_child: None })
        })
    }

    fn enable_controller(&mut self) -> Result<()> {
        if self.version == Version::V1
            || read(&self.path, "cgroup.subtree_control")?.contains("memory")
        {
            return Ok(());
        }

        let child = self.create_unlimited("client")?;
        write(&child.path, "cgroup.procs", "0")?;
        self.own_child = Some(child);
        write(&self.path, "cgroup.subtree_control", "+memory")
    }

    /// A child with this limit and without swap.
    pub(super) fn create(&self, name: &str, limit_bytes: usize) -> Result<Cgroup> {
        let cgroup = self.create_unlimited(name)?;
        cgroup.set_limit(limit_bytes)?;
        match self.version {
            Version::V1 => write(&cgroup.path, "memory.swappiness", "0")?,
            Version::V2 => cgroup.limit_swap("memory.swap.max", "0")?,
        }
        Ok(cgroup)
    }

    fn create_unlimited(&self, name: &str) -> Result<Cgroup> {
        let path = self.path.join(format!("bench-{}-{name}", std::process::id()));
        fs::create_dir(&path).with_context(|| format!("create {}", path.display()))?;
        Ok(Cgroup { path, version: self.version })
    }
}

impl Drop for Parent {
    fn drop(&mut self) {
        if self.own_child.is_some() {
            // After a failure here, the child reports that it cannot be removed.
            let _ = write(&self.path, "cgroup.subtree_control", "-memory");
            let _ = write(&self.path, "cgroup.procs", "0");
        }
    }
}

impl Cgroup {
    pub(super) fn set_limit(&self, limit_bytes: usize) -> Result<()> {
        let limit = limit_bytes.to_string();
        if self.version == Version::V2 {
            return write(&self.path, "memory.max", &limit);
        }

        // The limit with swap must never be the lower one.
        self.limit_swap("memory.memsw.limit_in_bytes", "-1")?;
        write(&self.path, "memory.limit_in_bytes", &limit)?;
        self.limit_swap("memory.memsw.limit_in_bytes", &limit)
    }

    /// The kernel has the files for swap only if it accounts for swap.
    fn limit_swap(&self, file: &str, text: &str) -> Result<()> {
        if self.path.join(file).exists() { write(&self.path, file, text) } else { Ok(()) }
    }

    /// A process enters the cgroup by writing its id to this file.
    pub(super) fn processes_file(&self) -> PathBuf {
        self.path.join("cgroup.procs")
    }

    /// The total would say nothing, because the file cache fills any cgroup.
    pub(super) fn anonymous_bytes(&self) -> Result<u64> {
        match self.version {
            Version::V1 => self.number("memory.stat", "total_rss "),
            Version::V2 => self.number("memory.stat", "anon "),
        }
    }

    pub(super) fn oom_kills(&self) -> Result<u64> {
        match self.version {
            Version::V1 => self.number("memory.oom_control", "oom_kill "),
            Version::V2 => self.number("memory.events", "oom_kill "),
        }
    }

    fn number(&self, file: &str, name: &str) -> Result<u64> {
        let text = read(&self.path, file)?;
        number_after(&text, name).with_context(|| format!("find {name:?} in {file}"))
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        let started = Instant::now();
        while let Err(error) = fs::remove_dir(&self.path) {
            if started.elapsed() > REMOVAL_TIMEOUT {
                eprintln!("cannot remove {}: {error}", self.path.display());
                return;
            }
            std::thread::sleep(REMOVAL_INTERVAL);
        }
    }
}

fn read(cgroup: &Path, file: &str) -> Result<String> {
    let path = cgroup.join(file);
    fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))
}

fn write(cgroup: &Path, file: &str, text: &str) -> Result<()> {
    let path = cgroup.join(file);
    fs::write(&path, text).with_context(|| format!("write {text} to {}", path.display()))
}

#[test]
fn the_own_cgroup_is_found_in_either_version() {
    let mounts = "1 0 0:1 / /cpu rw - cgroup cgroup rw,cpu\n\
        2 0 0:2 /pod /memory rw shared:1 - cgroup cgroup rw,memory\n\
        3 0 0:3 / /unified rw - cgroup2 cgroup2 rw";
    let locate = |cgroups| Parent::locate(cgroups, mounts).map(|it| (it.version, it.path.clone()));

    assert_eq!(locate("4:memory:/pod/a\n0::/"), Some((Version::V1, "/memory/a".into())));
    assert_eq!(locate("0::/a/b"), Some((Version::V2, "/unified/a/b".into())));
    assert_eq!(locate("1:cpu:/"), None);
}
