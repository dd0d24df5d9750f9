//! Faults of most volumes or all of them, after which a second history can begin.

use crate::drill::client::{DEFAULT, KEYS};
use crate::drill::machines::{ELECTION_TIMEOUT, STORE};
use crate::drill::run::{Drill, Role, let_fault_last, until, within};
use crate::drill::verdicts::{members_agree, must_hold};
use crate::drill::volume::Volume;

/// Enough for a second history to overtake a young cluster, or the writes since a copy.
const STRAY_WRITES: usize = 100;

pub(super) fn wipe_most(drill: &mut Drill) {
    let most = drill.draw_majority();
    diverge(drill, &most, Volume::wipe);
}

pub(super) fn old_copies(drill: &mut Drill) {
    let most = drill.draw_majority();
    most.iter().for_each(|number| drill.copy_running_member(*number));
    if drill.rng.u8(..4) > 0 {
        // Both histories then have a term with the same number.
        drill.machines.crash(&drill.members());
    }
    drill.wait_for_health();
    diverge(drill, &most, Volume::roll_back);
}

/// Most voters lose writes and go on, while the other members are down. These return, and must keep the only good copy, from which
/// the operator then recovers every write.
fn diverge(drill: &mut Drill, most: &[u16], lose_writes: fn(&Volume)) {
    let keepers = drill.members_except(most);
    drill.load.pause();
    drill.replicated_count();
    // In this order, no handover gives the keepers a later term, which would expose the others.
    drill.machines.kill(most);
    drill.machines.stop(&keepers);
    for &number in most {
        lose_writes(&drill.machines.volume(number));
        drill.charge(number);
    }
    drill.machines.start(most);
    // They need not serve. If they do, the checks take these keys for foreign ones.
    let client = drill.machines.client(most[0]);
    let strays = (0..STRAY_WRITES).take_while(|index| {
        let key = format!("{KEYS}stray-{index}");
        within(4 * ELECTION_TIMEOUT, || client.put(DEFAULT, &key, "of another history")).is_ok()
    });
    drill.journal.note(format!("the other history has {} writes", strays.count()));

    drill.machines.start(&keepers);
    keepers.iter().for_each(|number| wait_until_alive(drill, *number));
    let_fault_last(2 * ELECTION_TIMEOUT);
    let read = |number: &u16| drill.machines.client(*number).read(DEFAULT, KEYS).ok();
    must_hold(members_agree(
        &most[..1].iter().chain(&keepers).filter_map(read).collect::<Vec<_>>(),
    ));

    drill.machines.kill(most);
    drill.recover_without(most);
    drill.check();
    drill.refill_east();
}

/// All volumes return to copies of slightly different times. The cluster must continue from the newest, which is a voter's.
pub(super) fn old_volumes(drill: &mut Drill) {
    let (mut members, mut safe_count) = (drill.members(), 0);
    drill.rng.shuffle(&mut members);
    members.sort_by_key(|number| drill.roles[number] == Role::Voter);
    for &number in &members {
        let_fault_last(drill.draw_delay(12));
        drill.wait_for_writes();
        safe_count = drill.replicated_count();
        drill.copy_running_member(number);
    }
    drill.wait_for_writes();
    drill.load.pause();
    drill.machines.kill(&members);
    drill.load.accept_loss(safe_count, |_| true);
    if drill.setup.has_backup_store {
        // The manual asks for this when a cluster uses its id and its revisions again.
        std::fs::remove_dir_all(drill.machines.folder().join(STORE)).expect("remove the backups");
    }
    // Older copies that had a quorum before the newest responds would begin another history.
    for &number in members.iter().rev() {
        drill.machines.volume(number).roll_back();
        drill.charge(number);
        drill.machines.start(&[number]);
        wait_until_alive(drill, number);
    }
}

pub(super) fn wait_until_alive(drill: &Drill, number: u16) {
    until("a member without a quorum stays up", || {
        drill.must_run(number);
        drill.machines.probe(number, "/livez")
    });
}
