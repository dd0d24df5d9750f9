//! The address under which other machines reach this one. As in etcd, a member that listens on `0.0.0.0` advertises it unless
//! it is told another.
//!
//! ```text
//! /proc/net/route      eth0 has the default route, and the network 10.0.0.0/24
//! /proc/net/fib_trie   127.0.0.1, 10.0.0.5 and 172.17.0.1 are local             ─▶ 10.0.0.5
//! ```

use std::fs::read_to_string;
use std::net::Ipv4Addr;

use crate::flags::urls::Url;

/// The first of these listeners with the address of this machine, if it listens on `0.0.0.0` and there is a default route.
pub(crate) fn url_of(listeners: &[Url]) -> Option<Url> {
    let url = listeners.first().filter(|url| url.host() == Some("0.0.0.0"))?;
    let read = |name| read_to_string(format!("/proc/net/{name}")).ok();
    let host = choose(&read("route")?, &read("fib_trie")?)?;
    Url::parse(&url.as_str().replacen("0.0.0.0", &host.to_string(), 1)).ok()
}

/// The numbers have the byte order of the network.
struct Route<'a> {
    interface: &'a str,
    network: u32,
    mask: u32,
}

fn choose(routes: &str, addresses: &str) -> Option<Ipv4Addr> {
    let routes: Vec<Route<'_>> = routes.lines().filter_map(parse_route).collect();
    // The kernel lists the preferred one first.
    let interface = routes.iter().find(|route| route.mask == 0)?.interface;
    let is_at_interface = |address: &Ipv4Addr| {
        let address = u32::from_ne_bytes(address.octets());
        let mut networks = routes.iter().filter(|route| route.mask != 0);
        networks.any(|route| route.interface == interface && address & route.mask == route.network)
    };
    let local: Vec<Ipv4Addr> = (addresses.lines().zip(addresses.lines().skip(1)))
        .filter(|(_, kind)| kind.trim() == "/32 host LOCAL")
        .filter_map(|(line, _)| line.split_whitespace().last()?.parse().ok())
        .filter(|address: &Ipv4Addr| !address.is_loopback())
        .collect();
    // A container may have one address that belongs to no network.
    local.iter().copied().find(is_at_interface).or(local.first().copied())
}

fn parse_route(line: &str) -> Option<Route<'_>> {
    let columns: Vec<&str> = line.split_whitespace().collect();
    let [interface, network, _, _, _, _, _, mask, ..] = columns[..] else { return None };
    let number = |text| u32::from_str_radix(text, 16).ok();
    Some(Route { interface, network: number(network)?, mask: number(mask)? })
}

#[test]
fn the_address_at_the_default_route_is_chosen() {
    let route = |interface: &str, network: [u8; 4], mask: [u8; 4]| {
        let [network, mask] = [network, mask].map(u32::from_ne_bytes);
        format!("{interface}\t{network:08X}\t00000000\t0001\t0\t0\t0\t{mask:08X}\t0\t0\t0\n")
    };
    let addresses = ["10.1.0.1", "127.0.0.1", "192.0.2.5"]
        .map(|address| format!("     |-- {address}\n        /32 host LOCAL\n"))
        .concat();
    let default = route("eth0", [0; 4], [0; 4]);
    let bridge = route("br0", [10, 1, 0, 0], [255, 255, 0, 0]);
    let network = route("eth0", [192, 0, 2, 0], [255, 255, 255, 0]);
    let chosen = |routes: &[&str]| choose(&routes.concat(), &addresses).map(|ip| ip.octets());
    assert_eq!(chosen(&[&default, &bridge, &network]), Some([192, 0, 2, 5]));
    assert_eq!(chosen(&[&default]), Some([10, 1, 0, 1]));
    assert_eq!(chosen(&[&bridge, &network]), None);
}
