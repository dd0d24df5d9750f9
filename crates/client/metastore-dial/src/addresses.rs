//! Asks the resolver of the system for addresses, and adds those that only Go would find.
//!
//! glibc reads only the first line of a name in `/etc/hosts` unless `/etc/host.conf` says otherwise, and ends its search at a domain
//! that is refused or silent. It is still asked first, because it knows the preferred order and the modules of `/etc/nsswitch.conf`.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};

use crate::{DnsConfig, HostsFile};

/// As [`resolve`](crate::resolve) with port 0, but on the caller's thread.
///
/// # Errors
/// The name is unknown, or no DNS server responds.
pub fn resolve_blocking(host: &str) -> io::Result<Vec<SocketAddr>> {
    let system = |name: &str| (name, 0).to_socket_addrs().map(Vec::from_iter);
    from_hosts_file(host, &HostsFile::read(), system)
        .map_or_else(|| search(host, &DnsConfig::read(), system), Ok)
}

/// `None` if the file does not list the host.
fn from_hosts_file(
    host: &str,
    hosts: &HostsFile,
    system: impl Fn(&str) -> io::Result<Vec<SocketAddr>>,
) -> Option<Vec<SocketAddr>> {
    let entries = hosts.entries_of(host);
    // glibc would ask DNS if the final dot differed from that in the file.
    let mut found = system(entries.first()?.name).unwrap_or_default();
    // An address that is not in the file shows that the system prefers another source.
    if found.iter().all(|it| entries.iter().any(|entry| entry.address == it.ip().to_canonical())) {
        for address in entries.iter().map(|entry| SocketAddr::new(entry.address, 0)) {
            if !found.contains(&address) {
                found.push(address);
            }
        }
    }
    Some(found)
}

fn search(
    host: &str,
    config: &DnsConfig,
    system: impl Fn(&str) -> io::Result<Vec<SocketAddr>>,
) -> io::Result<Vec<SocketAddr>> {
    system(host).or_else(|error| {
        // The error of glibc does not say which domains it has tried. It misses even the first one
        // if the line is indented, or ends with CRLF.
        let names = config.in_search_domains(host);
        names.iter().find_map(|name| system(name).ok()).ok_or(error)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(last: u8) -> SocketAddr {
        ([10, 0, 0, last], 0).into()
    }

    fn knowing(known: &'static str, last: u8) -> impl Fn(&str) -> io::Result<Vec<SocketAddr>> {
        move |name| {
            if name == known { Ok(vec![address(last)]) } else { Err(io::Error::other(name)) }
        }
    }

    #[test]
    fn every_line_of_a_name_counts() {
        let hosts = HostsFile { text: "10.0.0.1 a.test\n10.0.0.2 b A.test.\n".to_owned() };
        for host in ["a.test", "A.TEST."] {
            let find = |last| from_hosts_file(host, &hosts, knowing("a.test", last));
            assert_eq!(find(1), Some(vec![address(1), address(2)]));
            assert_eq!(find(2), Some(vec![address(2), address(1)]), "the order of the system");
            assert_eq!(find(9), Some(vec![address(9)]), "the system prefers another source");
        }
        assert_eq!(from_hosts_file("c", &hosts, knowing("c", 1)), None);
    }

    #[test]
    fn a_search_line_that_glibc_misreads_counts() {
        for text in ["search good\r\n", "  search good other\n", "\tdomain good\r\n"] {
            let found = search("a", &DnsConfig::parse(text, ""), knowing("a.good.", 1));
            assert_eq!(found.expect(text), [address(1)]);
        }
    }

    #[test]
    fn a_failed_search_domain_does_not_end_the_search() {
        let config = DnsConfig::parse("search refused silent good", "");
        assert_eq!(search("a", &config, knowing("a.good.", 1)).expect("known"), [address(1)]);
        for host in ["a.", "b"] {
            let error = search(host, &config, knowing("a.good.", 1)).expect_err("unknown");
            assert_eq!(error.to_string(), host);
        }
    }
}
