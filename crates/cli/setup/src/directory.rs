//! The cluster directory.
//!
//! | file | content |
//! |---|---|
//! | `cluster.json` | the token, the members, both CAs with their keys, and all that was issued |
//! | `data.key` | the encryption keys, which the operator edits to rotate them |
//! | `NAME.member` | made from these two |
//! | `clients/NAME` | what a client needs |
//!
//! A command first replaces `cluster.json`, and then brings the other files up to date. So no
//! certificate leaves this directory that cannot be revoked.

mod state;

use std::fs::File;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};

use crate::address::Member;
use crate::client::folder;
use crate::member_file::MemberFile;
use crate::{files, keys};
use state::State;

const STATE_FILE: &str = "cluster.json";
const KEY_FILE: &str = "data.key";
const MEMBER_SUFFIX: &str = ".member";

pub(crate) const CLIENTS: &str = "clients";
pub(crate) const ROOT: &str = "root";

pub(crate) struct Directory {
    pub(crate) path: PathBuf,
    pub(crate) state: State,
    /// As it was read.
    saved: State,
    _lock: File,
}

impl Directory {
    pub(crate) fn open(path: &Path) -> Result<Directory> {
        let path = std::path::absolute(path)?;
        ensure!(
            path.join(STATE_FILE).exists(),
            "{} is no cluster directory: name the one that `metastore setup cluster` has written",
            path.display()
        );
        Directory::open_or_create(&path, "")
    }

    /// A new one has no members, and exists only after [`Directory::save`].
    pub(crate) fn open_or_create(path: &Path, backup_store: &str) -> Result<Directory> {
        let path = std::path::absolute(path)?;
        files::create_directory(&path, 0o700)?;
        let lock = files::lock(&path)?;

        let file = path.join(STATE_FILE);
        let name = file.display().to_string();
        let state = match files::read(&file)? {
            Some(text) => State::parse(&text, &name)?
                .with_context(|| format!("{name} is damaged: take it from your copy"))?,
            None if files::contents(&path)?.is_empty() => State::new(backup_store)?,
            None => bail!("{} has other files: name a new directory", path.display()),
        };

        let mut directory = Directory { path, saved: state.clone(), state, _lock: lock };
        directory.read_keys()?;
        directory.read_newer_files()?;
        Ok(directory)
    }

    fn read_keys(&mut self) -> Result<()> {
        let file = self.path.join(KEY_FILE);
        let Some(text) = files::read(&file)? else { return Ok(()) };

        let listed: Vec<_> = text.split_whitespace().collect();
        let is_key = |key: &&str| key.len() == 64 && key.chars().all(|it| it.is_ascii_hexdigit());
        ensure!(
            !listed.is_empty() && listed.iter().all(is_key),
            "{} is invalid: write 64 hexadecimal digits on each line, the newest key first",
            file.display()
        );

        // Earlier backups need the keys that the file has lost.
        self.state.encryption_keys = keys::join(&text, &self.state.encryption_keys);
        Ok(())
    }

    /// The other files know more than a `cluster.json` that has come from an older copy.
    fn read_newer_files(&mut self) -> Result<()> {
        for name in files::contents(&self.path)?.iter().filter(|it| it.ends_with(MEMBER_SUFFIX)) {
            // The next save replaces a damaged one.
            if let Ok(file) = MemberFile::read(&self.path.join(name)) {
                let _ = self.state.take_revocations(&file.revoked);
            }
        }

        for name in files::contents(&self.path.join(CLIENTS))? {
            if let Some(certificate) = folder::certificate(&self.client_folder(&name)) {
                self.state.take_certificate(&certificate);
            }
        }
        Ok(())
    }

    /// Gives each member the certificates that it lacks, and writes the state and the member files.
    pub(crate) fn save(&mut self) -> Result<()> {
        self.state.certify_members()?;
        self.state.count_change(&self.saved);

        let state = &self.state;
        files::write(&self.path.join(STATE_FILE), &(serde_json::to_string_pretty(state)? + "\n"))?;
        files::write(&self.path.join(KEY_FILE), &state.encryption_keys)?;
        self.saved = state.clone();

        for member in &state.members {
            let text = serde_json::to_string_pretty(&state.member_file(member)?)? + "\n";
            files::write(&self.member_file(&member.name), &text)?;
        }
        for name in state.ledger.member_names().filter(|name| !state.is_member(name)) {
            files::remove(&self.member_file(name))?;
        }
        Ok(())
    }

    pub(crate) fn member_file(&self, name: &str) -> PathBuf {
        self.path.join(format!("{name}{MEMBER_SUFFIX}"))
    }

    pub(crate) fn client_folder(&self, name: &str) -> PathBuf {
        self.path.join(CLIENTS).join(name)
    }

    /// The commands that bring the member files to their machines.
    pub(crate) fn install_commands(&self, options: &str) -> String {
        let command = |Member { name, host }: &Member| {
            let file = files::quoted(self.member_file(name));
            format!("  ssh root@{host} metastore setup install -{options} < {file}\n")
        };
        let commands: String = self.state.members.iter().map(command).collect();

        commands + "On a machine without systemd, add --directory DIRECTORY --no-start.\n"
    }
}
