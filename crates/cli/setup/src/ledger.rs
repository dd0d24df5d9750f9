//! The certificates that the CAs of a cluster have issued, and those that were revoked.
//!
//! Both sets only grow, so two copies can be merged in any order.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::serial::{Certificate, Serial};

#[derive(Clone, Default, Deserialize, PartialEq, Serialize)]
pub(crate) struct Ledger {
    issued: BTreeSet<Issued>,
    /// Another copy may have issued some of them.
    pub(crate) revoked: BTreeSet<Serial>,
}

#[derive(Clone, Deserialize, PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct Issued {
    name: String,
    is_member: bool,
    serial: Serial,
}

/// An entry in format 1 of the cluster directory. Its serial number is its place, counted from 1.
#[derive(Deserialize)]
pub(crate) struct Counted {
    name: String,
    is_member: bool,
    is_revoked: bool,
}

impl Ledger {
    pub(crate) fn from_counted(entries: Vec<Counted>) -> Ledger {
        let mut ledger = Ledger::default();
        for (place, Counted { name, is_member, is_revoked }) in (1_u64..).zip(entries) {
            let serial = Serial::from_bytes(&place.to_be_bytes());
            ledger.revoked.extend(is_revoked.then(|| serial.clone()));
            ledger.issued.insert(Issued { name, is_member, serial });
        }
        ledger
    }

    pub(crate) fn add(&mut self, certificate: Certificate) {
        let Certificate { name, has_host, serial, .. } = certificate;
        self.issued.insert(Issued { name, is_member: has_host, serial });
    }

    pub(crate) fn revoke(&mut self, name: &str) {
        let own = self.issued.iter().filter(|it| it.name == name);
        self.revoked.extend(own.map(|it| it.serial.clone()));
    }

    pub(crate) fn merge(&mut self, other: &Ledger) {
        self.issued.extend(other.issued.iter().cloned());
        self.revoked.extend(other.revoked.iter().cloned());
    }

    /// Also those of former members.
    pub(crate) fn member_names(&self) -> impl Iterator<Item = &str> {
        self.issued.iter().filter(|it| it.is_member).map(|it| it.name.as_str())
    }

    pub(crate) fn client_names(&self) -> impl Iterator<Item = &str> {
        self.issued.iter().filter(|it| !it.is_member).map(|it| it.name.as_str())
    }

    /// The names whose certificates are all revoked.
    pub(crate) fn locked_out(&self) -> BTreeSet<String> {
        let names = |is_revoked: bool| -> BTreeSet<String> {
            let found =
                self.issued.iter().filter(|it| self.revoked.contains(&it.serial) == is_revoked);
            found.map(|it| it.name.clone()).collect()
        };

        &names(true) - &names(false)
    }

    /// Who has a certificate with one of these serial numbers. Two copies in format 1 may have
    /// given the same number to different names.
    pub(crate) fn holders(&self, serials: &BTreeSet<Serial>) -> BTreeSet<&str> {
        let held = self.issued.iter().filter(|it| serials.contains(&it.serial));
        held.map(|it| it.name.as_str()).collect()
    }
}
