use http::HeaderMap;
use tokio::net::TcpListener;

use super::*;

/// Answers every call with these pieces of a body and this status.
async fn scripted(pieces: Vec<Vec<u8>>, status: &'static str) -> Connection {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    tokio::spawn(async move {
        let (socket, _) = listener.accept().await.expect("the client connects");
        let mut connection = h2::server::handshake(socket).await.expect("it speaks HTTP/2");
        while let Some(Ok((_request, mut respond))) = connection.accept().await {
            let head = http::Response::new(());
            let mut body = respond.send_response(head, false).expect("a response");
            for piece in &pieces {
                body.send_data(piece.clone().into(), false).expect("a piece");
            }
            let mut trailers = HeaderMap::new();
            trailers.insert("grpc-status", HeaderValue::from_static(status));
            trailers.insert("grpc-message", HeaderValue::from_static("because%20of%20it"));
            body.send_trailers(trailers).expect("trailers");
        }
    });
    Connection::open(address, 1 << 20).await.expect("a connection")
}

fn framed(message: &[u8]) -> Vec<u8> {
    frame(message.len(), |frame| frame.extend_from_slice(message)).to_vec()
}

#[tokio::test]
async fn a_message_in_many_pieces_is_one_message() {
    let pieces = framed(b"hello").into_iter().map(|byte| vec![byte]).collect();
    let connection = scripted(pieces, "0").await;
    let reply = connection.call(&Call { path: "/a".into(), ..Call::default() }).await;
    assert_eq!(reply.messages, ["hello"]);
    assert_eq!((reply.code, reply.broken), (Some(0), None));
}

#[tokio::test]
async fn messages_of_one_piece_come_one_by_one_or_are_counted() {
    let pieces = [framed(b"hello"), framed(b"")].concat();
    let connection = scripted(vec![pieces.clone()], "0").await;
    let mut stream = connection.begin("/a", &[]).await.expect("a call");
    stream.close();
    assert_eq!(stream.next().await, Some("hello".into()));
    assert_eq!(stream.next().await, Some("".into()));
    assert_eq!((stream.next().await, stream.reply.code), (None, Some(0)));

    let mut stream = connection.begin("/a", &[]).await.expect("a call");
    let mut bytes = 0;
    stream.drain(&mut bytes).await;
    assert_eq!(bytes, pieces.len() as u64);
}

#[tokio::test]
async fn the_status_is_that_of_the_trailers() {
    let connection = scripted(vec![framed(b"hello")], "8").await;
    let reply = connection.call(&Call { path: "/a".into(), ..Call::default() }).await;
    assert_eq!((reply.code, reply.text.as_str()), (Some(8), "because of it"));
}

#[test]
fn only_two_digits_after_a_percent_sign_are_a_byte() {
    assert_eq!(
        unescaped("malformed method name: \"/a%20b\" 100%"),
        "malformed method name: \"/a b\" 100%"
    );
}
