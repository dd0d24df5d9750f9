//! `recover`: when it is needed, when it is a mistake, and when it is given up.

use super::histories::wait_until_alive;
use crate::drill::client::DEFAULT;
use crate::drill::machines::{EAST, ELECTION_TIMEOUT, WEST};
use crate::drill::operator::text;
use crate::drill::run::{Drill, Role, let_fault_last, until};

const RECOVER: &str = "recover --yes";

/// Most voters or all of them are lost, with writes and a tenant that the survivors lack. Later their machines join again.
pub(super) fn recover(drill: &mut Drill) {
    let loses_all = drill.rng.bool() && drill.voters() != drill.members();
    let lost = if loses_all { drill.voters() } else { drill.draw_majority() };
    let survivors = drill.members_except(&lost);
    let granted = drill.insist("lease grant 3600", &[]);
    let lease = granted.split(' ').nth(1).expect("lease ID granted");
    let (safe_count, keyspaces) = (drill.replicated_count(), drill.load.keyspaces());
    drill.machines.isolate(&survivors);
    drill.wait_for_writes();
    if drill.setup.has_tenants {
        drill.create_tenant();
        drill.wait_for_backup(&drill.load.writes());
    }
    drill.machines.kill(&lost);
    drill.load.pause();
    drill.machines.heal();

    let kept_revision = drill.recover_without(&lost);
    // The command names no revisions of tenants.
    drill.load.accept_loss(safe_count, |it| it.keyspace != DEFAULT || it.revision > kept_revision);
    drill.load.set_keyspaces(keyspaces);
    if drill.setup.has_tenants {
        drill.create_tenant();
    }
    drill.check();

    // An interrupted recovery may have removed a survivor too.
    let survivors = drill.members();
    let renewed = drill.execute(drill.ctl(&survivors, &format!("lease keep-alive --once {lease}")));
    assert!(!text(&renewed).contains("TTL(3600)"), "a lease from before the recovery was renewed");
    for number in lost {
        if drill.rng.bool() {
            let flag = format!("--rejoin={}", drill.machines.peer_url(survivors[0]));
            drill.machines.start_with(number, &flag);
            drill.roles.insert(number, Role::Standby);
            drill.wait_for_health();
        }
    }
    drill.refill_east();
}

/// One member is cut off, and the operator tries to recover although the leader is among the endpoints.
pub(super) fn needless(drill: &mut Drill) {
    let victim = drill.draw_member();
    drill.machines.isolate(&[victim]);
    let_fault_last(3 * ELECTION_TIMEOUT);
    drill.wait_for_writes();
    let output = drill.execute(drill.ctl(&drill.members(), RECOVER));
    assert!(output.is_err(), "`recover` has gone ahead although the cluster takes writes");
    drill.machines.heal();
}

/// A standby fails during a recovery, the operator gives up, and the voters return. If they go on, the attempt must never complete.
pub(super) fn abandoned(drill: &mut Drill) {
    let [source, failing] = WEST;
    WEST.into_iter().for_each(|number| drill.ensure_standby(number));
    drill.load.pause();
    drill.machines.stop(&[failing]);
    until("a write", || drill.load.write(drill.machines.client(source), DEFAULT));
    drill.machines.kill(&EAST);
    drill.machines.start(&[failing]);
    wait_until_alive(drill, failing);
    until("a plan", || drill.execute(drill.ctl(&[source], "recover --dry-run")));
    drill.machines.fail_next_write(failing);
    let output = drill.execute_for(drill.ctl(&[source], RECOVER), 4 * ELECTION_TIMEOUT);
    drill.machines.kill(&[failing]);
    if output.is_ok() || has_quorum(drill, source) {
        // The standby has failed so early that the plan has left it out.
        drill.recover_without(&drill.members_except(&[source]));
        return drill.refill_east();
    }

    drill.machines.start(&EAST);
    drill.wait_for_writes();
    drill.load.resume();
    // The voters are silent at the moment when the attempt could go on.
    drill.machines.freeze(&EAST);
    drill.machines.start(&[failing]);
    let_fault_last(3 * ELECTION_TIMEOUT);
    drill.machines.thaw(&EAST);
}

fn has_quorum(drill: &Drill, number: u16) -> bool {
    drill.machines.probe(number, "/readyz").is_ok()
}

impl Drill {
    /// Recovers with all other members. Returns the revision after which the command has said that writes may be lost.
    pub(super) fn recover_without(&mut self, lost: &[u16]) -> i64 {
        self.forget(lost);
        let (survivors, mut printed) = (self.members(), String::new());
        let mut is_first = true;
        until("a recovery", || {
            survivors.iter().for_each(|number| wait_until_alive(self, *number));
            if let Err(error) = self.execute(self.ctl(&survivors, "recover --dry-run")) {
                // An interrupted attempt may have succeeded.
                return survivors.iter().any(|it| has_quorum(self, *it)).then_some(()).ok_or(error);
            }
            let output = match std::mem::take(&mut is_first) {
                true => self.interrupt(RECOVER),
                false => self.execute(self.ctl(&survivors, RECOVER)),
            };
            printed += text(&output);
            output.map(drop)
        });
        // A survivor that was down during the survey is removed, and the plan must have said so.
        let listed = self.ask("the members", |client| client.members());
        for number in survivors {
            let name = format!("m{number}");
            if !listed.iter().any(|member| member.name == name) {
                let is_announced =
                    printed.lines().any(|it| it.contains(&name) && it.contains("removed"));
                assert!(is_announced, "`recover` has removed {name}, and has not said so");
                self.machines.kill(&[number]);
                self.forget(&[number]);
            }
        }
        self.roles.values_mut().for_each(|role| *role = Role::Voter);
        let announced = printed.split("writes after revision ").skip(1);
        announced.filter_map(|rest| rest.split(' ').next()?.parse().ok()).min().unwrap_or(i64::MAX)
    }

    /// Makes all machines of the east voters again.
    pub(super) fn refill_east(&mut self) {
        for number in EAST {
            match self.roles.get(&number) {
                None => self.add_member(number, Role::Voter),
                Some(Role::Standby) => self.change_role(number, Role::Voter),
                Some(Role::Voter) => {}
            }
        }
    }
}
