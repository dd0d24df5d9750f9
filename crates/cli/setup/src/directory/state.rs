//! The contents of `cluster.json`.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::address::{self, Member};
use crate::authority::{Authority, Identity, Subject};
use crate::ledger::Ledger;
use crate::member_file::{self, MemberFile};
use crate::serial::{Certificate, RevocationList};
use crate::{files, keys};

/// Format 1 counted its serial numbers. A release that still counts must reject this one, in which
/// it would revoke the wrong numbers.
const FORMAT: u64 = 2;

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
    pub(super) encryption_keys: String,
    clients_ca: Identity,
    members_ca: Identity,
    certificates: BTreeMap<String, MemberCertificates>,
    pub(crate) ledger: Ledger,
}

#[derive(Clone, Deserialize, PartialEq, Serialize)]
struct MemberCertificates {
    host: String,
    server: Identity,
    peer: Identity,
}

impl State {
    pub(super) fn new(backup_store: &str) -> Result<State> {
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
            ledger: Ledger::default(),
            id,
        })
    }

    /// `None` if it is damaged.
    pub(super) fn parse(text: &str, name: &str) -> Result<Option<State>> {
        let upgrade = |mut state: Value| {
            if state["format"] == 1 {
                let counted = serde_json::from_value(state.as_object_mut()?.remove("issued")?);
                state["ledger"] = serde_json::to_value(Ledger::from_counted(counted.ok()?)).ok()?;
                state["format"] = FORMAT.into();
            }
            serde_json::from_value(state).ok()
        };

        Ok(member_file::parse(text, name, FORMAT)?.and_then(upgrade))
    }

    pub(crate) fn is_member(&self, name: &str) -> bool {
        self.members.iter().any(|member| member.name == name)
    }

    pub(crate) fn clients_ca(&self) -> &str {
        &self.clients_ca.certificate
    }

    pub(crate) fn certify_client(&mut self, subject: Subject<'_>) -> Result<Identity> {
        let identity = self.authorities()?[0].sign(subject)?;
        self.note_signed(&identity);
        Ok(identity)
    }

    /// Gives new certificates to each member that has none, those of another host, or revoked ones.
    pub(super) fn certify_members(&mut self) -> Result<()> {
        let [of_clients, of_members] = self.authorities()?;

        for Member { name, host } in &self.members.clone() {
            let is_usable = |it: &MemberCertificates| {
                let own = [&it.server, &it.peer];
                it.host == *host && !own.iter().any(|it| self.is_revoked(&it.certificate))
            };
            if self.certificates.get(name).is_some_and(is_usable) {
                continue;
            }

            let server = of_clients.sign(Subject::Server { name, host })?;
            let peer = of_members.sign(Subject::Peer { name, host })?;
            self.note_signed(&server);
            self.note_signed(&peer);

            let certificates = MemberCertificates { host: host.clone(), server, peer };
            self.certificates.insert(name.clone(), certificates);
        }
        Ok(())
    }

    fn note_signed(&mut self, identity: &Identity) {
        let is_noted = self.take_certificate(&identity.certificate);
        assert!(is_noted, "a new certificate could not be revoked: {}", identity.certificate);
    }

    /// A member that is still listed gets new certificates with the next save.
    pub(crate) fn revoke(&mut self, name: &str) {
        self.ledger.revoke(name);
        self.certificates.remove(name);
    }

    pub(crate) fn is_revoked(&self, certificate: &str) -> bool {
        self.own_certificate(certificate).is_some_and(|it| self.ledger.revoked.contains(&it.serial))
    }

    /// Takes over all that only grows. The members and the settings stay.
    pub(crate) fn merge(&mut self, other: &State) -> Result<()> {
        ensure!(
            self.clients_ca == other.clients_ca,
            "the two directories belong to different clusters"
        );
        ensure!(
            !other.former_tokens.contains(&self.token),
            "only the source knows of the last restore: merge the other way round"
        );

        self.ledger.merge(&other.ledger);
        self.users.extend(other.users.iter().cloned());
        self.encryption_keys = keys::merge(&self.encryption_keys, &other.encryption_keys);
        self.awaits_restore &= other.awaits_restore || other.token != self.token;
        self.follow_generation(other.generation);
        Ok(())
    }

    /// Makes the member files at least as new as those of another copy.
    pub(crate) fn follow_generation(&mut self, generation: u64) {
        self.generation = self.generation.max(generation);
    }

    /// Notes a certificate in PEM format, so that it can be revoked. Returns whether it is one of
    /// this cluster.
    pub(crate) fn take_certificate(&mut self, text: &str) -> bool {
        let Some(certificate) = self.own_certificate(text) else { return false };
        self.ledger.add(certificate);
        true
    }

    /// Takes over the revocation lists of this cluster in a text. Returns whether it has any.
    pub(crate) fn take_revocations(&mut self, text: &str) -> Result<bool> {
        let mut lists = RevocationList::parse_all(text)?;
        lists.retain(|list| self.is_own_authority(&list.issuer));

        self.ledger.revoked.extend(lists.iter().flat_map(|list| list.serials.iter().cloned()));
        Ok(!lists.is_empty())
    }

    /// Its name becomes that of a file, so it must be one that `setup` would have accepted.
    fn own_certificate(&self, text: &str) -> Option<Certificate> {
        let certificate = Certificate::parse(text)?;
        let is_own = self.is_own_authority(&certificate.issuer);
        (is_own && address::check_name(&certificate.name).is_ok()).then_some(certificate)
    }

    fn is_own_authority(&self, name: &str) -> bool {
        ["clients", "members"].iter().any(|of| authority_name(of, &self.id) == name)
    }

    /// Begins a new generation if the member files differ from those of `before`. A new client
    /// changes none.
    pub(super) fn count_change(&mut self, before: &State) {
        let without_clients =
            State { ledger: before.ledger.clone(), users: before.users.clone(), ..self.clone() };

        if without_clients != *before || self.ledger.revoked != before.ledger.revoked {
            self.generation = self.generation.saturating_add(1);
        }
    }

    pub(super) fn member_file(&self, member: &Member) -> Result<MemberFile> {
        let MemberCertificates { server, peer, .. } = self.certificates[&member.name].clone();
        let lists = self.authorities()?.map(|it| it.revoke(self.generation, &self.ledger.revoked));

        // A restored cluster must not write to the store from which its last member restores.
        let folder = match self.former_tokens.len() {
            0 => member.name.clone(),
            restores => format!("{}.{restores}", member.name),
        };

        Ok(MemberFile {
            format: member_file::FORMAT,
            token: self.token.clone(),
            generation: self.generation,
            needs_backup: self.awaits_restore,
            restores_count: self.former_tokens.len() as u64,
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
