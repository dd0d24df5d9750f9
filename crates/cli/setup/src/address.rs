//! The names of members and clients, and the addresses of members.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr, ToSocketAddrs as _, UdpSocket};

use anyhow::{Context as _, Result, bail, ensure};
use serde::{Deserialize, Serialize};

pub(crate) const CLIENT_PORT: u16 = 2379;
pub(crate) const PEER_PORT: u16 = 2380;
pub(crate) const METRICS_PORT: u16 = 2381;

/// The longest common name of a certificate.
const NAME_BYTES_MAX: usize = 64;
const HOST_BYTES_MAX: usize = 253;

#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub(crate) struct Member {
    pub(crate) name: String,
    /// A name in lower case, or an IP address without brackets.
    pub(crate) host: String,
}

impl Member {
    /// Reads `m1=10.0.0.1,m2=db2.example.com`.
    pub(crate) fn parse_list(list: &str) -> Result<Vec<Member>> {
        let entries = list.split(',').map(str::trim).filter(|entry| !entry.is_empty());
        let members: Vec<Member> = entries.map(Member::parse).collect::<Result<_>>()?;
        ensure!(!members.is_empty(), "the list has no member: write NAME=ADDRESS,NAME=ADDRESS");

        let mut names = BTreeSet::new();
        let mut hosts = BTreeSet::new();
        for Member { name, host } in &members {
            ensure!(names.insert(name), "{name} is listed twice: give each member its own name");
            ensure!(hosts.insert(host), "{host} is listed twice: give each member its own machine");
        }

        // A member's certificate is accepted only from its own address.
        let ips = members.iter().filter_map(|it| it.host.parse::<IpAddr>().ok());
        let families: BTreeSet<bool> = ips.map(|ip| ip.is_ipv6()).collect();
        ensure!(families.len() < 2, "the list mixes IPv4 and IPv6: give all members one kind");
        Ok(members)
    }

    fn parse(entry: &str) -> Result<Member> {
        let Some((name, host)) = entry.split_once('=') else {
            bail!("{entry:?} has no name: write NAME=ADDRESS");
        };
        let name = name.trim();
        check_name(name)?;

        let host = host.trim();
        let bare = host.strip_prefix('[').and_then(|it| it.strip_suffix(']')).unwrap_or(host);
        let host = match bare.parse::<IpAddr>().map(|ip| ip.to_canonical()) {
            Ok(ip) if !ip.is_unspecified() && !ip.is_multicast() => ip.to_string(),
            Err(_) if is_host_name(host) => host.to_ascii_lowercase(),
            _ => {
                bail!("{host:?} is no address of a machine: write a name or an IP, without a port")
            }
        };
        Ok(Member { name: name.to_owned(), host })
    }

    pub(crate) fn url(&self, port: u16) -> String {
        format!("https://{}:{port}", in_url(&self.host))
    }

    /// The host for the URLs on which it listens, if this machine has its address.
    pub(crate) fn listen_host(&self) -> Result<String> {
        let Member { name, host } = self;
        let addresses = (host.as_str(), 0).to_socket_addrs().ok().with_context(|| {
            format!("{host} has no address: add it to DNS or /etc/hosts on every machine")
        })?;
        let own: Vec<_> = addresses.filter(|address| UdpSocket::bind(address).is_ok()).collect();
        ensure!(
            !own.is_empty(),
            "this file is for {name} at {host}, which is no address of this machine: install it \
             there, or correct the list of `metastore setup cluster`"
        );

        // A machine may resolve its own name to a loopback address.
        Ok(match host.parse::<IpAddr>() {
            Ok(_) => in_url(host),
            Err(_) if own.iter().any(|address| address.is_ipv6()) => "[::]".to_owned(),
            Err(_) => "0.0.0.0".to_owned(),
        })
    }
}

/// The value of `initial-cluster`.
pub(crate) fn initial_cluster(members: &[Member]) -> String {
    let entry = |member: &Member| format!("{}={}", member.name, member.url(PEER_PORT));
    members.iter().map(entry).collect::<Vec<_>>().join(",")
}

pub(crate) fn endpoints(members: &[Member]) -> String {
    members.iter().map(|member| member.url(CLIENT_PORT)).collect::<Vec<_>>().join(",")
}

/// A name becomes that of a file, a certificate and a user.
pub(crate) fn check_name(name: &str) -> Result<()> {
    let is_valid = name.len() <= NAME_BYTES_MAX
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.chars().all(|it| it.is_ascii_alphanumeric() || "-_.".contains(it));
    ensure!(
        is_valid,
        "{name:?} is no valid name: begin with a letter or digit, and use at most {NAME_BYTES_MAX} \
         of them or of `-`, `_` and `.`"
    );
    Ok(())
}

fn is_host_name(host: &str) -> bool {
    let is_label = |label: &str| {
        !label.is_empty() && label.chars().all(|it| it.is_ascii_alphanumeric() || it == '-')
    };
    // `10.0.0.256` and `10.0.1` are mistyped addresses.
    let is_number = |label: &str| label.chars().all(|it| it.is_ascii_digit());

    host.len() <= HOST_BYTES_MAX
        && host.split('.').all(is_label)
        && !host.rsplit('.').next().is_some_and(is_number)
}

fn in_url(host: &str) -> String {
    if host.parse::<Ipv6Addr>().is_ok() { format!("[{host}]") } else { host.to_owned() }
}

#[test]
fn names_and_both_kinds_of_addresses_are_read() {
    let members = Member::parse_list("a=fd00::1, b = [FD00::0:2],c=fd00::3,d=DB.example.com,");
    assert_eq!(
        initial_cluster(&members.expect("it is valid")),
        "a=https://[fd00::1]:2380,b=https://[fd00::2]:2380,c=https://[fd00::3]:2380,\
         d=https://db.example.com:2380"
    );

    for list in [
        "",
        "10.0.0.1",
        "a=10.0.0.256",
        "a=10.0.1",
        "a=0.0.0.0",
        "a=10.0.0.1:2380",
        "a=https://db",
        "../a=db",
        "-a=db",
        "a=db,a=other",
        "a=db,b=DB",
        "a=10.0.0.1,b=fd00::2",
        "a=::ffff:10.0.0.1,b=fd00::2",
    ] {
        assert!(Member::parse_list(list).is_err(), "{list}");
    }
}
