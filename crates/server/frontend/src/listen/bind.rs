//! Binds listening sockets.
//!
//! ```text
//! 127.0.0.1:2379   that address
//! 0.0.0.0:2379     all addresses, of IPv4 and IPv6
//! [::]:2379        the same
//! /run/meta.sock   a unix socket; replaces the socket file of an earlier run
//! ```
//!
//! `0.0.0.0` includes IPv6 because Go does it, and clients of etcd rely on it.

use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::os::unix::fs::FileTypeExt;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::time::Duration;

use config::BindAddress;
use rustix::io::Errno;
use rustix::net::{self, AddressFamily, SocketFlags, SocketType, ipproto, sockopt};

/// Connections that the kernel holds until they are accepted; it takes no more than
/// `net.core.somaxconn`, whose default this is.
const BACKLOG: i32 = 4096;

/// How long a connection is idle before the kernel asks whether the other side still exists, and how long it waits
/// before it asks again. Go's numbers, which etcd has.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// Questions without an answer after which a connection is closed.
const KEEPALIVE_PROBES: u32 = 9;

/// A socket that listens; nobody accepts from it yet.
#[derive(Debug)]
pub enum Bound {
    Tcp(std::net::TcpListener),
    /// A socket in the file system.
    Unix(UnixListener, PathBuf),
}

/// Why an address could not be bound.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// The port is taken, or is not ours to take.
    #[error("listen on {address}")]
    Tcp { address: SocketAddr, source: io::Error },
    #[error("listen on the unix socket {}", path.display())]
    Unix { path: PathBuf, source: io::Error },
}

impl Bound {
    /// With `reuse_port`, several processes may listen on the port, and the kernel distributes the connections among them.
    ///
    /// # Errors
    /// Another process uses the address, or this machine does not have it.
    pub fn bind(address: &BindAddress, reuse_port: bool) -> Result<Bound, BindError> {
        match address {
            BindAddress::Tcp(address) => bind_tcp(*address, reuse_port)
                .map(Bound::Tcp)
                .map_err(|source| BindError::Tcp { address: *address, source: source.into() }),
            BindAddress::Unix(path) => bind_unix(path)
                .map(|listener| Bound::Unix(listener, path.clone()))
                .map_err(|source| BindError::Unix { path: path.clone(), source }),
        }
    }

    /// The port that was given out, for an address that asked for any.
    pub fn port(&self) -> Option<u16> {
        self.address().map(|address| address.port())
    }

    pub(super) fn address(&self) -> Option<SocketAddr> {
        match self {
            Bound::Tcp(listener) => listener.local_addr().ok(),
            Bound::Unix(..) => None,
        }
    }
}

fn bind_tcp(address: SocketAddr, reuse_port: bool) -> Result<std::net::TcpListener, Errno> {
    if address.ip().is_unspecified() {
        let every = SocketAddr::new(IpAddr::V6(Ipv6Addr::UNSPECIFIED), address.port());
        match listen(every, reuse_port) {
            Err(Errno::AFNOSUPPORT | Errno::ADDRNOTAVAIL) if address.is_ipv4() => {}
            done => return done,
        }
    }
    listen(address, reuse_port)
}

/// What a socket takes beyond the window of its client. Control groups of version 2 charge these
/// bytes to the member, and with more, a write would not show that a slow client still reads.
const UNSENT_BYTES_MAX: u32 = 128 << 10;

fn listen(address: SocketAddr, reuse_port: bool) -> Result<std::net::TcpListener, Errno> {
    let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = net::socket_with(family, SocketType::STREAM, flags, Some(ipproto::TCP))?;
    if address.is_ipv6() {
        sockopt::set_ipv6_v6only(&socket, !address.ip().is_unspecified())?;
    }
    // A restart does not wait until the last connections of the run before are forgotten.
    sockopt::set_socket_reuseaddr(&socket, true)?;
    if reuse_port {
        sockopt::set_socket_reuseport(&socket, true)?;
    }
    // Accepted connections inherit the rest. Responses are small, and somebody waits for them.
    sockopt::set_tcp_nodelay(&socket, true)?;
    let bounded = socket2::SockRef::from(&socket).set_tcp_notsent_lowat(UNSENT_BYTES_MAX);
    if let Err(error) = bounded {
        // Sandboxes with a network stack of their own lack the option.
        tracing::debug!(%error, "the unsent bytes of a socket have no limit");
    }
    sockopt::set_socket_keepalive(&socket, true)?;
    sockopt::set_tcp_keepidle(&socket, KEEPALIVE_INTERVAL)?;
    sockopt::set_tcp_keepintvl(&socket, KEEPALIVE_INTERVAL)?;
    sockopt::set_tcp_keepcnt(&socket, KEEPALIVE_PROBES)?;
    net::bind(&socket, &address)?;
    net::listen(&socket, BACKLOG)?;
    Ok(socket.into())
}

fn bind_unix(path: &Path) -> io::Result<UnixListener> {
    // Removes only a socket: a mistyped path must not delete a file.
    if std::fs::symlink_metadata(path).is_ok_and(|found| found.file_type().is_socket()) {
        std::fs::remove_file(path)?;
    }
    let listener = UnixListener::bind(path)?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}
