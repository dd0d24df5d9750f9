//! The names by which a browser may address a member without TLS.
//!
//! Another site can point its own name at a member (DNS rebinding). The browser then takes the
//! member for that site, and shows its responses to the site's pages. Only `Host` reveals this.

use std::net::IpAddr;

use config::Config;
use http::HeaderMap;
use http::uri::Authority;

/// The advertised names of a member, and those in `--host-whitelist`.
#[derive(Clone, Debug)]
pub struct KnownHosts(Vec<String>);

impl KnownHosts {
    pub fn of(config: &Config) -> KnownHosts {
        let advertised = config.advertise_client_urls.iter().filter_map(|url| url.host());

        KnownHosts::new(advertised.chain(config.host_names.iter().map(String::as_str)))
    }

    /// The `*` of `--host-whitelist` names no host.
    pub fn new<'a>(names: impl IntoIterator<Item = &'a str>) -> KnownHosts {
        KnownHosts(names.into_iter().filter(|name| *name != "*").map(str::to_owned).collect())
    }

    /// Whether a request for `host` is meant for this member. With TLS, the browser has checked
    /// the name against a certificate.
    pub fn accepts(&self, host: &str, has_tls: bool, headers: &HeaderMap) -> bool {
        has_tls || has_tls_to_proxy(headers) || self.contains(host)
    }

    /// Whether `host` is an address, or a name that no other site has.
    pub fn contains(&self, host: &str) -> bool {
        let Some(name) = host_name(host) else { return false };

        // nginx sends the name of its `upstream` block. No site has a name without a dot, and no
        // member the default port.
        let is_upstream = host.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_".contains(&it));

        is_upstream
            || name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || name == "localhost"
            || self.0.iter().any(|known| known.eq_ignore_ascii_case(&name))
    }
}

/// A host without its port, in lower case.
pub fn host_name(host: &str) -> Option<String> {
    Some(host.parse::<Authority>().ok()?.host().to_ascii_lowercase())
}

/// A page can claim that a proxy has ended TLS, but it cannot add `Sec-Fetch-Site`, which a browser
/// does not send to a name without TLS.
fn has_tls_to_proxy(headers: &HeaderMap) -> bool {
    headers.get("x-forwarded-proto").is_some_and(|scheme| scheme == "https")
        && headers.contains_key("sec-fetch-site")
        && headers.get("origin").is_none_or(|origin| origin.as_bytes().starts_with(b"https://"))
}

#[test]
fn only_addresses_and_known_names_are_hosts() {
    let known = KnownHosts::new(["*", "store.example"]);

    for host in ["127.0.0.1:2379", "[::1]:2379", "localhost", "Store.Example:1", "members"] {
        assert!(known.contains(host), "{host}");
    }

    let others = ["other.example", "127.0.0.1.other.example", "localhost.other.example"];
    for host in others.into_iter().chain(["", "*", "members:2379", "members."]) {
        assert!(!known.contains(host), "{host}");
    }
}
