//! Keeps other sites away: a browser sends their requests with the cookies, the certificate and the network of its user.

use api::caller::known_hosts::{KnownHosts, host_name};
use config::{Config, ConsoleAccess, RestAccess};
use conventions::console::is_same_origin;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};

use super::arrival::Arrival;
use crate::Transport;

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    Off,
    /// Unless the keyspace has users, or clients need certificates. Then only `metastorectl console` is served.
    Unsecured,
    ReadOnly,
    On,
}

impl Access {
    pub(crate) fn of(config: &Config) -> Access {
        match (config.console, config.rest) {
            (ConsoleAccess::Off, _) | (ConsoleAccess::Auto, RestAccess::Off) => Access::Off,
            (ConsoleAccess::On, _) | (ConsoleAccess::Auto, RestAccess::On) => Access::On,
            (ConsoleAccess::Auto, RestAccess::Auto) => Access::Unsecured,
            (ConsoleAccess::ReadOnly, _) => Access::ReadOnly,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sender {
    Accepted,
    /// A form from another origin than the host of the request, which a proxy may have replaced. It must repeat the value of a
    /// cookie, which other sites cannot read.
    NeedsProof,
}

type Refusal = (StatusCode, &'static str);

/// Refuses a request for a foreign host name, and a form of another site.
pub(crate) fn check_sender(
    config: &Config,
    arrival: &Arrival,
    head: &Parts,
) -> Result<Sender, Refusal> {
    check(&KnownHosts::of(config), arrival, head)
}

fn check(hosts: &KnownHosts, arrival: &Arrival, head: &Parts) -> Result<Sender, Refusal> {
    const UNKNOWN_NAME: &str = "open the console by its IP address or with TLS, or add this host name to --host-whitelist, as in '*,NAME'; a proxy with TLS must send X-Forwarded-Proto\n";
    const OTHER_SITE: &str = "only the pages of the console may send this request\n";
    if arrival.is_relayed {
        return Ok(Sender::Accepted);
    }
    let [site, origin] = ["sec-fetch-site", "origin"].map(|name| text(&head.headers, name));
    if !hosts.accepts(&arrival.host, arrival.transport == Transport::Tls, &head.headers) {
        return Err((StatusCode::MISDIRECTED_REQUEST, UNKNOWN_NAME));
    }
    if head.method == Method::GET || is_same_origin(site, origin, &arrival.host) {
        return Ok(Sender::Accepted);
    }
    let origin = origin.filter(|_| site.is_none()).and_then(|it| Some(it.split_once("://")?.1));
    // All ports of a host share their cookies, so the proof would not stop a page on another port of the member.
    let origin =
        origin.filter(|it| arrival.is_proxied || host_name(it) != host_name(&arrival.host));
    match origin {
        Some(origin) if arrival.is_https || hosts.contains(origin) => Ok(Sender::NeedsProof),
        // Another site may have pointed its name at the proxy.
        Some(_) => Err((StatusCode::FORBIDDEN, UNKNOWN_NAME)),
        None => Err((StatusCode::FORBIDDEN, OTHER_SITE)),
    }
}

pub(crate) fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

pub(crate) fn add_headers(headers: &mut HeaderMap) {
    let value = HeaderValue::from_static;
    headers.insert(header::CONTENT_SECURITY_POLICY, value(POLICY));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, value("nosniff"));
    headers.insert(header::REFERRER_POLICY, value("same-origin"));
    headers.insert("cross-origin-resource-policy", value("same-origin"));
    headers.entry(header::CACHE_CONTROL).or_insert(value("no-store"));
}

#[test]
fn a_proxy_lets_the_forms_of_the_console_pass_and_no_others() {
    use http::Version;
    let send = |version, headers: &str| {
        let headers = headers.split(' ').filter_map(|header| header.split_once('='));
        let request = http::Request::post("/ui/edit").version(version);
        let request = headers.fold(request, |request, (name, value)| request.header(name, value));
        let (head, ()) = request.body(()).expect("valid headers").into_parts();
        let hosts = KnownHosts::new(["store.example"]);
        let checked = check(&hosts, &Arrival::of(Transport::Plain, &head), &head);
        checked.map_err(|(status, _)| status.as_u16())
    };
    let (accepted, needs_proof) = (Ok(Sender::Accepted), Ok(Sender::NeedsProof));
    let (nginx, direct) = (Version::HTTP_10, Version::HTTP_11);
    #[rustfmt::skip]
    let requests = [
        (nginx, "host=10.0.0.1:2379 origin=https://ops.example sec-fetch-site=same-origin", accepted),
        (nginx, "host=10.0.0.1:2379 origin=https://other.example sec-fetch-site=cross-site", Err(403)),
        (nginx, "host=10.0.0.1:2379 origin=http://10.0.0.1", needs_proof),
        (nginx, "host=members origin=http://store.example", needs_proof),
        (nginx, "host=10.0.0.1:2379 origin=http://other.example", Err(403)),
        (nginx, "host=10.0.0.1:2379 origin=null", Err(403)),
        (nginx, "host=other.example origin=http://other.example", Err(421)),
        (nginx, "host=ops.example origin=https://ops.example sec-fetch-site=same-origin x-forwarded-proto=https", accepted),
        (direct, "host=10.0.0.1:2379 origin=http://10.0.0.1:8080", Err(403)),
        (direct, "host=other.example origin=http://other.example x-forwarded-proto=https", Err(421)),
        (direct, "host=other.example sec-metastore-relay=1", Err(421)),
    ];
    for (version, headers, expected) in requests {
        assert_eq!(send(version, headers), expected, "{headers}");
    }
}
