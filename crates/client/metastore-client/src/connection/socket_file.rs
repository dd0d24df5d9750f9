//! Endpoints that are socket files: `unix:PATH`, `unix://PATH`, and with TLS `unixs:…`.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use hyper_util::rt::TokioIo;
use tonic::codegen::Service;
use tonic::codegen::http::uri::{Authority, Uri};

#[cfg(unix)]
type Socket = tokio::net::UnixStream;
#[cfg(not(unix))]
type Socket = tokio::net::TcpStream;

/// Opens connections to a socket file.
#[derive(Clone, Debug)]
pub(super) struct SocketFile {
    path: String,
    needs_tls: bool,
}

impl SocketFile {
    /// `None` for other addresses.
    pub(super) fn of(address: &str) -> Option<SocketFile> {
        let (scheme, path) = address.split_once(':')?;
        let path = path.strip_prefix("//").unwrap_or(path).to_owned();
        matches!(scheme, "unix" | "unixs")
            .then(|| SocketFile { path, needs_tls: scheme == "unixs" })
    }

    /// The URL in requests. As in etcd's client, the name of the file is the host, which a certificate must contain.
    pub(super) fn url(&self, has_certificates: bool) -> String {
        let scheme = if self.needs_tls || has_certificates { "https" } else { "http" };
        let name = self.path.rsplit('/').next().filter(|name| name.parse::<Authority>().is_ok());
        format!("{scheme}://{}", name.unwrap_or("localhost"))
    }

    async fn connect(self) -> io::Result<TokioIo<Socket>> {
        #[cfg(unix)]
        return Socket::connect(self.path).await.map(TokioIo::new);
        #[cfg(not(unix))]
        return Err(io::ErrorKind::Unsupported.into());
    }
}

impl Service<Uri> for SocketFile {
    type Response = TokioIo<Socket>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<TokioIo<Socket>>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        Box::pin(self.clone().connect())
    }
}

#[test]
fn the_name_of_the_file_is_the_host() {
    for (address, path, url) in [
        ("unix:///run/a.sock", "/run/a.sock", "http://a.sock"),
        ("unix:a b", "a b", "http://localhost"),
        ("unixs://localhost:1", "localhost:1", "https://localhost:1"),
    ] {
        let file = SocketFile::of(address).expect("a socket file");
        assert_eq!((file.path.as_str(), file.url(false).as_str()), (path, url));
    }
    assert!(SocketFile::of("unix.example:2379").is_none());
}
