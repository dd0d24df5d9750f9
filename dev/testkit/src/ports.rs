//! Free ports of the loopback interface, for tests that run in several processes at the same time.
//!
//! A port is free from the moment it is chosen until the member listens, and again during each restart. Two rules keep others away:
//! the ports are below those that the system gives to connections, and a UDP socket with the same number reserves each of them.

use std::collections::VecDeque;
use std::fmt::Display;
use std::hash::{BuildHasher as _, RandomState};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

/// Below the ports that the system gives to connections, and without those that the documentation uses.
const PORTS: Range<u16> = 24_000..32_000;
/// Five ports for each of at most four members: etcd's own tests use that many.
const BLOCK_PORTS: u16 = 20;
/// Each reservation is an open file. No test needs more ports at the same time.
const RESERVATIONS_MAX: usize = 256;
/// A program that does not know the reservations may take a free port first.
const ATTEMPTS_MAX: u32 = 5;

/// Parts of the errors that other ports avoid. The ids of members are computed from their ports, and about one cluster in 20,000
/// gets two that it rejects.
const UNUSABLE: [&str; 2] = ["in use", "have too similar ids"];

/// The latest reservations of this process. The system ends them with the process.
static RESERVATIONS: Mutex<VecDeque<PortBlock>> = Mutex::new(VecDeque::new());

/// Consecutive free ports. Nobody else gets them, in any process, while the block exists.
#[derive(Debug)]
pub struct PortBlock {
    first: u16,
    reservations: Vec<UdpSocket>,
}

impl PortBlock {
    /// Enough ports for a cluster.
    pub fn reserve() -> PortBlock {
        PortBlock::of(BLOCK_PORTS)
    }

    /// # Panics
    /// If there are no free ports.
    pub fn of(count: u16) -> PortBlock {
        let firsts = PORTS.start..PORTS.end - count;
        let random = RandomState::new().hash_one(std::process::id());
        let skipped = usize::try_from(random % u64::from(PORTS.end - PORTS.start));
        let mut firsts = firsts.cycle().skip(skipped.expect("below 2^16")).take(PORTS.len());
        firsts.find_map(|first| PortBlock::at(first, count)).expect("free ports")
    }

    /// `None` if a port is reserved or in use.
    fn at(first: u16, count: u16) -> Option<PortBlock> {
        let reserve = |port| {
            let reservation = UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).ok()?;
            TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok().map(|_| reservation)
        };
        let reservations = (first..first + count).map(reserve).collect::<Option<_>>()?;
        Some(PortBlock { first, reservations })
    }

    /// # Panics
    /// If the block has fewer ports.
    pub fn port(&self, index: u16) -> u16 {
        let count = self.reservations.len();
        assert!(usize::from(index) < count, "port {index} of {count}");
        self.first + index
    }

    pub fn address(&self, index: u16) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.port(index)).into()
    }
}

/// Different free ports. No other call returns them, in any process, while this process uses them.
pub fn free_ports<const N: usize>() -> [u16; N] {
    [(); N].map(|()| {
        let block = PortBlock::of(1);
        let port = block.first;
        let mut reservations = RESERVATIONS.lock().unwrap_or_else(PoisonError::into_inner);
        if reservations.len() == RESERVATIONS_MAX {
            reservations.pop_front();
        }
        reservations.push_back(block);
        port
    })
}

/// Calls `start` with free ports, and with other ports if they were unusable.
///
/// # Errors
/// The first error with another reason, or the last one.
pub fn on_free_ports<const N: usize, T, E: Display>(
    mut start: impl FnMut([u16; N]) -> Result<T, E>,
) -> Result<T, E> {
    despite_unusable_ports(|| start(free_ports()))
}

/// Repeats `start`, which chooses other ports each time, if they were unusable.
///
/// # Errors
/// The first error with another reason, or the last one.
pub fn despite_unusable_ports<T, E: Display>(
    mut start: impl FnMut() -> Result<T, E>,
) -> Result<T, E> {
    for _ in 1..ATTEMPTS_MAX {
        match start() {
            Err(error) if UNUSABLE.iter().any(|part| format!("{error:#}").contains(part)) => {}
            started => return started,
        }
    }
    start()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_reserved_before_anything_listens_on_it() {
        let [port] = free_ports();
        assert!(PortBlock::at(port, 1).is_none());
        TcpListener::bind((Ipv4Addr::LOCALHOST, port)).expect("a member can listen");
    }

    #[test]
    fn a_reserved_block_is_not_free() {
        let block = PortBlock::reserve();
        assert!((0..BLOCK_PORTS).all(|index| PortBlock::at(block.port(index), 1).is_none()));
    }

    #[test]
    fn only_unusable_ports_cause_another_attempt() {
        let mut seen = Vec::new();
        let started = on_free_ports(|[one, other]| {
            assert_ne!(one, other);
            seen.push(one);
            ["address already in use", "1 and 2 have too similar ids"]
                .get(seen.len() - 1)
                .map_or(Ok(one), |error| Err(*error))
        });
        assert_eq!(started, Ok(seen[2]));
        let mut attempts = 0;
        let never: Result<(), &str> = on_free_ports(|[_]| {
            attempts += 1;
            Err("broken")
        });
        assert_eq!((never, attempts), (Err("broken"), 1));
    }
}
