//! HTTP/1.1, one request on each connection. It blocks the thread.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream};

use crate::PATIENCE;

#[derive(Debug, PartialEq, Eq)]
pub struct Response {
    pub status: u16,
    /// The status line and the headers.
    pub head: String,
    pub body: String,
}

/// Status and body of a GET request to a port of this machine.
pub fn get(port: u16, path: &str) -> (u16, String) {
    send(port, &format!("GET {path}"), "", "")
}

/// Status and body of a request such as `POST /path`. Each of the `headers` ends with `\r\n`.
///
/// # Panics
/// If there is no response.
pub fn send(port: u16, line: &str, headers: &str, body: &str) -> (u16, String) {
    let response = try_send(port, line, headers, body);
    let response = response.unwrap_or_else(|error| panic!("{line}: {error}"));
    (response.status, response.body)
}

/// # Errors
/// If the server closes the connection without a response.
pub fn try_send(port: u16, line: &str, headers: &str, body: &str) -> io::Result<Response> {
    let socket = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    socket.set_read_timeout(Some(PATIENCE))?;
    exchange(socket, &request(line, headers, body))
}

/// The text of a request. It names the host `x`, and asks the server to close the connection afterwards.
pub fn request(line: &str, headers: &str, body: &str) -> String {
    let length = body.len();
    format!(
        "{line} HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: {length}\r\n{headers}\r\n{body}"
    )
}

/// Sends the text of a request on any socket, and reads until the server closes it.
///
/// # Errors
/// If there is no complete response.
pub fn exchange(mut socket: impl Read + Write, request: &str) -> io::Result<Response> {
    socket.write_all(request.as_bytes())?;
    let mut received = Vec::new();
    socket.read_to_end(&mut received)?;
    Response::parse(&received)
}

impl Response {
    /// # Errors
    /// If these bytes are not a response with a text.
    pub fn parse(received: &[u8]) -> io::Result<Response> {
        let parse = || {
            let (head, body) = split(received, b"\r\n\r\n")?;
            let status = head.strip_prefix("HTTP/1.")?.split(' ').nth(1)?.parse().ok()?;
            let is_chunked = head.to_ascii_lowercase().contains("\ntransfer-encoding: chunked");
            let body = if is_chunked { join_chunks(body)? } else { body.to_vec() };
            Some(Response { status, head: format!("{head}\r\n"), body: body.try_into().ok()? })
        };
        let text = || String::from_utf8_lossy(received);
        parse().ok_or_else(|| io::Error::other(format!("not a response: {:?}", text())))
    }
}

fn join_chunks(mut chunks: &[u8]) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    loop {
        let (length, rest) = split(chunks, b"\r\n")?;
        let (chunk, rest) = rest.split_at_checked(usize::from_str_radix(length, 16).ok()?)?;
        if chunk.is_empty() {
            return Some(body);
        }
        body.extend_from_slice(chunk);
        chunks = rest.strip_prefix(b"\r\n")?;
    }
}

/// The text before the first `separator`, and the bytes after it.
fn split<'a>(bytes: &'a [u8], separator: &[u8]) -> Option<(&'a str, &'a [u8])> {
    let at = bytes.windows(separator.len()).position(|window| window == separator)?;
    Some((std::str::from_utf8(&bytes[..at]).ok()?, &bytes[at + separator.len()..]))
}

#[test]
fn a_body_comes_whole_or_in_chunks() {
    let parse = |text: &str| Response::parse(text.as_bytes()).map(|it| (it.status, it.body)).ok();
    assert_eq!(parse("HTTP/1.1 404 Not Found\r\n\r\nno"), Some((404, "no".to_owned())));
    let chunks = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n1\r\nc\r\n";
    assert_eq!(parse(&format!("{chunks}0\r\n\r\n")), Some((200, "abc".to_owned())));
    assert_eq!((parse(chunks), parse("")), (None, None));
}
