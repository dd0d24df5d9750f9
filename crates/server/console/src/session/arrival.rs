//! How a request has reached the member. A proxy need not tell: nginx by default replaces the host, and adds no header.

use conventions::console::RELAY_HEADER;
use http::Version;
use http::request::Parts;
use http::uri::Authority;

use crate::Transport;

pub(crate) struct Arrival {
    pub(crate) transport: Transport,
    /// As the member has received it.
    pub(crate) host: String,
    /// It comes from `metastorectl console`.
    pub(crate) is_relayed: bool,
    /// It is known to come from an HTTP proxy.
    pub(crate) is_proxied: bool,
    /// The browser has sent this form with TLS, to the member or to a proxy.
    pub(crate) is_https: bool,
    /// The URL of `/ui/`, relative to the page.
    pub(crate) root: String,
}

impl Arrival {
    pub(crate) fn of(transport: Transport, head: &Parts) -> Arrival {
        let header = |name| head.headers.get(name).and_then(|value| value.to_str().ok());
        let host = header("host").or_else(|| head.uri.authority().map(Authority::as_str));
        let is_relayed = head.version == Version::HTTP_2 && header(RELAY_HEADER).is_some();
        let forwarded = ["forwarded", "x-forwarded-for", "x-forwarded-host", "x-forwarded-proto"];
        Arrival {
            transport,
            host: host.unwrap_or_default().to_owned(),
            is_relayed,
            // No browser speaks HTTP/1.0.
            is_proxied: head.version == Version::HTTP_10
                || forwarded.into_iter().any(|name| header(name).is_some()),
            is_https: match header("origin") {
                Some(origin) => origin.starts_with("https://"),
                None => transport == Transport::Tls && !is_relayed,
            },
            root: root(head.uri.path()),
        }
    }
}

fn root(path: &str) -> String {
    match path.strip_prefix("/ui/").map(|page| page.matches('/').count()) {
        None => "ui/".to_owned(),
        Some(0) => "./".to_owned(),
        Some(depth) => "../".repeat(depth),
    }
}

#[test]
fn every_page_finds_the_root_under_any_path() {
    for path in ["/ui", "/ui/", "/ui/keys", "/ui/keys/", "/ui/a/b/c"] {
        let page = url::Url::parse(&format!("https://proxy.test/etcd{path}")).expect("a URL");
        assert_eq!(page.join(&root(path)).expect("a URL").path(), "/etcd/ui/", "{path}");
    }
}
