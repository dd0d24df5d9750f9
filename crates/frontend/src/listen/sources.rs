//! How many connections one address may have to an endpoint at the same time.
//!
//! A connection is counted when its client has begun its protocol. Silent connections are closed when others need the
//! room, see [`slots`](super::slots). For example with a limit of two, the third connection from `10.0.0.7` is closed, and one from
//! `10.0.0.8` is served.
//!
//! The memory of requests is limited for each address, too; see [`memory_budget`](api::memory_budget).
//!
//! Clients on the same machine that use a unix socket have no address, and no such limits. They share one rate of useless frames.

use std::collections::HashMap;
use std::convert::Infallible;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use admission::pace::Pace;
use api::memory_budget::AddressBytes;
use quick_cache::sync::Cache;

/// An address may send a burst of useless frames, the allowed rate times this duration: a client that gives up cancels all its requests together.
const THROTTLE_BURST: Duration = Duration::from_secs(100);

/// The longest pause of a connection for useless frames. Another client at its address may have sent most of them.
const THROTTLE_PAUSE_MAX: Duration = Duration::from_secs(1);

/// Addresses whose useless frames are remembered, also without a connection: a hundred bytes each.
const THROTTLED_ADDRESSES_MAX: usize = 10_000;

/// The connections to one endpoint by their address. Clones share them.
#[derive(Clone, Debug)]
pub(super) struct Sources(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    connections_max: AtomicUsize,
    addresses: Mutex<HashMap<IpAddr, Source>>,
    frame_paces: Cache<Option<IpAddr>, Pace>,
}

/// What one address has.
#[derive(Debug, Default)]
struct Source {
    connections: usize,
    bytes: AddressBytes,
}

/// One connection; counted until it is dropped.
#[derive(Debug)]
pub(super) struct SourceSlot {
    sources: Sources,
    address: Option<IpAddr>,
    /// Of the requests of all its connections.
    pub(super) bytes: AddressBytes,
}

impl Sources {
    /// Each address may have `connections_max`.
    pub(super) fn new(connections_max: usize) -> Sources {
        let connections_max = AtomicUsize::new(connections_max);
        let frame_paces = Cache::new(THROTTLED_ADDRESSES_MAX);
        Sources(Arc::new(Inner { connections_max, addresses: Mutex::default(), frame_paces }))
    }

    /// The pace of an address for useless frames, which outlives its connections.
    pub(super) fn frame_pace(&self, address: Option<IpAddr>) -> Pace {
        let new = || Ok::<_, Infallible>(Pace::new(THROTTLE_BURST, THROTTLE_PAUSE_MAX));
        let Ok(pace) = self.0.frame_paces.get_or_insert_with(&address.map(network), new);
        pace
    }

    /// The same for further connections.
    pub(super) fn set_max(&self, connections_max: usize) {
        self.0.connections_max.store(connections_max, Ordering::Relaxed);
    }

    /// Counts a connection; `None` if its address has as many as it may have.
    pub(super) fn take(&self, address: Option<IpAddr>) -> Option<SourceSlot> {
        let address = address.map(network);
        let mut bytes = AddressBytes::default();
        if let Some(address) = address {
            let mut addresses = self.addresses();
            let source = addresses.entry(address).or_default();
            if source.connections >= self.0.connections_max.load(Ordering::Relaxed) {
                return None;
            }
            source.connections += 1;
            bytes = source.bytes.clone();
        }
        Some(SourceSlot { sources: self.clone(), address, bytes })
    }

    fn addresses(&self) -> MutexGuard<'_, HashMap<IpAddr, Source>> {
        // A poisoned lock guards a map that is whole: no operation on it can panic half-way.
        self.0.addresses.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// What one machine has: an address, or with IPv6 all addresses with the same first half.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address @ IpAddr::V4(_) => address,
    }
}

impl Drop for SourceSlot {
    fn drop(&mut self) {
        let Some(address) = self.address else { return };
        let mut addresses = self.sources.addresses();
        if let Some(source) = addresses.get_mut(&address) {
            source.connections -= 1;
            if source.connections == 0 {
                addresses.remove(&address);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_has_one_share_for_all_its_addresses() {
        let address = |text: &str| Some(text.parse().expect("an address"));
        let sources = Sources::new(1);
        let _held = ["2001:db8::1", "::ffff:10.0.0.7"].map(|one| sources.take(address(one)));
        assert!(sources.take(address("2001:db8::2")).is_none(), "the same network");
        assert!(sources.take(address("2001:db8:0:1::1")).is_some(), "another one");
        assert!(sources.take(address("10.0.0.8")).is_some(), "another machine");
    }

    #[test]
    fn an_address_has_its_share_and_gets_it_back() {
        let sources = Sources::new(2);
        let (one, other) = (Some(IpAddr::from([10, 0, 0, 7])), Some(IpAddr::from([10, 0, 0, 8])));
        let held = [sources.take(one), sources.take(one), sources.take(other)];
        assert!(held.iter().all(Option::is_some));
        assert!(sources.take(one).is_none(), "a third one");
        assert!(sources.take(None).is_some(), "unix sockets have no address");
        sources.set_max(3);
        drop(sources.take(one).expect("it may have three now"));
        drop(held);
        assert!(sources.addresses().is_empty());
        assert!(sources.take(one).is_some());
    }
}
