//! Restores the whole cluster from its newest backup, as the manual describes it.

use crate::drill::budget::Budget;
use crate::drill::machines::{EAST, WEST};
use crate::drill::run::Drill;

/// The machines of the east form the new cluster. A tenant that is newer than a snapshot is lost.
pub(super) fn restore(drill: &mut Drill) {
    let (saved, keyspaces) = (drill.load.writes(), drill.load.keyspaces());
    let backup = drill.wait_for_backup(&saved);
    let loses_tenant = drill.setup.has_tenants && !drill.setup.has_backup_store;
    if loses_tenant {
        drill.create_tenant();
    }
    drill.machines.kill(&drill.members());
    drill.load.pause();
    drill.load.accept_loss(saved.len(), |_| true);
    drill.load.set_keyspaces(keyspaces);

    let bump = if drill.rng.bool() {
        "--bump-revision=1000000000 --mark-compacted"
    } else {
        "--bump-revision=0"
    };
    let arguments = format!("{backup} --initial-cluster-token={} {bump}", drill.rng.u64(..));
    for number in EAST {
        // With the settings of a founder, a member that is emptied later would look for the cluster from before.
        drill.machines.configure(number, &EAST, "existing");
        drill.machines.volume(number).wipe();
        let delay = drill.draw_delay(8);
        let command = || drill.restore_command(&arguments, number, &EAST);
        if let Err(error) =
            drill.execute_for(command(), delay).or_else(|_| drill.execute(command()))
        {
            // The first attempt may have been killed after its last step.
            assert!(error.contains("not empty"), "a restore cannot be repeated: {error}");
        }
    }
    drill.forget(&WEST);
    drill.ids.clear();
    drill.budget = Budget::default();
    EAST.into_iter().for_each(|number| drill.start_and_perhaps_crash(number));
    if loses_tenant {
        drill.create_tenant();
    }
}
