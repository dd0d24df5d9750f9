//! Free ports of the loopback interface, for tests that run in several processes at the same time.
//!
//! A port is free from the moment it is chosen until the member listens, and again during each restart. Two rules keep others away:
//! the ports are below those that the system gives to connections, and a UDP socket with the same number reserves each of them.

use std::collections::VecDeque;
use std::fmt::Display;
use std::hash::{BuildHasher as _, RandomState};
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

/// Above the blocks of `compat::ports`, and without the ports that the documentation uses.
const PORTS: Range<u16> = 24_000..32_000;
/// Each reservation is an open file. No test needs more ports at the same time.
const RESERVATIONS_MAX: usize = 256;
/// A program that does not know the reservations may take a free port first.
const ATTEMPTS_MAX: u32 = 5;

/// Part of the error message if a port is not free.
pub const IN_USE: &str = "in use";

/// The latest reservations of this process. The system ends them with the process.
static RESERVATIONS: Mutex<VecDeque<UdpSocket>> = Mutex::new(VecDeque::new());

/// Different free ports. No other call returns them, in any process, while this process uses them.
///
/// # Panics
/// If there are no free ports.
pub fn free_ports<const N: usize>() -> [u16; N] {
    [(); N].map(|()| {
        let random = RandomState::new().hash_one(std::process::id());
        let skipped = usize::try_from(random % u64::from(PORTS.end - PORTS.start));
        let ports = PORTS.cycle().skip(skipped.expect("below 2^16"));
        ports.take(PORTS.len()).find(|port| reserve(*port)).expect("a free port")
    })
}

/// Returns `false` if the port is reserved or in use.
fn reserve(port: u16) -> bool {
    let Ok(reservation) = UdpSocket::bind((Ipv4Addr::LOCALHOST, port)) else { return false };
    if TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_err() {
        return false;
    }
    let mut reservations = RESERVATIONS.lock().unwrap_or_else(PoisonError::into_inner);
    if reservations.len() == RESERVATIONS_MAX {
        reservations.pop_front();
    }
    reservations.push_back(reservation);
    true
}

/// Calls `start` with free ports, and with other ports if one of them was in use.
///
/// # Errors
/// The first error with another reason, or the last one.
pub fn on_free_ports<const N: usize, T, E: Display>(
    mut start: impl FnMut([u16; N]) -> Result<T, E>,
) -> Result<T, E> {
    for _ in 1..ATTEMPTS_MAX {
        match start(free_ports()) {
            Err(error) if format!("{error:#}").contains(IN_USE) => {}
            started => return started,
        }
    }
    start(free_ports())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_reserved_before_anything_listens_on_it() {
        let [port] = free_ports();
        assert!(!reserve(port));
        TcpListener::bind((Ipv4Addr::LOCALHOST, port)).expect("a member can listen");
    }

    #[test]
    fn only_a_port_in_use_causes_another_attempt() {
        let mut seen = Vec::new();
        let started = on_free_ports(|[one, other]| {
            assert_ne!(one, other);
            seen.push(one);
            if seen.len() < 3 { Err("address already in use") } else { Ok(one) }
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
