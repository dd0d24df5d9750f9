//! `setup revoke`: extends the revocation list.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::Args;

use crate::client::folder;
use crate::directory::{Directory, ROOT};

/// Revokes all certificates of a client or a member.
///
/// root and a member that is still listed get new ones.
#[derive(Args, Debug)]
pub(crate) struct Revoke {
    /// The cluster directory.
    directory: PathBuf,
    /// The client or the member.
    name: String,
}

impl Revoke {
    pub(crate) fn run(&self) -> Result<String> {
        let name = self.name.as_str();
        let mut directory = Directory::open(&self.directory)?;
        let ledger = &directory.state.ledger;

        let was_member = ledger.member_names().any(|it| it == name);
        let mut known: Vec<_> = ledger.member_names().chain(ledger.client_names()).collect();
        known.sort_unstable();
        known.dedup();
        ensure!(
            known.contains(&name),
            "{name:?} has no certificate: name one of {}",
            known.join(", ")
        );

        let revoked_before = ledger.revoked.clone();
        directory.state.revoke(name);
        directory.save()?;
        folder::remove(&directory, name)?;
        folder::write_all(&mut directory)?;

        let mut text = format!("Revoked the certificates of {name}, and wrote the member files.\n");
        if name == ROOT || directory.state.is_member(name) {
            text += &format!("{name} has new ones in {}.\n", directory.path.display());
        }

        let ledger = &directory.state.ledger;
        let holders = ledger.holders(&(&ledger.revoked - &revoked_before));
        for other in holders.into_iter().filter(|it| *it != name) {
            text += &format!(
                "Warning: this also revokes a certificate of {other}, which another copy has given \
                 the same serial number. A client needs `metastore setup client` again.\n"
            );
        }

        text += "Next, install each member file on its machine:\n";
        text += &directory.install_commands("");
        if directory.state.users.contains(name) {
            text += "Its user stays, with its password if it has one. To delete it too:\n";
            text += &format!("  metastorectl user delete {name}\n");
        }
        if was_member {
            text += "If its files were stolen, rotate the encryption key too.\n";
        }
        Ok(text)
    }
}
