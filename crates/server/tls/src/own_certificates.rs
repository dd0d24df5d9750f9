//! Finds out whether the other members would reject the peer certificates of this member.
//!
//! Open connections keep the certificates of their handshake, so a faulty renewal would show only
//! at the next restart. This member therefore verifies its own certificates as it verifies those
//! of the others, who usually have the same CAs, revocations and allowed names.
//!
//! A check counts only once it has passed. If it has failed since the startup, either the others
//! have other settings, or this member has no connections, which they report.

use config::{Config, Url, chain};
use rustls::pki_types::{ServerName, UnixTime};

use crate::credentials::{Credentials, Part, Role};

pub(super) struct OwnCertificates(Vec<Check>);

struct Check {
    role: Role,
    outcome: Outcome,
}

enum Outcome {
    NeverAccepted,
    Accepted,
    /// The files of the certificate.
    Rejected(Part),
}

impl OwnCertificates {
    pub(super) fn new(config: &Config) -> OwnCertificates {
        if !config.listen.peer.iter().any(Url::is_tls) {
            return OwnCertificates(Vec::new());
        }

        let urls = config.initial_cluster.advertised.iter().filter(|url| url.is_tls());
        let hosts = urls.filter_map(|url| config.peer_tls.server_name.as_deref().or(url.host()));
        let names = hosts.filter_map(|host| ServerName::try_from(host.to_owned()).ok());

        let named = names.map(|name| Role::Server(Some(name)));
        let roles = [Role::Client, Role::Server(None)].into_iter().chain(named);
        OwnCertificates(roles.map(|role| Check { role, outcome: Outcome::NeverAccepted }).collect())
    }

    /// Verifies the certificate of the listeners as the client would, and the other way round.
    pub(super) fn verify(&mut self, server: &Credentials, client: &Credentials, now: UnixTime) {
        for Check { role, outcome } in &mut self.0 {
            let (shower, verifier) = match role {
                Role::Client => (client, server),
                Role::Server(_) => (server, client),
            };
            let Some((part, shown)) = shower.own_certificates() else { continue };

            match (verifier.verify(&shown.cert, role, now), &*outcome) {
                (Ok(()), _) => *outcome = Outcome::Accepted,
                (Err(error), Outcome::Accepted) => {
                    tracing::error!(
                        file = part.certificates().map(|path| path.display().to_string()),
                        error = chain(&error),
                        "the other members would reject the certificate of this member: replace \
                         it before a restart"
                    );
                    *outcome = Outcome::Rejected(part);
                }
                (Err(_), Outcome::NeverAccepted | Outcome::Rejected(_)) => {}
            }
        }
    }

    pub(super) fn is_rejected(&self, part: &Part) -> bool {
        self.0.iter().any(|check| matches!(&check.outcome, Outcome::Rejected(it) if it == part))
    }
}
