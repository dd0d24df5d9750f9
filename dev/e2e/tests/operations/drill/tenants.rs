//! Creates tenants and users, and checks that no token opens another keyspace. That of the host may read, but not write.

use std::collections::BTreeMap;

use super::client::{DEFAULT, password};
use super::run::Drill;
use super::verdicts::Verdict;

#[derive(Default)]
pub(super) struct Tenants {
    /// A token of each keyspace that has ever had authentication, also of those that were lost.
    pub(super) tokens: BTreeMap<String, String>,
}

impl Drill {
    /// All tenants get the same users in the same order, so that only the keyspace tells their tokens apart.
    pub(super) fn create_tenant(&mut self) {
        let name = format!("tenant{}", self.tenants.tokens.len());
        self.insist(&format!("keyspace create {name}"), &["exists"]);
        self.enable_authentication(&name);
        self.load.set_keyspaces([self.load.keyspaces(), vec![name]].concat());
        self.wait_for_writes();
    }

    pub(super) fn enable_authentication(&mut self, keyspace: &str) {
        let add = format!("user add root:{}", password(keyspace));
        // Only the host may use a tenant without authentication, and may change no users afterwards.
        let is_closed = self.setup.has_users && keyspace != DEFAULT;
        let (login, enabled) = match is_closed {
            true => (format!(" --user=root:{}", password(DEFAULT)), "permission denied"),
            false => (String::new(), "user name is empty"),
        };
        for line in [&add, "role add root", "user grant-role root root", "auth enable"] {
            let done = ["already exists", enabled];
            self.insist(&format!("{line} --keyspace={keyspace}{login}"), &done);
        }
        let token = self.ask("a login", |client| client.log_in(keyspace));
        self.tenants.tokens.insert(keyspace.to_owned(), token);
    }

    pub(super) fn check_tokens(&self) -> Verdict {
        let mut protected = self.load.keyspaces();
        protected.retain(|keyspace| keyspace != DEFAULT || self.setup.has_users);
        for number in self.members() {
            let client = self.machines.client(number);
            for (owner, token) in &self.tenants.tokens {
                let mut others = protected.iter().filter(|keyspace| *keyspace != owner);
                let opens = |other: &&String| match owner == DEFAULT {
                    true => client.can_write_with(other, token),
                    false => client.can_read_with(other, token),
                };
                if let Some(other) = others.find(opens) {
                    return Err(format!("the token of {owner} opens {other} at m{number}"));
                }
            }
        }
        Ok(())
    }
}
