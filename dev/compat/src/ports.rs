//! Consecutive free ports, for members that need several of them and keep them over restarts.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};

use anyhow::{Context as _, Result};

/// Five ports for each of at most four members: etcd's own tests use that many.
const PORTS_COUNT: u16 = 20;
/// Below the ports of `testkit::ports`, and below those that the system gives to connections.
const FIRST_PORTS: std::ops::Range<u16> = 10_000..22_000;
const ATTEMPTS_MAX: u32 = 100;

/// Consecutive free ports of the loopback interface. No other block contains them while this one exists.
#[derive(Debug)]
pub struct PortBlock {
    first: u16,
    /// Listens on the port after them. Every block contains such a port, so that two blocks never overlap.
    _reservation: TcpListener,
}

impl PortBlock {
    /// Finds free ports.
    ///
    /// # Errors
    ///
    /// If many attempts find none.
    pub fn reserve() -> Result<PortBlock> {
        let mut result = Err(io::Error::other("no attempt"));
        for _ in 0..ATTEMPTS_MAX {
            let blocks_count = (FIRST_PORTS.end - FIRST_PORTS.start) / (PORTS_COUNT + 1);
            let block = fastrand::u16(..blocks_count);
            result = PortBlock::at(FIRST_PORTS.start + block * (PORTS_COUNT + 1));
            if result.is_ok() {
                break;
            }
        }
        result.with_context(|| format!("find {PORTS_COUNT} consecutive free ports"))
    }

    fn at(first: u16) -> io::Result<PortBlock> {
        let bind = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port));
        let _reservation = bind(first + PORTS_COUNT)?;
        for port in first..first + PORTS_COUNT {
            bind(port)?;
        }
        Ok(PortBlock { first, _reservation })
    }

    /// One of the addresses.
    ///
    /// # Panics
    ///
    /// If the block has fewer ports.
    pub fn address(&self, index: u16) -> SocketAddr {
        assert!(index < PORTS_COUNT, "port {index} of {PORTS_COUNT}");
        SocketAddr::from((Ipv4Addr::LOCALHOST, self.first + index))
    }
}

#[test]
fn a_reserved_block_is_not_free() {
    let block = PortBlock::reserve().expect("free ports");
    assert!(PortBlock::at(block.first).is_err());
}
