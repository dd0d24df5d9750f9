//! `setup merge`: takes over what another copy of the cluster directory has issued and revoked.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use clap::Args;

use crate::address;
use crate::client::folder;
use crate::directory::Directory;
use crate::files;
use crate::install::revocations::generation_of;

/// Adds the certificates, revocations and encryption keys of another copy to a cluster directory.
///
/// If that copy is lost, name a member's pki/revoked.crl, and the client.crt of each client that
/// the directory lacks. The source does not change.
#[derive(Args, Debug)]
pub(crate) struct Merge {
    /// The cluster directory.
    directory: PathBuf,
    /// Another copy of it, a revocation list or a certificate.
    source: PathBuf,
}

impl Merge {
    pub(crate) fn run(&self) -> Result<String> {
        // Only one directory is locked at a time, so that opposite merges do not wait for ever.
        let copy = self.source.is_dir().then(|| Directory::open(&self.source).map(|it| it.state));
        let copy = copy.transpose()?;

        let mut directory = Directory::open(&self.directory)?;
        let revoked_before = directory.state.ledger.revoked.clone();
        let mut locked_out = directory.state.ledger.locked_out();
        locked_out.extend(copy.iter().flat_map(|it| it.ledger.locked_out()));
        match &copy {
            Some(copy) => directory.state.merge(copy)?,
            None => merge_file(&mut directory, &self.source)?,
        }
        directory.save()?;

        folder::remove_revoked(&directory)?;
        if copy.is_some() {
            folder::copy_missing(&directory, &self.source)?;
        }
        folder::write_all(&mut directory)?;

        let state = &directory.state;
        let mut text = format!("Merged {}, and wrote the member files.\n", self.source.display());
        let revoked = state.ledger.holders(&(&state.ledger.revoked - &revoked_before));
        if !revoked.is_empty() {
            let names = Vec::from_iter(revoked).join(", ");
            text += &format!("That has revoked certificates of {names}.\n");
        }

        for name in &locked_out - &state.ledger.locked_out() {
            text += &format!(
                "Warning: one copy has revoked {name}, but the other has issued a certificate that \
                 is still valid. To lock it out, repeat `metastore setup revoke`.\n"
            );
        }

        let members = address::initial_cluster(&state.members);
        text += &format!("The members stay {members}. If that is outdated, first repeat ");
        text += "`metastore setup cluster`.\nNext, install each member file on its machine:\n";
        text += &directory.install_commands("");
        Ok(text + "Then replace all other copies with this directory.\n")
    }
}

fn merge_file(directory: &mut Directory, path: &Path) -> Result<()> {
    let name = path.display();
    let text = files::read(path)?.with_context(|| format!("{name} does not exist"))?;

    let state = &mut directory.state;
    let has_lists = state.take_revocations(&text).with_context(|| format!("read {name}"))?;
    ensure!(
        has_lists || state.take_certificate(&text),
        "{name} has no revocation list and no certificate of this cluster"
    );

    state.follow_generation(generation_of(&text));
    Ok(())
}
