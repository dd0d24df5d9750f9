//! The proxies that the environment names for requests to S3.
//!
//! ```text
//! HTTPS_PROXY, HTTP_PROXY, ALL_PROXY   http://user:password@proxy:3128, or proxy:3128
//! NO_PROXY                             example.com,.internal,10.0.0.0/8,store:9000, or *
//! AWS_PROXY_URL, AWS_PROXY_EXCLUDES    the same for S3 alone, with precedence
//! ```
//!
//! The names may have lower case. The services that give a machine its credentials are always reached directly.

use std::net::IpAddr;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use http::uri::Scheme;
use http::{HeaderValue, Uri};
use ipnet::IpNet;
use percent_encoding::percent_decode_str;

/// The networks of those services.
const ALWAYS_DIRECT: &str = "169.254.0.0/16,fd00:ec2::/32";

#[derive(Clone, Debug, Default)]
pub(super) struct Proxies {
    http: Option<Proxy>,
    pub(super) https: Option<Proxy>,
    /// Hosts that are reached directly, in lower case.
    excluded: String,
}

#[derive(Clone, Debug)]
pub(super) struct Proxy {
    /// Without user and password.
    pub(super) url: Uri,
    pub(super) authorization: Option<HeaderValue>,
}

impl Proxies {
    pub(super) fn from_env() -> Proxies {
        Proxies::read(|name| std::env::var(name).ok())
    }

    pub(super) fn read(variable: impl Fn(&str) -> Option<String>) -> Proxies {
        let first = |names: &[&str]| {
            let mut names = names.iter().flat_map(|name| [(*name).to_owned(), name.to_lowercase()]);
            names.find_map(|name| Some((variable(&name).filter(|text| !text.is_empty())?, name)))
        };
        let proxy = |of_scheme| {
            let (url, name) = first(&["AWS_PROXY_URL", of_scheme, "ALL_PROXY"])?;
            let proxy = Proxy::parse(url.trim());
            if proxy.is_none() {
                tracing::warn!(name, "the variable names no HTTP proxy, and is not used for S3");
            }
            proxy
        };
        let (excluded, _) = first(&["AWS_PROXY_EXCLUDES", "NO_PROXY"]).unwrap_or_default();
        let excluded = format!("{ALWAYS_DIRECT},{}", excluded.to_lowercase());
        Proxies { http: proxy("HTTP_PROXY"), https: proxy("HTTPS_PROXY"), excluded }
    }

    /// The proxy for a request, if it has one.
    pub(super) fn of(&self, url: &Uri) -> Option<&Proxy> {
        let is_tls = url.scheme() == Some(&Scheme::HTTPS);
        let proxy = if is_tls { &self.https } else { &self.http }.as_ref()?;
        let host = url.host()?.trim_matches(['[', ']']).to_lowercase();
        let port = format!(":{}", url.port_u16().unwrap_or(if is_tls { 443 } else { 80 }));
        let mut entries = self.excluded.split([',', ' ']).filter(|entry| !entry.is_empty());
        let is_excluded = entries.any(|entry| {
            covers(entry, &host) || entry.strip_suffix(&port).is_some_and(|at| covers(at, &host))
        });
        (!is_excluded).then_some(proxy)
    }
}

/// Whether an entry of `NO_PROXY` is the host, its domain or its network.
fn covers(entry: &str, host: &str) -> bool {
    let entry = entry.trim_matches(['[', ']']);
    match host.parse::<IpAddr>() {
        _ if entry == "*" => true,
        Ok(ip) => {
            entry.parse() == Ok(ip) || entry.parse().is_ok_and(|net: IpNet| net.contains(&ip))
        }
        Err(_) => {
            let rest = host.strip_suffix(entry.trim_start_matches(['*', '.']));
            rest.is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
        }
    }
}

impl Proxy {
    pub(super) fn parse(text: &str) -> Option<Proxy> {
        let (scheme, rest) = text.split_once("://").unwrap_or(("http", text));
        let scheme =
            ["http", "https"].into_iter().find(|known| known.eq_ignore_ascii_case(scheme))?;
        let (login, address) = rest.rsplit_once('@').unwrap_or(("", rest));
        let mut authorization = None;
        if !login.is_empty() {
            let (user, password) = login.split_once(':').unwrap_or((login, ""));
            let login: Vec<u8> = percent_decode_str(&format!("{user}:{password}")).collect();
            let value = format!("Basic {}", BASE64_STANDARD.encode(login));
            authorization.insert(HeaderValue::from_str(&value).ok()?).set_sensitive(true);
        }
        Some(Proxy { url: format!("{scheme}://{address}").parse().ok()?, authorization })
    }
}

#[cfg(test)]
mod tests {
    use super::Proxies;

    /// The host of the proxy for a URL. Nothing is sent.
    fn chosen(variables: &[(&str, &str)], url: &str) -> Option<String> {
        let find = |name: &str| variables.iter().find(|(key, _)| *key == name);
        let proxies = Proxies::read(|name| find(name).map(|(_, value)| (*value).to_owned()));
        proxies.of(&url.parse().expect(url))?.url.host().map(str::to_owned)
    }

    #[test]
    fn the_most_specific_variable_counts() {
        let all = [("AWS_PROXY_URL", "a:1"), ("https_proxy", "http://b:1/"), ("ALL_PROXY", "c:1")];
        assert_eq!(chosen(&all, "https://store").as_deref(), Some("a"));
        assert_eq!(chosen(&all[1..], "https://store").as_deref(), Some("b"));
        assert_eq!(chosen(&all[1..], "http://store").as_deref(), Some("c"));
        for unusable in ["", "socks5://a:1", "http://a b"] {
            assert_eq!(chosen(&[("HTTP_PROXY", unusable)], "http://store"), None, "{unusable}");
        }
    }

    #[test]
    fn excluded_hosts_and_the_services_for_credentials_are_reached_directly() {
        let excluded = "Example.com, .internal,10.0.0.0/8,store:9000,[::1]:80,192.0.2.1";
        let variables = [("HTTP_PROXY", "a:1"), ("no_proxy", excluded)];
        for (host, is_direct) in [
            ("example.com", true),
            ("s3.example.com:1", true),
            ("otherexample.com", false),
            ("a.internal", true),
            ("10.1.2.3", true),
            ("192.0.2.1:9000", true),
            ("192.0.2.11", false),
            ("store:9000", true),
            ("store:9001", false),
            ("[::1]", true),
            ("169.254.0.1", true),
        ] {
            assert_eq!(
                chosen(&variables, &format!("http://{host}")).is_none(),
                is_direct,
                "{host}"
            );
        }
        assert_eq!(chosen(&[("HTTP_PROXY", "a:1"), ("NO_PROXY", "*")], "http://192.0.2.1"), None);
    }
}
