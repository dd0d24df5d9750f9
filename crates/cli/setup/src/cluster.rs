//! `setup cluster`: writes the cluster directory.

mod former_members;

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use serde_json::Value;

use crate::address::{self, Member};
use crate::client::folder;
use crate::directory::{Directory, ROOT};
use crate::files::{self, quoted};
use crate::program;

const DEFAULT_BACKUP_STORE: &str = "/var/backups/metastore";

/// So many cluster directories of one name get a context.
const CONTEXT_NUMBER_MAX: u32 = 100;

/// Writes the secrets of a cluster to a directory, with one file for each member.
///
/// Repeat it with another list to add or remove members. That keeps the CAs, the encryption key and
/// the token.
#[derive(Args, Debug)]
pub(crate) struct Cluster {
    /// The cluster directory, which is created if it is missing.
    directory: PathBuf,
    /// All members, each with a host name or an IP address.
    #[arg(value_name = "NAME=ADDRESS,...")]
    members: String,
    /// A directory or s3://BUCKET/PATH, in which each member gets its own directory [default:
    /// /var/backups/metastore]
    #[arg(long, value_name = "STORE")]
    backup_store: Option<String>,
    /// Draw a new token, to restore a backup on these members.
    #[arg(long)]
    restore: bool,
    /// Restore although a former member gives no response. Make sure that it does not run.
    #[arg(long, requires = "restore")]
    assume_stopped: bool,
}

impl Cluster {
    pub(crate) fn run(&self) -> Result<String> {
        let members = Member::parse_list(&self.members)?;
        ensure!(
            members.iter().all(|it| it.name != ROOT),
            "root is a user: name the member otherwise"
        );
        self.backup_store.as_deref().map(check_store).transpose()?;

        let mut directory = match self.restore {
            true => Directory::open(&self.directory)?,
            false => Directory::open_or_create(&self.directory, DEFAULT_BACKUP_STORE)?,
        };
        let draws_token = self.restore && !directory.state.awaits_restore;
        if draws_token {
            former_members::check_stopped(&directory.state.members, self.assume_stopped)?;
        }

        let state = &mut directory.state;
        let is_client = |it: &&Member| state.ledger.client_names().any(|name| name == it.name);
        if let Some(Member { name, .. }) = members.iter().find(is_client) {
            anyhow::bail!("{name} is a client: name the member otherwise");
        }

        let before = std::mem::replace(&mut state.members, members);
        if let Some(store) = &self.backup_store {
            state.backup_store.clone_from(store);
        }
        if draws_token {
            let former = std::mem::replace(&mut state.token, files::random_hex::<16>()?);
            state.former_tokens.push(former);
            state.awaits_restore = true;
        }

        directory.save()?;
        folder::write_all(&mut directory)?;
        Ok(self.report(&directory, &before))
    }

    fn report(&self, directory: &Directory, before: &[Member]) -> String {
        let Directory { path, state, .. } = directory;
        let mut text = format!(
            "Wrote {}. It has all secrets of the cluster: the keys of both CAs, the encryption key, \
             root's certificate and the member files.\n\
             Keep a copy away from the members. Without it, no backup can be restored.\n{}\n",
            path.display(),
            save_context(directory),
        );

        text += if state.awaits_restore {
            "Next, copy one member's backups to every machine, and name them:\n"
        } else {
            "Next, install each member file on its machine:\n"
        };
        text +=
            &directory.install_commands(if state.awaits_restore { " --from BACKUP" } else { "" });

        if state.awaits_restore || before.is_empty() || before == state.members {
            let path = quoted(path);
            return text
                + "Then turn authentication on, and give an application its certificate:\n"
                + &format!("  metastore setup client {path} NAME --prefix /NAME/\n");
        }

        let list = quoted(address::initial_cluster(&state.members));
        text += &format!(
            "If the cluster runs already, then change its members:\n  metastorectl member apply {list}\n"
        );
        for Member { name, .. } in before.iter().filter(|it| !state.is_member(&it.name)) {
            let path = quoted(path);
            text += &format!(
                "Revoke the certificates of {name} after that:\n  metastore setup revoke {path} {name}\n"
            );
        }
        text
    }
}

fn check_store(store: &str) -> Result<()> {
    ensure!(
        (store.starts_with('/') || store.strip_prefix("s3://").is_some_and(|it| !it.is_empty()))
            && !store.contains(char::is_control),
        "{store:?} is no store for backups: write an absolute path, or s3://BUCKET/PATH"
    );
    Ok(())
}

/// Lets `metastorectl` reach the cluster as root, and says so. The files are complete without that.
fn save_context(directory: &Directory) -> String {
    let root = directory.client_folder(ROOT);
    let options = folder::options(directory, &root);

    let saved = context_name(directory, &root).and_then(|name| {
        let mut command = program::metastore(["ctl", "use"])?;
        program::run(command.args(options).args(["--", &name]), "").map(|_| name)
    });
    match saved {
        Ok(name) => format!("`metastorectl` now uses this cluster, by the context {name}."),
        Err(error) => format!(
            "No context was saved for `metastorectl` ({error:#}). Run `cd {} && . ./{}` instead.",
            quoted(&root),
            folder::VARIABLES
        ),
    }
}

/// The name of the directory, with a number if that is the context of another cluster.
fn context_name(directory: &Directory, root: &Path) -> Result<String> {
    let listed = program::run(&mut program::metastore(["ctl", "use", "--write-out=json"])?, "")?;
    let listed: Value = serde_json::from_str(&listed)?;
    let is_free = |name: &String| match &listed["contexts"][name] {
        Value::Null => name != "default",
        options => options["cert"].as_str().is_some_and(|it| Path::new(it).starts_with(root)),
    };

    let name = directory.path.file_name().unwrap_or_default().to_string_lossy();
    let numbered = (2..=CONTEXT_NUMBER_MAX).map(|number| format!("{name}-{number}"));
    let mut names = std::iter::once(name.to_string()).chain(numbered);
    names.find(is_free).context("all its names are taken")
}
