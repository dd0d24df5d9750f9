//! The proxies that the environment names for requests to S3.
//!
//! ```text
//! HTTPS_PROXY, HTTP_PROXY, ALL_PROXY   http://user:password@proxy:3128, or proxy:3128
//! NO_PROXY                             example.com,.internal,10.0.0.0/8,store:9000, or *
//! AWS_PROXY_URL, AWS_PROXY_EXCLUDES    the same for S3 alone, with precedence
//! ```
//!
//! The names may have lower case. The services that give a machine its credentials are always reached directly.

use http::Uri;
use http::uri::Scheme;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use url::Url;

/// The networks of those services.
const ALWAYS_DIRECT: &str = "169.254.0.0/16,fd00:ec2::/32";

#[derive(Clone, Debug)]
pub(super) struct Proxies {
    /// Empty if there is none.
    http: String,
    https: String,
    /// Hosts that are reached directly.
    excluded: String,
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
            let (text, name) = first(&["AWS_PROXY_URL", of_scheme, "ALL_PROXY"])?;
            let url = proxy_url(&text);
            if url.is_none() {
                tracing::warn!(name, "the variable names no HTTP proxy, and is not used for S3");
            }
            url.map(String::from)
        };

        let (excluded, _) = first(&["AWS_PROXY_EXCLUDES", "NO_PROXY"]).unwrap_or_default();
        Proxies {
            http: proxy("HTTP_PROXY").unwrap_or_default(),
            https: proxy("HTTPS_PROXY").unwrap_or_default(),
            excluded: format!("{ALWAYS_DIRECT},{excluded}"),
        }
    }

    /// The proxy for a request, if it has one.
    pub(super) fn of(&self, url: &Uri) -> Option<Intercept> {
        let default_port = if url.scheme() == Some(&Scheme::HTTPS) { 443 } else { 80 };
        let port = format!(":{}", url.port_u16().unwrap_or(default_port));

        // The matcher knows neither ports, nor a `*` before a name.
        let hosts = self.excluded.split([',', ' ']).map(|entry| {
            let host = entry.strip_suffix(&port).unwrap_or(entry);
            if host == "*" { host } else { host.trim_matches(['*', '[', ']']) }
        });

        let matcher = Matcher::builder().http(&self.http).https(&self.https);
        matcher.no(Vec::from_iter(hosts).join(",")).build_lossy().intercept(url)
    }
}

/// `None` unless the text names an HTTP proxy. Its login may have any character.
pub(super) fn proxy_url(text: &str) -> Option<Url> {
    const IN_LOGIN: &AsciiSet = &NON_ALPHANUMERIC.remove(b':').remove(b'%');

    let (scheme, rest) = text.trim().split_once("://").unwrap_or(("http", text.trim()));
    let (login, address) = rest.rsplit_once('@').unwrap_or(("", rest));
    let url = format!("{scheme}://{}@{address}", utf8_percent_encode(login, IN_LOGIN));

    // A scheme with a typo would be taken for the host or the user.
    let rest = rest.to_ascii_lowercase();
    let has_typo = ["http:/", "http/", "https:/", "https/"].iter().any(|it| rest.starts_with(it));
    Url::parse(&url).ok().filter(|url| matches!(url.scheme(), "http" | "https") && !has_typo)
}

#[cfg(test)]
mod tests {
    use super::Proxies;

    /// The host of the proxy for a URL. Nothing is sent.
    fn chosen(variables: &[(&str, &str)], url: &str) -> Option<String> {
        let find = |name: &str| variables.iter().find(|(key, _)| *key == name);
        let proxies = Proxies::read(|name| find(name).map(|(_, value)| (*value).to_owned()));
        proxies.of(&url.parse().expect(url))?.uri().host().map(str::to_owned)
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
    fn a_login_may_have_any_character() {
        for login in ["corp\\ada:p/w?#@", "corp%5Cada:p%2Fw%3F%23%40"] {
            let proxies = Proxies::read(|name| {
                (name == "HTTP_PROXY").then(|| format!("{login}@gate:3128/path"))
            });

            let proxy = proxies.of(&"http://store".parse().expect("a URL")).expect("a proxy");
            assert_eq!(proxy.uri(), "http://gate:3128/");
            assert_eq!(proxy.basic_auth().expect("a login"), "Basic Y29ycFxhZGE6cC93PyNA");
        }
    }

    #[test]
    fn excluded_hosts_and_the_services_for_credentials_are_reached_directly() {
        let excluded =
            "Example.com, .internal,10.0.0.0/8,store:9000,[::1]:80,192.0.2.1 *.wild.org,fd01::2";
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
            ("s3.wild.org", true),
            ("[fd01::2]", true),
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
