//! TLS as configured: the certificates that this member shows, and those that it accepts.
//!
//! The flags for members are those for clients with the prefix `peer-`. [`tls`] reads the files.

use std::path::{Path, PathBuf};

use crate::Listeners;
use crate::error::InvalidConfig;
use crate::flags::cipher_suites::{OBSOLETE_SUITES, TLS12_SUITES, TLS13_SUITES};
use crate::flags::urls::Url;
use crate::notice::Notice;
use crate::settings::Settings;
use crate::settings::numbers::{Bounds, clamped};

const VALIDITY_YEARS: Bounds = Bounds { min: 1, max: 1000 };

/// TLS with clients, or TLS with other members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsConfig {
    /// The certificate of the listeners. Without it they accept only connections without TLS.
    pub certificate: Option<Certificate>,
    /// The certificate for connections that this member opens, if it is not that of the listeners.
    pub client_certificate: Option<CertificateFiles>,
    /// The authorities that sign the certificates of the other side; `None`: those that the system trusts.
    pub trusted_ca: Option<PathBuf>,
    /// Whether certificates prove who the clients are. Then their common names are names of users.
    pub client_cert_auth: bool,
    /// The names that certificates of the other side must contain.
    pub allowed: AllowedNames,
    /// The list of certificates that were revoked.
    pub revoked: Option<PathBuf>,
    /// Whether a client certificate must be for the address that it comes from.
    pub verify_client_address: bool,
    /// Whether a server must show a certificate of a trusted authority. Members with generated ones have none.
    pub verify_server: bool,
    /// The name in the certificates of servers, if it is not their host.
    pub server_name: Option<String>,
    pub versions: TlsVersions,
    pub cipher_suites: CipherSuites,
}

impl TlsConfig {
    /// Verifies the certificates of servers, and shows none.
    pub(crate) fn of_a_client() -> TlsConfig {
        TlsConfig {
            certificate: None,
            client_certificate: None,
            trusted_ca: None,
            client_cert_auth: false,
            allowed: AllowedNames::All,
            revoked: None,
            verify_client_address: false,
            verify_server: true,
            server_name: None,
            versions: TlsVersions { min: TlsVersion::Tls12, max: TlsVersion::Tls13 },
            cipher_suites: CipherSuites::All,
        }
    }

    /// Whether the other side must show a certificate when it connects.
    pub fn requires_certificates(&self) -> bool {
        // As in etcd, to name the authorities is to require certificates.
        self.client_cert_auth || self.trusted_ca.is_some()
    }
}

/// Names, one of which a certificate must contain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AllowedNames {
    All,
    /// Common names of the subject.
    Common(Vec<String>),
    /// Hosts and IP addresses that the certificate is for.
    Hosts(Vec<String>),
}

/// The cipher suites of TLS 1.2. Those of TLS 1.3 are always allowed, as in Go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CipherSuites {
    All,
    /// These, with their names in [`TLS12_SUITES`].
    Only(Vec<&'static str>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Certificate {
    Files(CertificateFiles),
    Generated(GeneratedCertificate),
}

/// A certificate with those that lead to its authority, and its key, in PEM format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFiles {
    pub certificate: PathBuf,
    pub key: PathBuf,
}

/// A certificate that no authority has signed. The first start generates it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GeneratedCertificate {
    pub folder: PathBuf,
    /// The names and addresses that it is for.
    pub hosts: Vec<String>,
    pub validity_years: u32,
}

/// The TLS versions that are accepted, both included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TlsVersions {
    pub min: TlsVersion,
    pub max: TlsVersion,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TlsVersion {
    Tls12,
    Tls13,
}

/// Both configurations of a member.
pub(crate) struct TlsConfigs {
    pub(crate) clients: TlsConfig,
    pub(crate) members: TlsConfig,
}

/// Who is at the other end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Side {
    Clients,
    Members,
}

impl Side {
    fn flag(self, name: &str) -> String {
        match self {
            Side::Clients => name.to_owned(),
            Side::Members => format!("peer-{name}"),
        }
    }

    /// etcd's word in messages.
    fn name(self) -> &'static str {
        match self {
            Side::Clients => "client",
            Side::Members => "peer",
        }
    }
}

pub(crate) fn read(
    settings: &mut Settings,
    listen: &Listeners,
    data_dir: &Path,
) -> Result<TlsConfigs, InvalidConfig> {
    let client_urls: Vec<&Url> = listen.client.iter().chain(&listen.http).collect();
    let peer_urls: Vec<&Url> = listen.peer.iter().collect();
    let clients =
        read_side(settings, Side::Clients, &client_urls, listen.has_client_tls(), data_dir)?;
    let has_peer_tls = listen.peer.iter().any(Url::is_tls);
    let mut members = read_side(settings, Side::Members, &peer_urls, has_peer_tls, data_dir)?;
    let domain = settings.text("discovery-srv");
    // As in etcd: public authorities sign a certificate for the domain.
    if !domain.is_empty() && members.trusted_ca.is_none() {
        members.server_name = Some(domain.to_owned());
    }
    if clients.certificate.is_none() {
        if let Some(url) = client_urls.iter().find(|url| url.is_tls()) {
            return Err(InvalidConfig::NoClientCertificate(url.to_string()));
        }
        if listen.metrics.iter().any(Url::is_tls) {
            return Err(InvalidConfig::NoMetricsCertificate);
        }
    }
    match peer_urls.iter().find(|url| url.is_tls()) {
        Some(url) if members.certificate.is_none() => {
            Err(InvalidConfig::NoPeerCertificate(url.address().to_owned()))
        }
        _ => Ok(TlsConfigs { clients, members }),
    }
}

/// The TLS of the listeners at `urls`.
fn read_side(
    settings: &mut Settings,
    side: Side,
    urls: &[&Url],
    has_tls: bool,
    data_dir: &Path,
) -> Result<TlsConfig, InvalidConfig> {
    let path = |name| settings.nonempty(&side.flag(name));
    // Members show their certificates when they connect, too.
    let is_unused = side == Side::Clients && !has_tls;
    let pair = |certificate, key| match pair(path(certificate), path(key)) {
        Err(_) if is_unused => Ok(None),
        files => files,
    };
    let files = pair("cert-file", "key-file")
        .map_err(|(certificate, key)| InvalidConfig::HalfCertificate { certificate, key })?;
    let client_certificate = pair("client-cert-file", "client-key-file")
        .map_err(|(certificate, key)| InvalidConfig::HalfClientCertificate { certificate, key })?;
    let trusted_ca = path("trusted-ca-file").map(PathBuf::from);
    let client_cert_auth = settings.switch(&side.flag("client-cert-auth"));
    let requires_certificates = client_cert_auth || trusted_ca.is_some();
    let revoked = settings.nonempty(&format!("{}-crl-file", side.name())).map(PathBuf::from);
    let allowed = allowed_names(settings, side)?;
    if !requires_certificates && (allowed != AllowedNames::All || revoked.is_some()) {
        settings.note(Notice::NoCertificatesRequired(side.name()));
    }
    let validity_years = clamped(settings, "self-signed-cert-validity", VALIDITY_YEARS);
    let is_automatic = settings.switch(&side.flag("auto-tls"));
    if is_automatic && files.is_some() {
        settings.note(Notice::AutoTlsIgnored(side.name()));
    }
    let certificate = match files {
        Some(files) => Some(Certificate::Files(files)),
        None if is_automatic
            && side == Side::Members
            && (requires_certificates || allowed != AllowedNames::All) =>
        {
            if has_tls {
                return Err(InvalidConfig::GeneratedPeerCertificates);
            }
            None
        }
        None if is_automatic => Some(Certificate::Generated(GeneratedCertificate {
            folder: data_dir.join("fixtures").join(side.name()),
            hosts: urls.iter().filter_map(|url| url.host()).map(str::to_owned).collect(),
            validity_years: u32::try_from(validity_years).expect("the bound fits"),
        })),
        None => None,
    };
    if certificate.is_some() || requires_certificates {
        note_plain_urls(settings, side, urls, client_cert_auth);
    }
    let versions = versions(settings)?;
    Ok(TlsConfig {
        verify_server: !matches!(certificate, Some(Certificate::Generated(_))),
        certificate,
        client_certificate,
        trusted_ca,
        client_cert_auth,
        allowed,
        revoked,
        // Clients may connect from anywhere.
        verify_client_address: side == Side::Members
            && !settings.switch("peer-skip-client-san-verification"),
        server_name: None,
        versions,
        cipher_suites: cipher_suites(settings, side, versions)?,
    })
}

fn note_plain_urls(settings: &mut Settings, side: Side, urls: &[&Url], client_cert_auth: bool) {
    for url in urls.iter().filter(|url| !url.is_tls()) {
        settings.note(Notice::WithoutTls { side: side.name(), url: url.to_string() });
        if client_cert_auth {
            settings.note(Notice::WithoutClientCertificates(url.to_string()));
        }
    }
}

fn allowed_names(settings: &Settings, side: Side) -> Result<AllowedNames, InvalidConfig> {
    let (common, hosts) = match side {
        Side::Clients => (
            settings.texts("client-cert-allowed-cn"),
            settings.texts("client-cert-allowed-hostname"),
        ),
        Side::Members => {
            (settings.texts("peer-cert-allowed-cn"), settings.texts("peer-cert-allowed-hostname"))
        }
    };
    match (common, hosts) {
        ([], []) => Ok(AllowedNames::All),
        (common, []) => Ok(AllowedNames::Common(common.to_vec())),
        ([], hosts) => Ok(AllowedNames::Hosts(hosts.to_vec())),
        (common, hosts) => {
            Err(InvalidConfig::AllowedNames { common: common.to_vec(), hosts: hosts.to_vec() })
        }
    }
}

fn cipher_suites(
    settings: &mut Settings,
    side: Side,
    versions: TlsVersions,
) -> Result<CipherSuites, InvalidConfig> {
    let names = settings.texts("cipher-suites");
    if names.is_empty() {
        return Ok(CipherSuites::All);
    }
    if versions.min == TlsVersion::Tls13 {
        return Err(InvalidConfig::CipherSuitesOfTls13);
    }
    let (mut suites, mut ignored) = (Vec::new(), Vec::new());
    for name in names {
        // etcd accepts the names without the hash function, too.
        let full = match name.ends_with("_POLY1305") {
            true => format!("{name}_SHA256"),
            false => name.clone(),
        };
        match TLS12_SUITES.iter().find(|suite| **suite == full) {
            Some(suite) => suites.push(*suite),
            None if TLS13_SUITES.contains(&full.as_str()) => {}
            None if OBSOLETE_SUITES.contains(&full.as_str()) => ignored.push(full),
            None => return Err(InvalidConfig::CipherSuite(name.clone())),
        }
    }
    if suites.is_empty() && versions.max == TlsVersion::Tls12 {
        return Err(InvalidConfig::NoCipherSuite);
    }
    // Both sides have the same list.
    if !ignored.is_empty() && side == Side::Clients {
        settings.note(Notice::ObsoleteCipherSuites { ignored, keeps_tls12: !suites.is_empty() });
    }
    Ok(CipherSuites::Only(suites))
}

/// Both files or none. The error contains what was given.
pub(crate) fn pair(
    certificate: Option<&str>,
    key: Option<&str>,
) -> Result<Option<CertificateFiles>, (String, String)> {
    match (certificate, key) {
        (None, None) => Ok(None),
        (Some(certificate), Some(key)) => {
            Ok(Some(CertificateFiles { certificate: certificate.into(), key: key.into() }))
        }
        (certificate, key) => {
            Err((certificate.unwrap_or_default().to_owned(), key.unwrap_or_default().to_owned()))
        }
    }
}

fn versions(settings: &Settings) -> Result<TlsVersions, InvalidConfig> {
    let version = |flag, default| match settings.text(flag) {
        "" => Ok(default),
        "TLS1.2" => Ok(TlsVersion::Tls12),
        "TLS1.3" => Ok(TlsVersion::Tls13),
        other => Err(InvalidConfig::TlsVersion(other.to_owned())),
    };
    let min = version("tls-min-version", TlsVersion::Tls12)?;
    let max = version("tls-max-version", TlsVersion::Tls13)?;
    if min > max {
        return Err(InvalidConfig::TlsVersions);
    }
    Ok(TlsVersions { min, max })
}
