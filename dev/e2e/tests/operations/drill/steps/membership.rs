//! Operations that change the members or their roles.

use crate::drill::client::Client;
use crate::drill::machines::{EAST, ELECTION_TIMEOUT, WEST};
use crate::drill::run::{Drill, Role, let_fault_last, until};

/// A machine of the west joins. If it is a member, it leaves first.
pub(super) fn add(drill: &mut Drill) {
    let number = WEST[drill.rng.usize(..WEST.len())];
    if drill.roles.contains_key(&number) {
        drill.remove_member(number);
    }
    let role = if drill.rng.bool() { Role::Voter } else { Role::Standby };
    drill.add_member(number, role);
}

/// A member is removed while it runs, is down or is frozen. It must stay out when it is started again.
pub(super) fn remove(drill: &mut Drill) {
    let number = drill.draw_member();
    match drill.rng.u8(..3) {
        0 => drill.machines.freeze(&[number]),
        1 => drill.machines.kill(&[number]),
        _ => {}
    }
    drill.remove_member(number);
    if drill.rng.bool() {
        drill.machines.volume(number).wipe();
    }
    drill.machines.start(&[number]);
    let_fault_last(2 * ELECTION_TIMEOUT);
    drill.check();
    assert!(drill.machines.probe(number, "/readyz").is_err(), "the removed m{number} is ready");
    drill.machines.kill(&[number]);
    if EAST.contains(&number) {
        drill.add_member(number, Role::Voter);
    }
}

/// The voters move to the west, perhaps while one of the east is frozen, and back.
pub(super) fn switch(drill: &mut Drill) {
    drill.ensure_standby(WEST[0]);
    let frozen = Vec::from_iter(drill.rng.choice(EAST).filter(|_| drill.rng.bool()));
    drill.machines.freeze(&frozen);
    if !frozen.is_empty() {
        wait_until_missed(drill);
    }
    switch_to(drill, "west", &WEST);
    drill.machines.thaw(&frozen);
    drill.check();
    switch_to(drill, "east", &EAST);
    drill.insist("region prefer --none", &[]);
}

fn switch_to(drill: &mut Drill, region: &str, voters: &[u16]) {
    drill.operate(&format!("region switch {region} --yes"), &[]);
    for (number, role) in &mut drill.roles {
        *role = if voters.contains(number) { Role::Voter } else { Role::Standby };
    }
}

/// A voter is down, and the operator tries to promote a standby that is down as well.
pub(super) fn promote_dead(drill: &mut Drill) {
    drill.ensure_standby(WEST[0]);
    // Without writes, the standby does not fall behind.
    drill.load.pause();
    let leader = drill.ask("the status", Client::status).leader;
    let follower = EAST.into_iter().find(|number| drill.ids[number] != leader).expect("one leads");
    drill.machines.kill(&[WEST[0], follower]);
    wait_until_missed(drill);
    let promote = format!("member promote {:x}", drill.ids[&WEST[0]]);
    let output = drill.execute(drill.ctl(&drill.reachable(), &promote));
    assert!(output.is_err(), "a standby that is down was promoted");
    drill.wait_for_writes();
    drill.machines.start(&[WEST[0], follower]);
}

/// A member counts as alive for a while after its last response.
fn wait_until_missed(drill: &Drill) {
    let_fault_last(6 * ELECTION_TIMEOUT);
    drill.wait_for_writes();
}

impl Drill {
    pub(in crate::drill) fn ensure_standby(&mut self, number: u16) {
        match self.roles.get(&number) {
            None => self.add_member(number, Role::Standby),
            Some(Role::Voter) => self.change_role(number, Role::Standby),
            Some(Role::Standby) => {}
        }
    }

    /// Adds a machine with an empty volume. A voter may be a learner first.
    pub(super) fn add_member(&mut self, number: u16, role: Role) {
        // A second voter that has not started would take the quorum from the first.
        let is_learner = role == Role::Voter && (self.rng.bool() || self.voters().len() == 1);
        let flag = match role {
            Role::Standby => "--standby",
            Role::Voter if is_learner => "--learner",
            Role::Voter => "",
        };
        let url = self.machines.peer_url(number);
        self.operate(
            &format!("member add m{number} --peer-urls={url} {flag}"),
            &["already exists"],
        );
        // The new member may ask any of the others for the list.
        self.replicated_count();
        self.roles.insert(number, role);
        self.machines.volume(number).wipe();
        self.machines.configure(number, &self.members(), "existing");
        self.start_and_perhaps_crash(number);
        if is_learner {
            // It ends if nobody responds at its first startup, so no interruption may kill the only voter before that.
            until("the startup of a learner", || {
                self.must_run(number);
                self.machines
                    .log(number)
                    .contains(testkit::READY)
                    .then_some(())
                    .ok_or_else(String::new)
            });
            self.change_role(number, role);
        }
        self.wait_for_health();
    }

    pub(super) fn change_role(&mut self, number: u16, role: Role) {
        let (url, members) =
            (self.machines.peer_url(number), self.ask("the members", Client::members));
        let id = members.iter().find(|it| it.peer_ur_ls.contains(&url)).expect("it is listed").id;
        let verb = if role == Role::Voter { "promote" } else { "demote" };
        self.operate(&format!("member {verb} {id:x}"), &["can only promote a learner member\n"]);
        self.roles.insert(number, role);
        self.wait_for_health();
    }

    fn remove_member(&mut self, number: u16) {
        self.operate(&format!("member remove {:x}", self.ids[&number]), &["member not found"]);
        self.forget(&[number]);
        // The others may need it until they know of its removal.
        self.wait_for_health();
        self.machines.kill(&[number]);
    }

    /// These machines are no longer members.
    pub(super) fn forget(&mut self, numbers: &[u16]) {
        self.roles.retain(|number, _| !numbers.contains(number));
        self.ids.retain(|number, _| !numbers.contains(number));
    }
}
