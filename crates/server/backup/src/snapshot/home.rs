//! Reads MetaStore's directory `member/snap/db`, or a copy of it, where etcd's tools read the file of that name.
//!
//! ```text
//! the directory ─▶ a working copy ─▶ saved state + all entries of the log ─▶ Opened
//! ```
//!
//! Entries that the member did not know to be committed are applied too, because they may have been acknowledged.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use anyhow::{Context as _, Result, ensure};
use config::Config;
use state::LogIndex;
use storage::data_dir::{DataDir, DataDirError};
use storage::encryption::MasterKeys;
use storage::restore::{Backup, BackupFormat};

use super::opened::{Copies, Opened};
use crate::stopped::StoppedMember;
use crate::stopped::newest_state::newest_state;

/// The working copy is put on the disk of `target`, which need not exist.
pub(super) fn open(home: &Path, master: Option<&MasterKeys>, target: &Path) -> Result<Opened> {
    let copies = create_directory(target)?;
    let last_segment = DataDir::create_working_copy(home, &copies.0)?;
    let stamp = DataDir::stamp_of(&copies.0)?.context("it has no manifest")?;
    let (path, engine) =
        (format!("--data-dir={}", copies.0.display()), format!("--engine={}", stamp.engine));
    let config = Config::from_flags(&[path.as_str(), engine.as_str()])?.config;
    let data_dir = match DataDir::open_with(&copies.0, &stamp, master) {
        // The key is meant for the new member only.
        Err(DataDirError::NotEncrypted { .. }) => DataDir::open(&copies.0, &stamp),
        opened => opened,
    };
    let member = StoppedMember { config, data_dir: Arc::new(data_dir?), master: None };
    let (state, damage) = newest_state(&member, &member)?;
    if let Some(place) = damage {
        // A copy of a running member can miss a record of the last segment, and have later ones.
        ensure!(
            place.segment == last_segment && place.offset > 0,
            "{place} is damaged or missing: use another backup, or save the rest of the member with `metastore repair`"
        );
    }
    ensure!(state.applied() > LogIndex(0), "the member had not received the data of its cluster");
    let warning = damage.map(|place| {
        format!("{place} was copied during a write, or is damaged: later changes are left out")
    });
    let view = state.reader().engine_view();
    let size_bytes = view.content_size().data_bytes();
    let (format, cluster) = (BackupFormat::MetaStore, Some(stamp.cluster));
    let backup = Backup { format, view, etcd: None, size_bytes, stored_as: None, cluster };
    Ok(Opened { warning, _copies: Some(copies), ..Opened::new(backup) })
}

pub(crate) fn create_directory(target: &Path) -> Result<Copies> {
    let parent = target.ancestors().find(|path| path.is_dir()).unwrap_or(Path::new("."));
    let time = UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos();
    let path = parent.join(format!("metastore-working-copy-{}-{time}", std::process::id()));
    let created = DirBuilder::new().mode(0o700).create(&path);
    created.with_context(|| format!("create {}", path.display()))?;
    Ok(Copies(path))
}
