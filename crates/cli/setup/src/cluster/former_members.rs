//! Checks that no member runs, before a restore makes a second cluster with its certificates.
//!
//! It only opens a TCP connection. A request would also fail at a member that runs, for example
//! with a revoked certificate.

use std::io::{self, ErrorKind};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::time::Duration;

use anyhow::{Result, bail};

use crate::address::{CLIENT_PORT, Member};

/// Linux needs three seconds to find that a machine of its own network is gone.
const CONNECT_WAIT_MAX: Duration = Duration::from_secs(10);

/// With `assumes_stopped`, the operator answers for the members that give no response.
pub(super) fn check_stopped(members: &[Member], assumes_stopped: bool) -> Result<()> {
    for Member { name, host } in members {
        match listens(host, CLIENT_PORT) {
            Ok(true) => bail!(
                "the former member {name} at {host} still serves: stop all of them before a restore"
            ),
            Err(error) if !assumes_stopped => bail!(
                "the former member {name} at {host} may still run ({error}): make sure that it \
                 does not, and add --assume-stopped"
            ),
            Ok(false) | Err(_) => {}
        }
    }
    Ok(())
}

/// An error means that nobody has said so or otherwise.
fn listens(host: &str, port: u16) -> io::Result<bool> {
    let mut result = Ok(false);
    for address in (host, port).to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, CONNECT_WAIT_MAX) {
            Ok(_) => return Ok(true),
            // A firewall also says that a machine is unreachable, so only this counts.
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => {}
            Err(error) => result = Err(error),
        }
    }
    result
}
