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

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use serde::{Deserialize, Serialize};

use crate::address::Member;
use crate::authority::{Authority, Identity, Subject};
use crate::files;
use crate::member_file::{self, FORMAT, MemberFile};

const STATE_FILE: &str = "cluster.json";
const KEY_FILE: &str = "data.key";
const MEMBER_SUFFIX: &str = ".member";

pub(crate) const ROOT: &str = "root";

pub(crate) struct Directory {
    pub(crate) path: PathBuf,
    pub(crate) state: State,
    /// As it was read.
    saved: State,
    _lock: File,
}

#[derive(Clone, Deserialize, PartialEq, Serialize)]
pub(crate) struct State {
    format: u64,
    /// It tells the CAs of this cluster from those of others.
    id: String,
    generation: u64,
    pub(crate) token: String,
    /// The tokens before each restore.
    pub(crate) former_tokens: Vec<String>,
    /// No restored member has been seen to serve with this token yet.
    pub(crate) awaits_restore: bool,
    /// The users that `setup client` has begun to create. It changes no others.
    pub(crate) users: BTreeSet<String>,
    pub(crate) members: Vec<Member>,
    pub(crate) backup_store: String,
    /// The text of `data.key` in the member files.
    encryption_keys: String,
    clients_ca: Identity,
    members_ca: Identity,
    certificates: BTreeMap<String, MemberCertificates>,
    /// The serial number of a certificate is its place here, counted from 1.
    issued: Vec<Issued>,
}

#[derive(Clone, Deserialize, PartialEq, Serialize)]
struct MemberCertificates {
    host: String,
    server: Identity,
    peer: Identity,
}

#[derive(Clone, Deserialize, PartialEq, Serialize)]
struct Issued {
    name: String,
    is_member: bool,
    is_revoked: bool,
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
            Some(text) => member_file::parse(&text, &name)?
                .with_context(|| format!("{name} is damaged: take it from your copy"))?,
            None if files::contents(&path)?.is_empty() => State::new(backup_store)?,
            None => bail!("{} has other files: name a new directory", path.display()),
        };

        let mut directory = Directory { path, saved: state.clone(), state, _lock: lock };
        directory.read_keys()?;
        Ok(directory)
    }

    fn read_keys(&mut self) -> Result<()> {
        let file = self.path.join(KEY_FILE);
        let Some(text) = files::read(&file)? else { return Ok(()) };

        let mut keys: Vec<_> = text.split_whitespace().map(str::to_ascii_lowercase).collect();
        let is_key = |key: &String| key.len() == 64 && key.chars().all(|it| it.is_ascii_hexdigit());
        ensure!(
            !keys.is_empty() && keys.iter().all(is_key),
            "{} is invalid: write 64 hexadecimal digits on each line, the newest key first",
            file.display()
        );

        // Earlier backups need the keys that the file has lost.
        for key in self.state.encryption_keys.lines().map(str::to_owned) {
            if !keys.contains(&key) {
                keys.push(key);
            }
        }
        self.state.encryption_keys = keys.join("\n") + "\n";
        Ok(())
    }

    /// Gives each member the certificates that it lacks, and writes the state and the member files.
    pub(crate) fn save(&mut self) -> Result<()> {
        self.state.certify_members()?;
        if self.state.concerns_members(&self.saved) {
            self.state.generation += 1;
        }

        let state = &self.state;
        files::write(&self.path.join(STATE_FILE), &(serde_json::to_string_pretty(state)? + "\n"))?;
        files::write(&self.path.join(KEY_FILE), &state.encryption_keys)?;
        self.saved = state.clone();

        for member in &state.members {
            let text = serde_json::to_string_pretty(&state.member_file(member)?)? + "\n";
            files::write(&self.member_file(&member.name), &text)?;
        }
        for name in state.member_names().filter(|name| !state.is_member(name)) {
            files::remove(&self.member_file(name))?;
        }
        Ok(())
    }

    pub(crate) fn member_file(&self, name: &str) -> PathBuf {
        self.path.join(format!("{name}{MEMBER_SUFFIX}"))
    }

    pub(crate) fn client_folder(&self, name: &str) -> PathBuf {
        self.path.join("clients").join(name)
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

impl State {
    fn new(backup_store: &str) -> Result<State> {
        let id = files::random_hex::<4>()?;
        Ok(State {
            format: FORMAT,
            generation: 0,
            token: files::random_hex::<16>()?,
            former_tokens: Vec::new(),
            awaits_restore: false,
            users: BTreeSet::new(),
            members: Vec::new(),
            backup_store: backup_store.to_owned(),
            encryption_keys: files::random_hex::<32>()? + "\n",
            clients_ca: Authority::generate(authority_name("clients", &id))?,
            members_ca: Authority::generate(authority_name("members", &id))?,
            certificates: BTreeMap::new(),
            issued: Vec::new(),
            id,
        })
    }

    pub(crate) fn is_member(&self, name: &str) -> bool {
        self.members.iter().any(|member| member.name == name)
    }

    /// Also those of former members.
    pub(crate) fn member_names(&self) -> impl Iterator<Item = &str> {
        self.issued.iter().filter(|it| it.is_member).map(|it| it.name.as_str())
    }

    pub(crate) fn client_names(&self) -> impl Iterator<Item = &str> {
        self.issued.iter().filter(|it| !it.is_member).map(|it| it.name.as_str())
    }

    pub(crate) fn clients_ca(&self) -> &str {
        &self.clients_ca.certificate
    }

    pub(crate) fn certify_client(&mut self, name: &str, subject: Subject<'_>) -> Result<Identity> {
        let serial = self.next_serial(name, false);
        self.authorities()?[0].sign(subject, serial)
    }

    /// A member that is still listed gets new certificates with the next save.
    pub(crate) fn revoke(&mut self, name: &str) {
        self.issued.iter_mut().filter(|it| it.name == name).for_each(|it| it.is_revoked = true);
        self.certificates.remove(name);
    }

    fn certify_members(&mut self) -> Result<()> {
        let [of_clients, of_members] = self.authorities()?;

        for Member { name, host } in &self.members.clone() {
            if self.certificates.get(name).is_some_and(|it| it.host == *host) {
                continue;
            }

            let server =
                of_clients.sign(Subject::Server { name, host }, self.next_serial(name, true))?;
            let peer =
                of_members.sign(Subject::Peer { name, host }, self.next_serial(name, true))?;
            let certificates = MemberCertificates { host: host.clone(), server, peer };
            self.certificates.insert(name.clone(), certificates);
        }
        Ok(())
    }

    fn next_serial(&mut self, name: &str, is_member: bool) -> u64 {
        self.issued.push(Issued { name: name.to_owned(), is_member, is_revoked: false });
        self.issued.len() as u64
    }

    fn revoked_serials(&self) -> impl Iterator<Item = u64> {
        (1..).zip(&self.issued).filter(|(_, it)| it.is_revoked).map(|(serial, _)| serial)
    }

    /// Whether the member files differ from those of `before`. A new client changes none.
    fn concerns_members(&self, before: &State) -> bool {
        let without_clients =
            State { issued: before.issued.clone(), users: before.users.clone(), ..self.clone() };
        without_clients != *before || !self.revoked_serials().eq(before.revoked_serials())
    }

    fn member_file(&self, member: &Member) -> Result<MemberFile> {
        let MemberCertificates { server, peer, .. } = self.certificates[&member.name].clone();
        let lists =
            self.authorities()?.map(|it| it.revoke(self.generation, self.revoked_serials()));

        // A restored cluster must not write to the store from which its last member restores.
        let folder = match self.former_tokens.len() {
            0 => member.name.clone(),
            restores => format!("{}.{restores}", member.name),
        };

        Ok(MemberFile {
            format: FORMAT,
            token: self.token.clone(),
            generation: self.generation,
            needs_backup: self.awaits_restore,
            own: member.clone(),
            members: self.members.clone(),
            backup_store: format!("{}/{folder}", self.backup_store.trim_end_matches('/')),
            encryption_keys: self.encryption_keys.clone(),
            clients_ca: self.clients_ca.certificate.clone(),
            members_ca: self.members_ca.certificate.clone(),
            server,
            peer,
            revoked: lists.into_iter().collect::<Result<_>>()?,
        })
    }

    /// The CA of the clients, and that of the members.
    fn authorities(&self) -> Result<[Authority; 2]> {
        Ok([
            Authority::open(authority_name("clients", &self.id), &self.clients_ca)?,
            Authority::open(authority_name("members", &self.id), &self.members_ca)?,
        ])
    }
}

fn authority_name(of: &str, id: &str) -> String {
    format!("MetaStore {of} CA {id}")
}
