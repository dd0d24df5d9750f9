//! Requests over HTTP/1.1, one after the other.

use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};
use bytes::{Buf as _, BytesMut};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

pub(super) struct Http1Connection {
    socket: TcpStream,
    received: BytesMut,
}

impl Http1Connection {
    pub(super) async fn open(address: SocketAddr) -> Result<Http1Connection> {
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        Ok(Http1Connection { socket, received: BytesMut::new() })
    }

    /// Sends a request, and reads its answer to the end.
    ///
    /// # Errors
    /// The status of the answer is not 200.
    pub(super) async fn post(&mut self, path: &str, body: &str) -> Result<()> {
        let length = body.len();
        let request = format!(
            "POST {path} HTTP/1.1\r\nHost: bench\r\nContent-Type: application/json\r\n\
             Content-Length: {length}\r\n\r\n{body}"
        );
        self.socket.write_all(request.as_bytes()).await?;
        let (head_bytes, body_bytes) = loop {
            if let Some(lengths) = lengths(&self.received)? {
                break lengths;
            }
            self.receive().await?;
        };
        while self.received.len() < head_bytes + body_bytes {
            self.receive().await?;
        }
        self.received.advance(head_bytes + body_bytes);
        Ok(())
    }

    async fn receive(&mut self) -> Result<()> {
        ensure!(self.socket.read_buf(&mut self.received).await? > 0, "the connection has ended");
        Ok(())
    }
}

/// The lengths of the head and of the body, once the head has arrived.
fn lengths(received: &[u8]) -> Result<Option<(usize, usize)>> {
    const END: &[u8] = b"\r\n\r\n";
    let Some(end) = received.windows(END.len()).position(|window| window == END) else {
        return Ok(None);
    };
    let head = std::str::from_utf8(&received[..end])?;
    ensure!(head.starts_with("HTTP/1.1 200 "), "the answer is {head}");
    let headers = head.lines().filter_map(|line| line.split_once(": "));
    let mut lengths = headers.filter(|(name, _)| name.eq_ignore_ascii_case("content-length"));
    let (_, length) = lengths.next().context("the answer has no length")?;
    Ok(Some((end + END.len(), length.parse()?)))
}

#[test]
fn an_answer_has_the_length_in_its_head() {
    let answer = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}";
    assert_eq!(lengths(answer).expect("valid"), Some((answer.len() - 2, 2)));
    assert_eq!(lengths(&answer[..30]).expect("valid"), None);
    lengths(b"HTTP/1.1 500 No\r\ncontent-length: 0\r\n\r\n").expect_err("not 200");
}
