//! The memory that this process can use: that of the machine, or the limit of its container or service.
//!
//! ```text
//! /proc/self/cgroup   0::/system.slice/metastore.service
//! /sys/fs/cgroup      memory.max ─ system.slice/memory.max ─ system.slice/metastore.service/memory.max
//!                     the lowest of them counts; a container sees only its own as the first one
//! ```
//!
//! `memory.high` (systemd's `MemoryHigh=`) counts like `memory.max`: above it, the kernel throttles
//! the process. Version 1 also tells a container the lowest limit of the groups above it.

use std::path::Path;

/// Bytes, or `None` on systems that do not say.
pub(crate) fn available() -> Option<u64> {
    let machine = std::fs::read_to_string("/proc/meminfo").ok();
    let machine = machine.and_then(|meminfo| bytes_after("MemTotal:", &meminfo));
    let cgroups = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let limit = cgroup_limit(&cgroups, Path::new("/sys/fs/cgroup"));
    machine.into_iter().chain(limit).min()
}

/// Whether this process sees no limit, although a group above its container may have one.
pub fn may_be_hidden() -> bool {
    let cgroups = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    is_below_unseen_groups(&cgroups, Path::new("/sys/fs/cgroup"))
}

/// In version 2, only the true root has no `memory.max`.
fn is_below_unseen_groups(cgroups: &str, mounted: &Path) -> bool {
    mounted.join("memory.max").exists() && cgroup_limit(cgroups, mounted).is_none()
}

/// The number in the line of a file in `/proc` that begins with `name`.
pub(super) fn bytes_after(name: &str, text: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    let kib: u64 = line.trim().strip_suffix(" kB")?.parse().ok()?;
    kib.checked_mul(1024)
}

/// The lowest limit of the groups that this process is in, of either version of control groups.
fn cgroup_limit(cgroups: &str, mounted: &Path) -> Option<u64> {
    let groups = cgroups.lines().filter_map(|line| {
        let mut fields = line.splitn(3, ':').skip(1);
        let (controllers, path) = (fields.next()?, fields.next()?.trim_start_matches('/'));
        match controllers {
            "" => Some((mounted.to_path_buf(), path, &["memory.max", "memory.high"][..])),
            "memory" => {
                Some((mounted.join("memory"), path, &["memory.limit_in_bytes", "memory.stat"][..]))
            }
            _ => None,
        }
    });
    let limits = groups.flat_map(|(root, path, files)| {
        let folders = Path::new(path).ancestors().map(move |group| root.join(group));
        let paths = folders.flat_map(move |folder| files.iter().map(move |file| folder.join(file)));
        paths.filter_map(|path| limit_in(&std::fs::read_to_string(path).ok()?))
    });
    limits.min()
}

/// No limit is the word `max`, or a number that is larger than any memory.
fn limit_in(file: &str) -> Option<u64> {
    let inherited = file.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit "));
    inherited.unwrap_or(file).trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn the_lowest_limit_of_all_groups_counts() {
        let mounted = tempfile::tempdir().expect("make a folder");
        let write = |path: &str, text: &str| {
            let path = mounted.path().join(path);
            fs::create_dir_all(path.parent().expect("a folder")).expect("make a folder");
            fs::write(path, text).expect("write the limit");
        };
        let limit = |cgroups: &str| cgroup_limit(cgroups, mounted.path());
        assert_eq!(limit("0::/a.slice/b.service\n"), None);
        write("a.slice/b.service/memory.max", "max\n");
        assert_eq!(limit("0::/a.slice/b.service\n"), None);
        write("a.slice/memory.max", "3000\n");
        write("memory.max", "4000\n");
        assert_eq!(limit("0::/a.slice/b.service\n"), Some(3000));
        for (high, lowest) in [("max\n", 3000), ("3500\n", 3000), ("2500\n", 2500)] {
            write("a.slice/b.service/memory.high", high);
            assert_eq!(limit("0::/a.slice/b.service\n"), Some(lowest));
        }
        // In a container the path may be that of the host, and the limit is that of the root.
        assert_eq!(limit("0::/elsewhere\n"), Some(4000));
        write("memory/c/memory.limit_in_bytes", "2000\n");
        assert_eq!(limit("9:cpu,cpuacct:/c\n4:memory:/c\n"), Some(2000));
        assert_eq!(limit("no colons"), None);
    }

    #[test]
    fn a_container_without_a_limit_learns_that_of_its_pod_or_knows_that_it_cannot() {
        let mounted = tempfile::tempdir().expect("make a folder");
        let mounted = mounted.path();
        let write = |path: &str, text: &str| fs::write(mounted.join(path), text).expect("write");

        fs::create_dir(mounted.join("memory")).expect("make a folder");
        write("memory/memory.limit_in_bytes", "9223372036854771712\n");
        write("memory/memory.stat", "cache 7\nhierarchical_memory_limit 5000\ntotal_rss 9\n");
        assert_eq!(cgroup_limit("4:memory:/pod/container\n", mounted), Some(5000));

        assert!(!is_below_unseen_groups("0::/\n", mounted), "this is the root of the machine");
        for (limit, is_hidden) in [("max\n", true), ("4000\n", false)] {
            write("memory.max", limit);
            assert_eq!(is_below_unseen_groups("0::/\n", mounted), is_hidden);
        }
    }

    #[test]
    fn the_memory_of_the_machine_is_known() {
        assert_eq!(
            bytes_after("MemTotal:", "MemTotal:       24581492 kB\nMemFree: 1 kB\n"),
            Some(25_171_447_808)
        );
        assert_eq!(bytes_after("MemTotal:", "nothing"), None);
    }
}
