//! The ports of tenants: those for clients, plus an offset.

use std::net::{SocketAddr, TcpListener};

use config::{BindAddress, Config, ListenSocket};

/// The address of a tenant, unless its port would be too high.
pub(crate) fn with_offset(address: SocketAddr, offset: u16) -> Option<SocketAddr> {
    Some(SocketAddr::new(address.ip(), address.port().checked_add(offset)?))
}

/// Tells why this member could not listen on the ports of a new tenant.
pub(crate) fn check_port_offset(config: &Config, offset: u16) -> Result<(), String> {
    let urls = [&config.listen.client, &config.listen.http];
    for socket in urls.into_iter().flat_map(|urls| ListenSocket::all_of(urls).unwrap_or_default()) {
        let BindAddress::Tcp(base) = socket.address else { continue };
        let address = with_offset(base, offset)
            .ok_or_else(|| format!("the port offset {offset} is too high for {base}"))?;
        if base.port() != 0 {
            TcpListener::bind(address)
                .map_err(|error| format!("this member cannot listen on {address}: {error}"))?;
        }
    }
    Ok(())
}
