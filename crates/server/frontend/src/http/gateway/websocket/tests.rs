//! WebSockets over real connections.

use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};

use super::*;
use crate::http::gateway::tests::answer as post;
use crate::test_server::TestServer;

/// The key and the proof in the example of the standard.
const KEY: &str = "dGhlIHNhbXBsZSBub25jZQ==";
const KEY_PROOF: &str = "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=";

/// Sends the request that switches the protocol, and returns the head of the answer.
async fn switch(member: &TestServer, path: &str, headers: &str) -> (TcpStream, String) {
    let mut socket = TcpStream::connect(("127.0.0.1", member.port)).await.expect("it listens");
    let request = format!(
        "GET /v3/{path} HTTP/1.1\r\nHost: a\r\nConnection: keep-alive, Upgrade\r\nUpgrade: websocket\r\n\
         Sec-WebSocket-Key: {KEY}\r\n{headers}\r\n"
    );
    socket.write_all(request.as_bytes()).await.expect("sent");
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(socket.read_u8().await.expect("a whole head"));
    }
    (socket, String::from_utf8(head).expect("text"))
}

async fn open(member: &TestServer, path: &str, headers: &str) -> WebSocketStream<TcpStream> {
    let headers = format!("Sec-WebSocket-Version: 13\r\n{headers}");
    let (socket, head) = switch(member, path, &headers).await;
    assert!(head.starts_with("HTTP/1.1 101 ") && head.contains(KEY_PROOF), "{head}");
    assert_eq!(headers.contains("Bearer"), head.contains("sec-websocket-protocol: Bearer\r\n"));
    WebSocketStream::from_raw_socket(socket, Role::Client, None).await
}

/// The next text, which is JSON; `None` when the server closes the socket.
async fn next(socket: &mut WebSocketStream<TcpStream>) -> Option<Value> {
    match socket.next().await.expect("a frame").expect("no error") {
        Message::Text(text) => Some(serde_json::from_str(&text).expect("JSON")),
        Message::Close(_) => None,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn watches_are_created_and_ended_on_an_open_socket() {
    let member = TestServer::start().await;
    let mut socket = open(&member, "watch", "").await;
    for (id, key) in [(0, "YQ=="), (1, "Yg==")] {
        let create = format!(r#"{{"create_request":{{"key":"{key}"}}}}"#);
        socket.send(Message::text(create)).await.expect("open");
        let created = next(&mut socket).await.expect("an answer");
        assert_eq!(created["result"]["created"], true, "{created}");
        assert_eq!(created["result"]["watch_id"].as_str().unwrap_or("0"), id.to_string());
    }
    post(&member, "kv/put", r#"{"key":"Yg==","value":"MQ=="}"#).await;
    let event = next(&mut socket).await.expect("an event");
    assert_eq!(event["result"]["events"][0]["kv"]["value"], "MQ==", "{event}");
    let cancel = r#"{"cancel_request":{"watch_id":"1"}}"#;
    socket.send(Message::text(cancel)).await.expect("open");
    assert_eq!(next(&mut socket).await.expect("an answer")["result"]["canceled"], true);

    assert_eq!(member.watch_streams(), 1);
    let mut other = open(&member, "watch", "").await;
    other.close(None).await.expect("open");
    assert_eq!(next(&mut other).await, None);

    member.shutdown.draining.cancel();
    let end = next(&mut socket).await.expect("a reason");
    assert_eq!(end["error"]["code"], 14, "{end}");
    assert_eq!(next(&mut socket).await, None);
}

#[tokio::test]
async fn a_call_with_one_request_ends_the_socket() {
    let member = TestServer::start().await;
    let mut socket = open(&member, "kv/put", "").await;
    socket.send(Message::text(r#"{"key":"YQ=="}"#)).await.expect("open");
    assert_eq!(next(&mut socket).await.expect("an answer")["header"]["revision"], "2");
    assert_eq!(next(&mut socket).await, None);
    let mut socket = open(&member, "kv/put", "").await;
    socket.send(Message::text("nonsense")).await.expect("open");
    assert_eq!(next(&mut socket).await.expect("an answer")["code"], 3);

    let (_, head) = switch(&member, "kv/put", "Sec-WebSocket-Version: 12\r\n").await;
    assert!(head.starts_with("HTTP/1.1 400 ") && head.contains("version: 13"), "{head}");
}

#[tokio::test]
async fn a_page_sends_its_token_as_a_protocol_or_as_a_cookie() {
    let member = TestServer::start().await;
    for (path, body) in [
        ("auth/user/add", r#"{"name":"root","password":"r"}"#),
        ("auth/role/add", r#"{"name":"root"}"#),
        ("auth/user/grant", r#"{"user":"root","role":"root"}"#),
        ("auth/enable", ""),
    ] {
        assert_eq!(post(&member, path, body).await.0, 200, "{path}");
    }
    let login = r#"{"name":"root","password":"r"}"#;
    let login = post(&member, "auth/authenticate", login).await.1;
    let token = login["token"].as_str().expect("a token");
    let browser = "User-Agent: Mozilla/5.0\r\n";
    for (headers, is_allowed) in [
        (String::new(), false),
        ("Sec-WebSocket-Protocol: Bearer, nonsense\r\n".to_owned(), false),
        (format!("Sec-WebSocket-Protocol: Bearer, {token}\r\n"), true),
        (format!("Cookie: a=b; token={token}\r\n"), true),
        (format!("Origin: http://a\r\nCookie: token={token}\r\n"), true),
        (format!("Origin: http://elsewhere\r\nCookie: token={token}\r\n"), true),
        (format!("Origin: http://elsewhere\r\n{browser}Cookie: token={token}\r\n"), false),
    ] {
        let mut socket = open(&member, "kv/range", &headers).await;
        socket.send(Message::text(r#"{"key":"YQ=="}"#)).await.expect("open");
        let answer = next(&mut socket).await.expect("an answer");
        assert_eq!(answer.get("header").is_some(), is_allowed, "{headers}{answer}");
    }
}

#[tokio::test]
async fn a_ping_between_the_parts_of_a_text_does_not_release_them() {
    let member = TestServer::start().await;
    let mut socket = open(&member, "kv/put", "").await;
    let part = Frame::message(vec![b' '; 1 << 20], OpCode::Data(Data::Text), false);
    socket.send(Message::Frame(part)).await.expect("open");
    socket.send(Message::Ping("a".into())).await.expect("open");
    let pong = socket.next().await.expect("a frame").expect("no error");
    assert!(matches!(pong, Message::Pong(_)), "{pong:?}");

    let mut scrape = TcpStream::connect(("127.0.0.1", member.port)).await.expect("it listens");
    let request = b"GET /metrics HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n";
    scrape.write_all(request).await.expect("sent");
    let mut metrics = String::new();
    scrape.read_to_string(&mut metrics).await.expect("text");
    let name = "metastore_memory_bytes{owner=\"requests\"} ";
    let line = metrics.lines().find(|line| line.starts_with(name));
    let bytes = line.and_then(|line| line.rsplit(' ').next()?.parse::<u64>().ok());
    assert!(bytes.is_some_and(|bytes| bytes >= 1 << 20), "{line:?}");
}
