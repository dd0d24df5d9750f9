//! Upgrades a cluster of the previous release, one member after the other.

use std::path::Path;

use crate::drill::run::{Drill, server};

/// Some members are upgraded and rolled back. Then all are upgraded, and the upgrade is finalized.
pub(super) fn upgrade(drill: &mut Drill) {
    let (older, mut members) = (drill.machines.program.clone(), drill.members());
    drill.rng.shuffle(&mut members);
    let tried = &members[..drill.rng.usize(..=members.len())];
    install(drill, tried, &server());
    drill.check();
    install(drill, tried, &older);
    install(drill, &members, &server());
    drill.operate("upgrade finalize", &[]);
}

fn install(drill: &mut Drill, members: &[u16], program: &Path) {
    drill.journal.note(format!("install {}", program.display()));
    program.clone_into(&mut drill.machines.program);
    for &number in members {
        drill.machines.stop(&[number]);
        drill.start_and_perhaps_crash(number);
        drill.wait_for_health();
    }
}
