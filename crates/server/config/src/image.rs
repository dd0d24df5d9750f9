//! Finds the data directory in the container image, which opens the volumes of etcd's images and of ours.
//!
//! ```text
//! /var/lib/etcd/NAME.etcd    etcd's default, in the working directory
//! /NAME.etcd                 the same in an image without a working directory
//! /var/lib/metastore/data    in the volume that our image declares; only without --data-dir
//! ```
//!
//! The one with data is used. A new member takes the first that is on a volume. An absolute `--data-dir` is never changed.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use crate::error::InvalidConfig;

/// Only the image sets it. With the prefix of our other variables it would be taken for a setting.
const VARIABLE: &str = "_METASTORE_IMAGE_DATA";

/// A data directory has one of these, whether etcd or any release of ours has written it.
const DATA_NAMES: [&str; 2] = ["member", "MANIFEST"];

/// The file system of a container that runs our image.
#[derive(Clone, Debug)]
pub(crate) struct Image {
    /// The data directory in the volume that the image declares.
    own_data_dir: PathBuf,
    root: PathBuf,
    working_dir: PathBuf,
    mount_points: Vec<PathBuf>,
}

impl Image {
    /// `None` outside the image.
    pub(crate) fn detect(variables: &[(String, String)]) -> Option<Image> {
        let (_, own) =
            variables.iter().find(|(key, value)| key == VARIABLE && !value.is_empty())?;
        let mounts = std::fs::read("/proc/self/mounts").unwrap_or_default();
        let mounts = String::from_utf8_lossy(&mounts);
        let points = mounts.lines().filter_map(|line| line.split(' ').nth(1));
        Some(Image {
            own_data_dir: own.into(),
            root: "/".into(),
            working_dir: std::env::current_dir().unwrap_or_default(),
            mount_points: points.map(|point| point.replace("\\040", " ").into()).collect(),
        })
    }

    /// The directory that `path` means here. It is etcd's default unless it `is_given`.
    pub(crate) fn data_dir(&self, path: &Path, is_given: bool) -> Result<PathBuf, InvalidConfig> {
        if path.is_absolute() {
            return Ok(path.to_owned());
        }
        let mut candidates = vec![self.working_dir.join(path), self.root.join(path)];
        candidates.extend((!is_given).then(|| self.own_data_dir.clone()));
        let mut with_data = candidates.iter().filter(|candidate| may_have_data(candidate));
        let Some(first) = with_data.next() else {
            let mounted = candidates.iter().find(|candidate| self.is_on_other_volume(candidate));
            let fallback = if is_given { &candidates[0] } else { &self.own_data_dir };
            return Ok(mounted.unwrap_or(fallback).clone());
        };
        match with_data.find(|other| !is_same_directory(first, other)) {
            Some(other) => Err(InvalidConfig::TwoDataDirs(first.clone(), other.clone())),
            None => Ok(first.clone()),
        }
    }

    /// The runtime mounts the declared volume by itself, so only another one shows where the user wants the data.
    fn is_on_other_volume(&self, path: &Path) -> bool {
        ![self.root.as_path(), self.mount_point(&self.own_data_dir)]
            .contains(&self.mount_point(path))
    }

    fn mount_point(&self, path: &Path) -> &Path {
        let above = self.mount_points.iter().filter(|point| path.starts_with(point));
        above.max_by_key(|point| point.as_os_str().len()).unwrap_or(&self.root)
    }
}

/// A directory that this user cannot read counts too: the startup then fails, instead of beginning empty elsewhere.
fn may_have_data(directory: &Path) -> bool {
    DATA_NAMES.iter().any(|name| match directory.join(name).symlink_metadata() {
        Ok(_) => true,
        Err(error) => !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory),
    })
}

/// One volume may be mounted twice.
fn is_same_directory(one: &Path, other: &Path) -> bool {
    let inode = |path: &Path| path.metadata().ok().map(|file| (file.dev(), file.ino()));
    one == other || inode(one).is_some_and(|found| Some(found) == inode(other))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The choice for `a.etcd` in a container that works in `lib/etcd`.
    fn choose(volumes: &[&str], files: &[&str], is_given: bool) -> Result<String, InvalidConfig> {
        let directory = tempfile::tempdir().expect("make a directory");
        let root = directory.path();
        for file in files {
            std::fs::create_dir_all(root.join(file)).expect("make a directory");
        }
        let image = Image {
            own_data_dir: root.join("lib/own/data"),
            root: root.to_owned(),
            working_dir: root.join("lib/etcd"),
            mount_points: volumes.iter().chain(&["lib/own"]).map(|at| root.join(at)).collect(),
        };
        let chosen = image.data_dir(Path::new("a.etcd"), is_given)?;
        Ok(chosen.strip_prefix(root).expect("in the container").display().to_string())
    }

    #[test]
    fn a_new_member_writes_to_the_volume_of_the_user() {
        for (volume, is_given, expected) in [
            ("certificates", false, "lib/own/data"),
            ("certificates", true, "lib/etcd/a.etcd"),
            ("lib", false, "lib/etcd/a.etcd"),
            ("lib/etcd", false, "lib/etcd/a.etcd"),
            ("lib/etcd/a.etcd", false, "lib/etcd/a.etcd"),
            ("a.etcd", true, "a.etcd"),
        ] {
            assert_eq!(choose(&[volume], &[], is_given).expect(volume), expected, "{volume}");
        }
    }

    #[test]
    fn data_has_precedence_over_an_empty_volume() {
        for directory in ["lib/etcd/a.etcd", "a.etcd", "lib/own/data"] {
            for name in DATA_NAMES {
                let file = format!("{directory}/{name}");
                let chosen = choose(&["lib/etcd", "a.etcd"], &[&file, "a.etcd/lost+found"], false);
                assert_eq!(chosen.expect("one has data"), directory);
            }
        }
    }

    #[test]
    fn only_the_user_chooses_between_two_directories_with_data() {
        let files = ["lib/etcd/a.etcd/member", "lib/own/data/member"];
        assert!(matches!(choose(&[], &files, false), Err(InvalidConfig::TwoDataDirs(..))));
        assert_eq!(choose(&[], &files, true).expect("it is given"), "lib/etcd/a.etcd");
    }
}
