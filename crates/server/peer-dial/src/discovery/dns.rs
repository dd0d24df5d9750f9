//! Finds the initial members in DNS.
//!
//! ```text
//! _etcd-server-ssl._tcp.example.com   0 0 2380 a.example.com     https://a.example.com:2380
//! _etcd-server._tcp.example.com       0 0 2380 b.example.com     http://b.example.com:2380
//! ```
//!
//! The member whose address is advertised by `--initial-advertise-peer-urls` is this one. Names of the others do not
//! matter: ids are computed from URLs.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;

use config::{DnsDiscovery, InitialCluster, Url};
use conventions::srv;
use futures_util::future::{BoxFuture, join_all};
use hickory_resolver::net::NetError;
use metastore_dial::DnsConfig;

use super::IdentityError;

/// Finds the addresses of a host and a port.
type Resolve = fn(&str, u16) -> Addresses<'_>;
type Addresses<'a> = BoxFuture<'a, io::Result<Vec<SocketAddr>>>;

/// The initial cluster with the initial members of the domain.
pub(super) async fn discover(
    dns: &DnsDiscovery,
    stated: &InitialCluster,
    config: &DnsConfig,
    resolve: Resolve,
) -> Result<InitialCluster, IdentityError> {
    let mut own = Vec::new();
    for url in &stated.advertised {
        let host = url.host().unwrap_or("localhost");
        let addresses = resolve(host, port(url)).await;
        let addresses =
            addresses.map_err(|source| IdentityError::Unresolved { url: url.clone(), source })?;
        own.extend(addresses.into_iter().map(|address| (address, url)));
    }
    let mut initial_members: BTreeMap<String, Vec<Url>> = BTreeMap::new();
    let mut failed = None;
    for scheme in ["https", "http"] {
        let found = match servers(config, resolve, dns, scheme).await {
            Ok(found) => found,
            Err(error) => {
                failed = Some(error);
                continue;
            }
        };
        for Server { url, addresses } in found {
            tracing::info!(node = %url, "got bootstrap from DNS for etcd-server");
            let advertised = own.iter().find(|(address, _)| addresses.contains(address));
            let name = match advertised {
                Some((_, advertised)) if advertised.scheme() != url.scheme() => {
                    tracing::warn!(%url, %advertised, "SRV record has scheme mismatch with expected peer");
                    continue;
                }
                Some(_) => stated.name.clone(),
                None => url.to_string(),
            };
            initial_members.entry(name).or_default().push(url);
        }
    }
    if let (true, Some(source)) = (initial_members.is_empty(), failed) {
        return Err(IdentityError::NoRecords { domain: dns.domain.clone(), source });
    }
    if !initial_members.contains_key(&stated.name) {
        return Err(IdentityError::NotInRecords(stated.name.clone()));
    }
    for urls in initial_members.values_mut() {
        urls.sort();
    }
    // The advertised URLs were compared by address, and may be written in another way.
    Ok(InitialCluster {
        initial_members,
        advertised: Vec::new(),
        discovery: None,
        ..stated.clone()
    })
}

/// A member as the records describe it.
struct Server {
    url: Url,
    addresses: Vec<SocketAddr>,
}

async fn servers(
    config: &DnsConfig,
    resolve: Resolve,
    dns: &DnsDiscovery,
    scheme: &str,
) -> Result<Vec<Server>, NetError> {
    let mut servers = Vec::new();
    let suffix = dns.service_name.as_deref();
    let records = srv::look_up(config, "etcd-server", scheme, suffix, &dns.domain).await?;
    let found = join_all(records.iter().map(|it| resolve(&it.target, it.port))).await;
    for (record, addresses) in records.iter().zip(found) {
        // A member that has no address now is still an initial member.
        let addresses = addresses.unwrap_or_default();
        match Url::parse(&record.url) {
            Ok(url) => servers.push(Server { url, addresses }),
            Err(error) => tracing::warn!(%error, "an SRV record names no member"),
        }
    }
    Ok(servers)
}

pub(super) fn resolve(host: &str, port: u16) -> Addresses<'_> {
    Box::pin(metastore_dial::resolve(host, port))
}

/// The port of a URL; 0 if it has none.
fn port(url: &Url) -> u16 {
    url.address().rsplit_once(':').and_then(|(_, port)| port.parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, UdpSocket};

    use config::Config;
    use hickory_resolver::proto::op::{Message, ResponseCode};
    use hickory_resolver::proto::rr::rdata::{PTR, SRV};
    use hickory_resolver::proto::rr::{Name, RData, Record, RecordType};

    use super::*;

    fn name_server(answer: fn(Message) -> Message) -> SocketAddr {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
        let address = socket.local_addr().expect("bound");
        std::thread::spawn(move || {
            let mut buffer = [0; 4096];
            loop {
                let (length, client) = socket.recv_from(&mut buffer).expect("a question");
                let question = Message::from_vec(&buffer[..length]).expect("a message");
                let answer = answer(question).to_vec().expect("a message");
                socket.send_to(&answer, client).expect("sent");
            }
        });
        address
    }

    fn refuse(question: Message) -> Message {
        let mut answer = question.into_response();
        answer.metadata.response_code = ResponseCode::Refused;
        answer
    }

    /// `example.com` has three members, of which the last one speaks plain HTTP.
    fn answer(question: Message) -> Message {
        let query = question.queries[0].clone();
        let name = query.name().to_utf8();
        let server = |number: u16| {
            let target = format!("infra{number}.example.com.").parse::<Name>().expect("a name");
            RData::SRV(SRV::new(0, 0, 2380, target))
        };
        let found = match (query.query_type(), name.as_str()) {
            (RecordType::SRV, "_etcd-server-ssl-x._tcp.example.com.") => vec![server(1), server(2)],
            (RecordType::SRV, "_etcd-server-x._tcp.example.com.") => vec![server(3)],
            (RecordType::PTR, "2.0.0.127.in-addr.arpa.") => {
                vec![RData::PTR(PTR("infra2.example.com.".parse().expect("a name")))]
            }
            (_, name) if name.ends_with(".refused.") => return refuse(question),
            _ => vec![],
        };
        let mut answer = question.into_response();
        if found.is_empty() {
            answer.metadata.response_code = ResponseCode::NXDomain;
        }
        let records =
            found.into_iter().map(|data| Record::from_rdata(query.name().clone(), 60, data));
        answer.add_answers(records);
        answer
    }

    /// The first server and the first search domain refuse.
    fn dns_config() -> DnsConfig {
        let mut config = DnsConfig::parse("search refused com", "");
        config.servers = vec![name_server(refuse), name_server(answer)];
        config
    }

    fn resolve_example(host: &str, port: u16) -> Addresses<'_> {
        let address = match host.strip_prefix("infra") {
            Some(rest) => Ipv4Addr::new(10, 0, 0, rest.as_bytes()[0] - b'0'),
            None => host.parse().expect("an address"),
        };
        Box::pin(std::future::ready(Ok(vec![SocketAddr::from((address, port))])))
    }

    async fn discover_from(servers: &DnsConfig, flags: &[&str]) -> Result<InitialCluster, String> {
        let config = Config::from_flags(flags).expect("good flags").config;
        let Some(config::Discovery::Dns(dns)) = &config.initial_cluster.discovery else {
            panic!("the flags name a domain");
        };
        let found = discover(dns, &config.initial_cluster, servers, resolve_example).await;
        found.map_err(|error| error.to_string())
    }

    #[tokio::test]
    async fn a_refusal_ends_neither_a_search_nor_a_reverse_lookup() {
        let config = dns_config();
        let found = srv::look_up(&config, "etcd-server", "http", Some("x"), "example").await;
        assert_eq!(found.expect("it is in com")[0].url, "http://infra3.example.com:2380");
        let names = conventions::dns::names_of(&config, [127, 0, 0, 2].into()).await;
        assert_eq!(names, ["infra2.example.com."]);
    }

    #[tokio::test]
    async fn members_are_found_in_srv_records() {
        let servers = dns_config();
        let name = ["--name=me", "--discovery-srv-name=x"];
        let domain = "--discovery-srv=example.com";
        // One advertises its name, another its address.
        for own in ["https://infra1.example.com:2380", "https://10.0.0.1:2380"] {
            let own = format!("--initial-advertise-peer-urls={own}");
            let found = discover_from(&servers, &[name[0], name[1], domain, &own]).await;
            let found = found.expect("it is listed");
            assert_eq!(found.initial_members["me"][0].as_str(), "https://infra1.example.com:2380");
            let urls =
                found.initial_members.values().flatten().map(Url::as_str).collect::<Vec<_>>();
            let others = ["http://infra3.example.com:2380", "https://infra2.example.com:2380"];
            assert_eq!((urls.len(), others.iter().all(|url| urls.contains(url))), (3, true));
            assert_eq!(found.bootstrap().expect("all URLs differ").members.len(), 3);
        }
        for (own, domain, expected) in [
            (
                "https://10.0.0.9:2380",
                domain,
                "cannot find local etcd member \"me\" in SRV records",
            ),
            ("http://10.0.0.1:2380", domain, "cannot find local etcd member \"me\" in SRV records"),
            (
                "http://10.0.0.1:2380",
                "--discovery-srv=absent.com",
                "error querying DNS SRV records for _etcd-server-ssl and _etcd-server of absent.com",
            ),
        ] {
            let own = format!("--initial-advertise-peer-urls={own}");
            let refused = discover_from(&servers, &[name[0], name[1], domain, &own]).await;
            assert_eq!(refused.expect_err(expected), expected);
        }
    }
}
