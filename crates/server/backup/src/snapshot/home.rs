//! Reads MetaStore's directory `member/snap/db`, or a copy of it, where etcd's tools read the file of that name.
//!
//! ```text
//! the directory ─▶ a working copy ─▶ saved state + all entries of the log ─▶ Opened
//! ```
//!
//! Entries that the member did not know to be committed are applied too, because they may have been acknowledged.

use std::path::Path;

use anyhow::{Result, bail, ensure};
use state::LogIndex;
use storage::data_dir::{CopyPurpose, WorkingCopy};
use storage::encryption::MasterKeys;
use storage::restore::{Backup, BackupFormat};

use super::opened::Opened;
use crate::stopped::newest_state::{Loss, newest_state};
use crate::stopped::{Copies, StoppedMember, name_original};

const ADVICE: &str = "use another backup, or save the rest of the member with `metastore repair`";

/// The working copy is put on the disk of `target`, which need not exist.
pub(super) fn open(home: &Path, master: Option<&MasterKeys>, target: &Path) -> Result<Opened> {
    let folder = Copies::near(target)?;
    let mut copy = WorkingCopy::create(home, CopyPurpose::Restore, &folder.0)?;
    copy.unreadable.pop().map_or(Ok(()), Err)?;
    let mut member = StoppedMember::of(copy, folder, master)?;
    let (state, loss) = newest_state(&mut member).map_err(|it| name_original(&member.copy, &it))?;

    let warning = match loss {
        // A copy of a running member can miss a record of the last segment, and have later ones.
        Some(Loss::Damage(at)) if Some(at.segment) < member.copy.last_segment || at.offset == 0 => {
            bail!("{at} is damaged or missing: {ADVICE}")
        }
        Some(Loss::Damage(at) | Loss::Short(at) | Loss::TornEnd(at)) => {
            Some(format!("{at} was copied during a write, or is damaged: later changes are left out"))
        }
        Some(Loss::Gap | Loss::NoLog) => bail!("no log continues its saved state: {ADVICE}"),
        Some(Loss::CopiedLog) => Some(
            "the log in member/snap/db is a copy that is not synced: the last changes may be missing".to_owned(),
        ),
        None => None,
    };
    ensure!(state.applied() > LogIndex(0), "the member had not received the data of its cluster");

    let view = state.reader().engine_view();
    let size_bytes = view.content_size().data_bytes();
    let (format, cluster) = (BackupFormat::MetaStore, Some(member.stamp().cluster));
    let backup = Backup { format, view, etcd: None, size_bytes, stored_as: None, cluster };
    Ok(Opened { warning, _copies: Some(member.folder), ..Opened::new(backup) })
}
