//! HTTP on the client port. `tests/clients` compares the same with etcd.

use std::io::{Read, Write};
use std::net::TcpStream;

use crate::process::member::Member;
use testkit::PATIENCE;

/// Status and body of a GET request.
pub(crate) fn get(port: u16, path: &str) -> (u16, String) {
    send(port, &format!("GET {path}"), "", "")
}

/// Status and body of a request such as `POST /path`. Each of the `headers` ends with `\r\n`.
pub(crate) fn send(port: u16, request: &str, headers: &str, body: &str) -> (u16, String) {
    try_send(port, request, headers, body).expect("the member answers")
}

/// The same; `None` if the member closes the connection.
pub(crate) fn try_send(
    port: u16,
    request: &str,
    headers: &str,
    body: &str,
) -> Option<(u16, String)> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("connect");
    stream.set_read_timeout(Some(PATIENCE)).expect("a time that is not zero");
    let length = body.len();
    let request = format!(
        "{request} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\
         Content-Length: {length}\r\n{headers}\r\n{body}"
    );
    stream.write_all(request.as_bytes()).ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).ok()?;
    let (head, body) = response.split_once("\r\n\r\n")?;
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
    Some((status.expect("a status"), body.to_owned()))
}

#[test]
fn versions_and_health_have_the_format_of_etcd() {
    let mut member = Member::start(&[]);
    let version = r#"{"etcdserver":"3.7.3","etcdcluster":"3.7.0","storage":"3.7.0"}"#;
    let healthy = r#"{"health":"true","reason":""}"#;
    for (path, body) in [
        ("/version", version),
        ("/health", healthy),
        ("/health?serializable=true", healthy),
        ("/livez", "ok\n"),
        ("/readyz", "ok\n"),
        ("/readyz/linearizable_read", "ok\n"),
    ] {
        assert_eq!(get(member.client_port, path), (200, body.to_owned()), "{path}");
    }
    assert_eq!(get(member.client_port, "/nope").0, 404);
    member.stop();
}
