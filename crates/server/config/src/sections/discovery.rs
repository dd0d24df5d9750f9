//! Where a first start finds the initial members, if not in `--initial-cluster`.
//!
//! ```text
//! --discovery-srv         SRV records of DNS
//! --discovery-endpoints   keys in another cluster, below a token
//! ```

use std::fmt;
use std::time::Duration;

use super::tls::{TlsConfig, pair};
use crate::Keepalive;
use crate::error::InvalidConfig;
use crate::flags::urls::Url;
use crate::settings::Settings;
use crate::settings::numbers::positive;

/// With a shorter timeout, requests would only be repeated.
const TIMEOUT_MIN: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Discovery {
    Dns(DnsDiscovery),
    Service(DiscoveryService),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DnsDiscovery {
    pub domain: String,
    /// With `x`, the records are those of `_etcd-server-x` and `_etcd-server-ssl-x`.
    pub service_name: Option<String>,
}

/// A cluster whose keys say who bootstraps another cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiscoveryService {
    /// The name of the new cluster in these keys.
    pub token: String,
    pub endpoints: Vec<Url>,
    pub tls: TlsConfig,
    pub login: Option<Login>,
    pub dial_timeout: Duration,
    pub request_timeout: Duration,
    pub keepalive: Keepalive,
}

#[derive(Clone, PartialEq, Eq)]
pub struct Login {
    pub user: String,
    pub password: String,
}

/// Without the password: configurations are logged.
impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").field("user", &self.user).finish_non_exhaustive()
    }
}

pub(crate) fn read(settings: &Settings) -> Result<Option<Discovery>, InvalidConfig> {
    let domain = settings.text("discovery-srv");
    let service_name = settings.text("discovery-srv-name");
    let token = settings.text("discovery-token");
    let endpoints = settings.texts("discovery-endpoints");
    let lists_members = listed_members(settings).is_some_and(|members| !members.is_empty());
    let sources = [lists_members, !domain.is_empty(), !endpoints.is_empty()];
    if sources.into_iter().filter(|is_set| *is_set).count() > 1 {
        return Err(InvalidConfig::SeveralSources);
    }
    if token.is_empty() != endpoints.is_empty() {
        return Err(InvalidConfig::HalfDiscovery);
    }
    if !endpoints.is_empty() {
        return Ok(Some(Discovery::Service(service(settings, token, endpoints)?)));
    }
    match (domain, service_name) {
        ("", "") => Ok(None),
        ("", _) if lists_members => Ok(None),
        ("", _) => Err(InvalidConfig::DiscoveryName),
        (domain, service_name) => Ok(Some(Discovery::Dns(DnsDiscovery {
            domain: domain.to_owned(),
            service_name: Some(service_name.to_owned()).filter(|name| !name.is_empty()),
        }))),
    }
}

/// The value of `--initial-cluster`. As in etcd, its default counts as not set if other settings contradict it: sample files have it.
pub(crate) fn listed_members(settings: &Settings) -> Option<&str> {
    let members = settings.text("initial-cluster");
    let is_contradicted = settings.text("name") != "default"
        || !settings.text("discovery-srv").is_empty()
        || !settings.texts("discovery-endpoints").is_empty();
    let is_sample = members == "default=http://localhost:2380" && is_contradicted;
    (settings.is_set("initial-cluster") && !is_sample).then_some(members)
}

fn service(
    settings: &Settings,
    token: &str,
    endpoints: &[String],
) -> Result<DiscoveryService, InvalidConfig> {
    let text = |name| settings.nonempty(name);
    let client_certificate = pair(text("discovery-cert"), text("discovery-key"))
        .map_err(|(certificate, key)| InvalidConfig::HalfCertificate { certificate, key })?;
    let trusted_ca = text("discovery-cacert").map(Into::into);
    let verify_server = !settings.switch("discovery-insecure-skip-tls-verify");
    let is_secure = client_certificate.is_some()
        || trusted_ca.is_some()
        || !verify_server
        || !settings.switch("discovery-insecure-transport");
    let scheme = if is_secure { "https" } else { "http" };
    let endpoint = |text: &String| match text.contains("://") {
        true => Url::parse(text),
        false => Url::parse(&format!("{scheme}://{text}")),
    };
    let endpoints = endpoints.iter().map(endpoint).collect::<Result<_, _>>();
    let timeout = |name| settings.duration(name).as_std().max(TIMEOUT_MIN);
    Ok(DiscoveryService {
        token: token.to_owned(),
        endpoints: endpoints.map_err(|source| InvalidConfig::DiscoveryEndpoint { source })?,
        tls: TlsConfig {
            client_certificate,
            trusted_ca,
            verify_server,
            ..TlsConfig::of_a_client()
        },
        login: text("discovery-user").map(|user| login(user, text("discovery-password"))),
        dial_timeout: timeout("discovery-dial-timeout"),
        request_timeout: timeout("discovery-request-timeout"),
        keepalive: Keepalive {
            interval: positive(settings, "discovery-keepalive-time"),
            timeout: positive(settings, "discovery-keepalive-timeout"),
        },
    })
}

/// `--discovery-user` is a user, or `user:password`.
fn login(user: &str, password: Option<&str>) -> Login {
    let (user, password) = match (password, user.split_once(':')) {
        (None, Some(both)) => both,
        (password, _) => (user, password.unwrap_or_default()),
    };
    Login { user: user.to_owned(), password: password.to_owned() }
}
