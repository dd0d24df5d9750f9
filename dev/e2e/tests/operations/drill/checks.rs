//! The checks after each step, and a planted violation for each.

use super::client::{DEFAULT, KEYS};
use super::plan::Plan;
use super::run::{Drill, Role, until};
use super::verdicts::{self, Verdict, must_hold};

impl Drill {
    pub(super) fn check(&mut self) {
        self.load.resume();
        let writes = self.load.writes();
        self.wait_for_health();
        must_hold(self.check_data());
        must_hold(self.load.verdict());
        must_hold(self.check_tokens());
        self.wait_for_backup(&writes);
    }

    /// Checks that every member has the writes so far, and returns their count.
    pub(super) fn replicated_count(&self) -> usize {
        let count = self.load.writes().len();
        must_hold(self.check_data());
        count
    }

    fn check_data(&self) -> Verdict {
        let writes = self.load.writes();
        for keyspace in self.load.keyspaces() {
            let read =
                |number| until("a read", || self.machines.client(number).read(&keyspace, KEYS));
            let reads: Vec<_> = self.members().into_iter().map(read).collect();
            for contents in &reads {
                verdicts::nothing_is_foreign(contents)?;
                verdicts::nothing_is_lost(&writes, contents)?;
            }
            verdicts::members_agree(&reads)?;
        }
        Ok(())
    }
}

#[track_caller]
fn assert_found(verdict: Verdict, part: &str) {
    let violation = verdict.expect_err(part);
    assert!(violation.contains(part), "{violation}");
}

fn paused_drill(has_tenants: bool) -> Drill {
    let mut plan = Plan::draw(0);
    plan.steps.clear();
    plan.setup.has_tenants = has_tenants;
    let mut drill = Drill::start(&plan).expect("it needs no other release");
    drill.load.pause();
    drill
}

#[test]
fn a_lost_write_a_bad_backup_and_a_changed_member_are_found() {
    let mut drill = paused_drill(false);
    let backup = drill.wait_for_backup(&drill.load.writes());
    drill.wait_for_writes();
    let writes = drill.load.writes();
    assert_found(drill.check_backup(&backup, &writes), "lacks the acknowledged");
    std::fs::write(drill.machines.folder().join(&backup), "damaged").expect("write a file");
    assert_found(drill.check_backup(&backup, &[]), "does not restore");

    drill.insist(&format!("del --prefix {KEYS}"), &[]);
    assert_found(drill.check_data(), "lacks the acknowledged");
    drill.load.accept_loss(1, |_| true);
    assert_found(drill.check_data(), "and 0 more");
    drill.load.resume();
    until("a read that misses a write", || {
        drill.insist(&format!("del --prefix {KEYS}"), &[]);
        drill.load.verdict().err().ok_or_else(String::new)
    });

    // A busy member may fail the check for another reason first.
    let wait_for = |drill: &mut Drill, part| {
        until(part, || {
            let violation = drill.check_members().expect_err(part);
            if violation.contains(part) { Ok(()) } else { Err(violation) }
        });
    };
    drill.machines.kill(&[3]);
    assert!(drill.machines.has_ended(3));
    wait_for(&mut drill, "m3");
    drill.ids.insert(2, 7);
    wait_for(&mut drill, "another id");
    drill.roles.insert(1, Role::Standby);
    wait_for(&mut drill, "instead of");
}

#[test]
fn a_key_and_a_token_of_another_tenant_are_found() {
    let mut drill = paused_drill(true);
    let (tenant, key) = (&drill.load.keyspaces()[1], format!("{KEYS}planted"));
    drill.ask("a write", |client| client.put(tenant, &key, &verdicts::value(DEFAULT, &key)));
    assert_found(drill.check_data(), "foreign key");
    let token = drill.tenants.tokens[tenant].clone();
    drill.tenants.tokens.insert("stranger".to_owned(), token);
    let violation = until("a violation", || drill.check_tokens().err().ok_or_else(String::new));
    assert!(violation.contains("the token of stranger"), "{violation}");
    let token = drill.tenants.tokens.remove("stranger").expect("it was planted");
    drill.tenants.tokens.insert(DEFAULT.to_owned(), token);
    let violation = until("a violation", || drill.check_tokens().err().ok_or_else(String::new));
    assert!(violation.contains("the token of default"), "{violation}");
}
