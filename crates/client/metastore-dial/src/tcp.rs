//! Connects to whichever address of a host accepts first.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};

use tokio::net::{TcpSocket, TcpStream};

use crate::lookups::resolve;
use crate::racing::race;

/// Connects to `host:port`. The socket sends small messages at once.
///
/// # Errors
/// The name is unknown, or none of its addresses accepts.
pub async fn connect(address: &str) -> io::Result<TcpStream> {
    connect_from(None, address).await
}

/// The same from a local address; `None` lets the system choose.
///
/// # Errors
/// As [`connect`]. Only addresses with the IP version of `source` count.
pub async fn connect_from(source: Option<IpAddr>, address: &str) -> io::Result<TcpStream> {
    let parts = address.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let (host, port) =
        parts.ok_or_else(|| io::Error::new(ErrorKind::InvalidInput, "invalid socket address"))?;
    let mut targets = resolve(host, port).await?;
    if let Some(source) = source {
        targets.retain(|target| target.is_ipv4() == source.is_ipv4());
        if targets.is_empty() {
            let message = format!("{address} has no address that {source} can reach");
            return Err(io::Error::other(message));
        }
    }
    connect_any(source, targets).await
}

pub(crate) async fn connect_any(
    source: Option<IpAddr>,
    targets: Vec<SocketAddr>,
) -> io::Result<TcpStream> {
    let attempts = targets.into_iter().map(|target| connect_one(source, target)).collect();
    race(attempts).await.map_err(|errors| {
        // A refusal says that the machine runs without the program. Other errors may only mean that there is no IPv6.
        let error = errors.into_iter().min_by_key(|it| it.kind() != ErrorKind::ConnectionRefused);
        error.unwrap_or_else(|| io::Error::other("the name has no address"))
    })
}

async fn connect_one(source: Option<IpAddr>, target: SocketAddr) -> io::Result<TcpStream> {
    let socket = if target.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    if let Some(source) = source {
        socket.bind(SocketAddr::new(source, 0))?;
    }
    socket.set_nodelay(true)?;
    socket.connect(target).await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bound() -> (TcpSocket, SocketAddr) {
        let socket = TcpSocket::new_v4().expect("a socket");
        socket.bind(([127, 0, 0, 1], 0).into()).expect("a free port");
        let address = socket.local_addr().expect("it is bound");
        (socket, address)
    }

    #[tokio::test]
    async fn the_address_that_accepts_is_used() {
        let ((_closed, closed), (socket, open)) = (bound(), bound());
        let _listener = socket.listen(1).expect("it listens");
        let connected = connect_any(None, vec![closed, open]).await.expect("a connection");
        assert_eq!(connected.peer_addr().expect("it is connected"), open);
        assert!(connected.nodelay().expect("an option of TCP"));
        let error = connect(&closed.to_string()).await.expect_err("nobody listens");
        assert_eq!(error.kind(), ErrorKind::ConnectionRefused);
    }

    #[tokio::test]
    async fn an_address_needs_a_port() {
        for address in ["", "a", "a:", "a:65536", "[::1]"] {
            assert_eq!(connect(address).await.expect_err(address).kind(), ErrorKind::InvalidInput);
        }
    }
}
