//! Faults of volumes that leave a quorum intact. The member must return with the same flags.

use crate::drill::health::ALLOW;
use crate::drill::machines::{ELECTION_TIMEOUT, SPARE};
use crate::drill::run::{Drill, let_fault_last, until, within};

pub(super) fn wipe(drill: &mut Drill) {
    let victim = drill.draw_member();
    drill.machines.kill(&[victim]);
    start_empty(drill, victim);
}

pub(super) fn old_copy(drill: &mut Drill) {
    let victim = drill.draw_member();
    drill.copy_running_member(victim);
    let_fault_last(drill.draw_delay(12));
    drill.wait_for_health();
    roll_back(drill, victim);
}

/// A byte changes on the disk of a member, which may run for a while before it restarts.
pub(super) fn flip(drill: &mut Drill) {
    let victim = drill.draw_member();
    drill.machines.freeze(&[victim]);
    drill.machines.volume(victim).flip_byte(drill.rng.fork());
    drill.charge(victim);
    if drill.rng.bool() {
        drill.machines.thaw(&[victim]);
        let_fault_last(drill.draw_delay(11));
    }
    drill.machines.kill(&[victim]);
    // Damage to the last record looks like a torn write, and so makes an old copy: see `roll_back`.
    drill.wait_for_writes();
    drill.start_and_perhaps_crash(victim);
    // RocksDB finds damage only when it reads the block, so a healthy member may still need `repair allow`. A snapshot reads all blocks.
    until("a snapshot of the damaged member", || {
        drill.wait_for_health();
        drill.execute(drill.ctl(&[victim], "snapshot save flipped.db"))
    });
}

/// A member is repaired on an empty volume, and then gets its earlier one back.
pub(super) fn volume_returns(drill: &mut Drill) {
    let victim = drill.draw_member();
    drill.machines.kill(&[victim]);
    drill.machines.volume(victim).save_copy();
    start_empty(drill, victim);
    drill.check();
    roll_back(drill, victim);
}

/// A rollout gives one voter after the other an empty volume, until the budget stops it. Then it is rolled back.
pub(super) fn wrong_mount(drill: &mut Drill) {
    let (mut voters, mut changed) = (drill.voters(), Vec::new());
    drill.rng.shuffle(&mut voters);
    for &number in &voters {
        drill.machines.stop(&[number]);
        drill.machines.volume(number).save_copy();
        start_empty(drill, number);
        changed.push(number);
        let is_over_budget = until("a repair, or the end of the budget", || {
            drill.must_run(number);
            match drill.machines.probe(number, "/readyz") {
                Err(reason) if reason.contains(ALLOW) => Ok(true),
                probed => probed.map(|()| false),
            }
        });
        if is_over_budget {
            assert!(drill.budget.may_need_person(drill.ids[&number]), "m{number} has a budget");
            break;
        }
        assert!(changed.len() * 2 < voters.len(), "the rollout has replaced {changed:?}");
    }
    for number in changed.into_iter().rev() {
        roll_back(drill, number);
        drill.wait_for_health();
    }
}

/// Another machine starts with the name and the peer URL of a member, and an empty volume. It must not take that member's place.
pub(super) fn clone(drill: &mut Drill) {
    let original = drill.draw_member();
    let down = Vec::from_iter(drill.rng.bool().then_some(original));
    drill.machines.kill(&down);
    drill.machines.volume(SPARE).wipe();
    drill.machines.configure(SPARE, &drill.members(), "existing");
    let url = drill.machines.peer_url(original);
    drill
        .machines
        .start_with(SPARE, &format!("--name=m{original} --initial-advertise-peer-urls={url}"));
    let ready = within(3 * ELECTION_TIMEOUT, || drill.machines.probe(SPARE, "/readyz"));
    assert!(ready.is_err(), "a clone of m{original} is ready");
    drill.machines.start(&down);
    drill.wait_for_health();
    drill.machines.kill(&[SPARE]);
}

fn start_empty(drill: &mut Drill, number: u16) {
    drill.machines.volume(number).wipe();
    drill.charge(number);
    drill.start_and_perhaps_crash(number);
}

fn roll_back(drill: &mut Drill, number: u16) {
    drill.machines.kill(&[number]);
    // An old copy may pass for a member that was down. After a further write, no earlier one depends on its vote.
    drill.wait_for_writes();
    drill.machines.volume(number).roll_back();
    drill.charge(number);
    drill.start_and_perhaps_crash(number);
}

impl Drill {
    /// Takes a snapshot of a volume, as a cloud does.
    pub(super) fn copy_running_member(&mut self, number: u16) {
        self.machines.freeze(&[number]);
        self.machines.volume(number).save_copy();
        self.machines.thaw(&[number]);
    }
}
