//! Faults that leave all files intact, and so need no repair.

use testkit::network::Fault;

use crate::drill::machines::ELECTION_TIMEOUT;
use crate::drill::run::{Drill, let_fault_last, until};

/// Kills any number of members.
pub(super) fn kill(drill: &mut Drill) {
    let mut victims = drill.members();
    drill.rng.shuffle(&mut victims);
    victims.truncate(drill.rng.usize(1..=victims.len()));
    drill.machines.kill(&victims);
    if victims.len() == 1 {
        drill.wait_for_writes();
    }
    victims.into_iter().for_each(|number| drill.start_and_perhaps_crash(number));
}

pub(super) fn freeze(drill: &mut Drill) {
    let victim = [drill.draw_member()];
    drill.machines.freeze(&victim);
    let_fault_last(ELECTION_TIMEOUT * drill.rng.u32(1..8) / 2);
    drill.wait_for_writes();
    drill.machines.thaw(&victim);
}

/// Nothing reaches one member, or nothing leaves it.
pub(super) fn cut(drill: &mut Drill) {
    let victim = vec![drill.draw_member()];
    let mut sides = [drill.members_except(&victim), victim];
    drill.rng.shuffle(&mut sides);
    drill.machines.cut(Fault::Silence, &sides[0], &sides[1]);
    let_fault_last(ELECTION_TIMEOUT * drill.rng.u32(1..8) / 2);
    drill.wait_for_writes();
    drill.machines.heal();
}

/// The others drop the beginning of their logs while one member is down. From now on, an empty member needs a snapshot.
pub(super) fn compact(drill: &mut Drill) {
    let victim = drill.draw_member();
    drill.machines.kill(&[victim]);
    drill.grow_log(4 << 20);
    drill.start_and_perhaps_crash(victim);
}

/// A member is started with a key that is not its own. It must say so, and leave its files alone.
pub(super) fn wrong_key(drill: &mut Drill) {
    let victim = drill.draw_member();
    drill.machines.kill(&[victim]);
    let before = drill.machines.volume(victim).data_files();
    drill.machines.start_with(victim, "--encryption-key-file=wrong.key");
    until("the end of the member", || {
        drill.machines.has_ended(victim).then_some(()).ok_or("it runs".into())
    });
    drill.machines.kill(&[victim]);
    assert!(drill.machines.log(victim).contains("encrypt"), "m{victim} does not name its key");
    assert!(drill.machines.volume(victim).data_files() == before, "a wrong key has changed files");
    drill.machines.start(&[victim]);
}

impl Drill {
    /// Half of the time, the member is killed once during its startup, its repair or its catching up.
    pub(super) fn start_and_perhaps_crash(&mut self, number: u16) {
        self.machines.start(&[number]);
        if self.rng.bool() {
            let_fault_last(self.draw_delay(11));
            self.machines.crash(&[number]);
        }
    }
}
