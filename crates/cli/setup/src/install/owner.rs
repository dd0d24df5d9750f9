//! The user who runs the member. It owns the data, and may read the settings through its group.

use std::os::unix::fs::{MetadataExt as _, lchown};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::{files, program};

/// `None` stands for the user who runs this command.
pub(super) struct Owner(Option<Ids>);

#[derive(Clone, Copy)]
struct Ids {
    user: u32,
    group: u32,
}

impl Owner {
    pub(super) fn find(name: Option<&str>) -> Result<Owner> {
        let Some(name) = name else { return Ok(Owner(None)) };
        ensure!(rustix::process::geteuid().is_root(), "only root can use --owner: leave it out");

        let (user, group) = name.split_once(':').unwrap_or((name, name));
        if let (Ok(user), Ok(group)) = (user.parse(), group.parse()) {
            return Ok(Owner(Some(Ids { user, group })));
        }

        let id = |kind| {
            program::run(Command::new("id").args([kind, "--", name]), "").ok()?.trim().parse().ok()
        };
        let ids = id("-u").zip(id("-g")).map(|(user, group)| Ids { user, group });
        let ids = ids.with_context(|| {
            format!(
                "there is no user {name}: install the package first, or name another with --owner"
            )
        })?;
        Ok(Owner(Some(ids)))
    }

    /// Takes the user and the group of an earlier installation.
    pub(super) fn keep(&mut self, data_dir: &Path, settings: &Path) {
        if let (Ok(data), Ok(settings)) = (data_dir.metadata(), settings.metadata())
            && data.uid() != 0
            && rustix::process::geteuid().is_root()
        {
            let group = if settings.gid() == 0 { data.gid() } else { settings.gid() };
            self.0 = Some(Ids { user: data.uid(), group });
        }
    }

    pub(super) fn can_write(&self, directory: &Path) -> bool {
        let mut test = Command::new("test");
        self.run_as(test.arg("-w").arg(directory));
        // A container may lack that program.
        test.status().map_or(true, |status| status.success())
    }

    pub(super) fn group(&self) -> Option<u32> {
        self.0.map(|ids| ids.group)
    }

    pub(super) fn run_as(&self, command: &mut Command) {
        if let Some(Ids { user, group }) = self.0 {
            command.uid(user).gid(group).current_dir("/");
        }
    }

    /// Only this user can read it.
    pub(super) fn create_directory(&self, path: &Path) -> Result<()> {
        files::create_directory(path, 0o700)?;
        self.take(path)
    }

    pub(super) fn take_tree(&self, path: &Path) -> Result<()> {
        // The directory comes last, so that the user cannot replace what is in it meanwhile.
        if std::fs::symlink_metadata(path)?.is_dir() {
            std::fs::read_dir(path)?.try_for_each(|entry| self.take_tree(&entry?.path()))?;
        }
        self.take(path)
    }

    fn take(&self, path: &Path) -> Result<()> {
        let Some(Ids { user, group }) = self.0 else { return Ok(()) };
        lchown(path, Some(user), Some(group))
            .with_context(|| format!("hand over {}", path.display()))
    }
}
