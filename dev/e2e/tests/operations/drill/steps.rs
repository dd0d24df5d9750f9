//! The steps of a drill. Each begins with a healthy cluster in which the machines of the east vote, and ends all its faults.

mod disks;
mod engines;
mod histories;
mod large_values;
mod membership;
mod outages;
mod recovery;
mod repairs;
mod restore;
mod upgrade;

use super::run::Drill;

#[derive(Clone, Copy)]
pub(super) struct Step {
    /// For `--steps`.
    pub(super) name: &'static str,
    pub(super) take: fn(&mut Drill),
}

/// A drill with this step begins with an older release.
pub(super) const UPGRADE: Step = Step { name: "upgrade", take: upgrade::upgrade };

pub(super) const REPEATABLE: &[Step] = &[
    Step { name: "add", take: membership::add },
    Step { name: "remove", take: membership::remove },
    Step { name: "switch", take: membership::switch },
    Step { name: "promote-dead", take: membership::promote_dead },
    Step { name: "recover", take: recovery::recover },
    Step { name: "needless-recover", take: recovery::needless },
    Step { name: "abandoned-recover", take: recovery::abandoned },
    Step { name: "restore", take: restore::restore },
    Step { name: "kill", take: outages::kill },
    Step { name: "freeze", take: outages::freeze },
    Step { name: "cut", take: outages::cut },
    Step { name: "compact", take: outages::compact },
    Step { name: "full-disk", take: disks::full_disk },
    Step { name: "small-disks", take: disks::small_disks },
    Step { name: "change-engine", take: engines::change_engine },
    Step { name: "wrong-key", take: outages::wrong_key },
    Step { name: "wipe", take: repairs::wipe },
    Step { name: "old-copy", take: repairs::old_copy },
    Step { name: "flip", take: repairs::flip },
    Step { name: "volume-returns", take: repairs::volume_returns },
    Step { name: "wrong-mount", take: repairs::wrong_mount },
    Step { name: "clone", take: repairs::clone },
    Step { name: "wipe-most", take: histories::wipe_most },
    Step { name: "old-copies", take: histories::old_copies },
    Step { name: "old-volumes", take: histories::old_volumes },
];
