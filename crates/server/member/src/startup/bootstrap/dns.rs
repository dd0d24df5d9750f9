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
use std::net::SocketAddr;

use config::{DnsDiscovery, InitialCluster, Url};
use conventions::srv;
use futures_util::future::join_all;
use hickory_resolver::TokioResolver;
use hickory_resolver::net::NetError;

use super::IdentityError;

/// The initial cluster with the initial members of the domain.
pub(super) async fn discover(
    dns: &DnsDiscovery,
    stated: &InitialCluster,
    resolver: &TokioResolver,
) -> Result<InitialCluster, IdentityError> {
    let mut own = Vec::new();
    for url in &stated.advertised {
        let host = url.host().unwrap_or("localhost");
        let addresses = addresses(resolver, host, port(url)).await;
        let addresses = addresses.map_err(|source| IdentityError::Unresolved {
            url: url.clone(),
            source: Box::new(source),
        })?;
        own.extend(addresses.into_iter().map(|address| (address, url)));
    }
    let mut initial_members: BTreeMap<String, Vec<Url>> = BTreeMap::new();
    let mut failed = None;
    for scheme in ["https", "http"] {
        let found = match servers(resolver, dns, scheme).await {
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
    resolver: &TokioResolver,
    dns: &DnsDiscovery,
    scheme: &str,
) -> Result<Vec<Server>, NetError> {
    let mut servers = Vec::new();
    let suffix = dns.service_name.as_deref();
    let records = srv::look_up(resolver, "etcd-server", scheme, suffix, &dns.domain).await?;
    let found = join_all(records.iter().map(|it| addresses(resolver, &it.target, it.port))).await;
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

async fn addresses(
    resolver: &TokioResolver,
    host: &str,
    port: u16,
) -> Result<Vec<SocketAddr>, NetError> {
    let found = resolver.lookup_ip(host).await?;
    Ok(found.iter().map(|ip| SocketAddr::new(ip, port)).collect())
}

/// The port of a URL; 0 if it has none.
fn port(url: &Url) -> u16 {
    url.address().rsplit_once(':').and_then(|(_, port)| port.parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, UdpSocket};

    use config::Config;
    use hickory_resolver::Resolver;
    use hickory_resolver::config::{NameServerConfig, ResolverConfig};
    use hickory_resolver::net::runtime::TokioRuntimeProvider;
    use hickory_resolver::proto::op::{Message, ResponseCode};
    use hickory_resolver::proto::rr::rdata::{A, SRV};
    use hickory_resolver::proto::rr::{Name, RData, Record, RecordType};

    use super::*;

    /// A server of `example.com` with three members, of which the last one speaks plain HTTP.
    fn name_server() -> u16 {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
        let port = socket.local_addr().expect("bound").port();
        std::thread::spawn(move || {
            let mut buffer = [0; 4096];
            loop {
                let (length, client) = socket.recv_from(&mut buffer).expect("a question");
                let question = Message::from_vec(&buffer[..length]).expect("a message");
                let answer = answer(question).to_vec().expect("a message");
                socket.send_to(&answer, client).expect("sent");
            }
        });
        port
    }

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
            (RecordType::A, host) if host.starts_with("infra") => {
                let number = host.as_bytes()["infra".len()] - b'0';
                vec![RData::A(A::new(10, 0, 0, number))]
            }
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

    async fn discover_from(port: u16, flags: &[&str]) -> Result<InitialCluster, String> {
        let mut server = NameServerConfig::udp(Ipv4Addr::LOCALHOST.into());
        server.connections[0].port = port;
        let config = ResolverConfig::from_name_servers(vec![server]);
        let resolver = Resolver::builder_with_config(config, TokioRuntimeProvider::default());
        let resolver = resolver.build().expect("a resolver");
        let config = Config::from_flags(flags).expect("good flags").config;
        let Some(config::Discovery::Dns(dns)) = &config.initial_cluster.discovery else {
            panic!("the flags name a domain");
        };
        let found = discover(dns, &config.initial_cluster, &resolver).await;
        found.map_err(|error| error.to_string())
    }

    #[tokio::test]
    async fn members_are_found_in_srv_records() {
        let port = name_server();
        let name = ["--name=me", "--discovery-srv-name=x"];
        let domain = "--discovery-srv=example.com";
        // One advertises its name, another its address.
        for own in ["https://infra1.example.com:2380", "https://10.0.0.1:2380"] {
            let own = format!("--initial-advertise-peer-urls={own}");
            let found = discover_from(port, &[name[0], name[1], domain, &own]).await;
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
            let refused = discover_from(port, &[name[0], name[1], domain, &own]).await;
            assert_eq!(refused.expect_err(expected), expected);
        }
    }
}
