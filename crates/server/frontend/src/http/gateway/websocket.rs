//! Calls of the gateway over a WebSocket, for programs that send requests while they read the answer. Browsers have no
//! other way to do that.
//!
//! ```text
//! GET /v3/watch, Upgrade: websocket         ─▶
//!                                           ◀─ 101 Switching Protocols
//! {"create_request":{"key":"YQ=="}}         ─▶
//!                                           ◀─ {"result":{"created":true}}
//! {"create_request":{"key":"Yg=="}}         ─▶ …
//! ```
//!
//! Each request and each message of the answer is a text of its own. A call that takes one request takes the first text.
//! The end of the call closes the socket, and a closed socket cancels the call.
//!
//! A web page cannot set headers. Its token is in the list of protocols, `Bearer, TOKEN`, or in the cookie `token`.

use std::convert::Infallible;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use api::EtcdError;
use api::limits::memory_budget::MemoryReservation;
use axum::body::Body;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use conventions::sha1;
use futures_util::future::Either;
use futures_util::{SinkExt, Stream, StreamExt as _, stream};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, ReadBuf, ReadHalf};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message};
use tonic::Status;

use super::messages::JSON_FACTOR;
use super::{Call, error_json, streamed};
use crate::http::next_protocol::NextProtocol;

/// The only version of the protocol.
const VERSION: &str = "13";
/// The standard has servers prove with it that they know the protocol.
const PROOF: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
/// Bytes that are read at once. Each open socket has a buffer of this size.
const BUFFER_BYTES: usize = 4 << 10;
/// What a ping has before its data: two bytes and the mask.
const PING_HEADER_BYTES: u64 = 6;
/// How long a client may take to confirm the end.
const CLOSE_MAX: Duration = Duration::from_secs(1);

/// Whether a request with these headers wants to continue as a WebSocket.
pub(in crate::http) fn is_wanted(headers: &HeaderMap) -> bool {
    let has = |name: HeaderName, wanted: &str| {
        let values = headers.get_all(name).iter().filter_map(|value| value.to_str().ok());
        values
            .flat_map(|value| value.split(','))
            .any(|word| word.trim().eq_ignore_ascii_case(wanted))
    };
    has(header::UPGRADE, "websocket") && has(header::CONNECTION, "upgrade")
}

/// Answers the request, and makes the call with the texts that follow it.
pub(super) fn accept(mut call: Call, mut request: Request) -> Response {
    let next: Option<NextProtocol> = request.extensions_mut().remove();
    let headers = request.headers();
    let key = headers.get(header::SEC_WEBSOCKET_KEY);
    let is_known = headers.get(header::SEC_WEBSOCKET_VERSION).is_some_and(|named| named == VERSION);
    let (Some(next), Some(key), true) = (next, key, is_known) else {
        let version = [(header::SEC_WEBSOCKET_VERSION, HeaderValue::from_static(VERSION))];
        return (StatusCode::BAD_REQUEST, version, "Bad Request\n").into_response();
    };
    let proof = STANDARD.encode(sha1([key.as_bytes(), PROOF]));
    let mut response = StatusCode::SWITCHING_PROTOCOLS.into_response();
    let answered = response.headers_mut();
    answered.insert(header::UPGRADE, HeaderValue::from_static("websocket"));
    answered.insert(header::CONNECTION, HeaderValue::from_static("upgrade"));
    answered.insert(
        header::SEC_WEBSOCKET_ACCEPT,
        HeaderValue::from_str(&proof).expect("base64 is a header"),
    );
    let protocol = token_in_protocols(headers);
    if protocol.is_some() {
        answered.insert(header::SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static("Bearer"));
    }
    if let Some(token) = token_in_cookies(headers).or(protocol)
        && let Ok(token) = HeaderValue::from_str(token)
    {
        call.metadata.insert(header::AUTHORIZATION, token);
    }
    let upgraded = hyper::upgrade::on(&mut request);
    next.set(async move {
        if let Err(error) = converse(call, upgraded).await {
            tracing::debug!(%error, "a WebSocket ended with an error");
        }
    });
    response
}

fn token_in_protocols(headers: &HeaderMap) -> Option<&str> {
    let protocols = headers.get(header::SEC_WEBSOCKET_PROTOCOL)?.to_str().ok()?;
    Some(protocols.strip_prefix("Bearer,")?.trim())
}

fn token_in_cookies(headers: &HeaderMap) -> Option<&str> {
    conventions::cookies(headers).find_map(|(name, value)| (name == "token").then_some(value))
}

/// Makes the call with the texts of the client as its requests.
async fn converse(call: Call, upgraded: OnUpgrade) -> Result<(), Error> {
    let reservation = call.memory.take().map_err(refused)?;
    let socket = TokioIo::new(upgraded.await.map_err(io::Error::other)?);
    let bytes_max = JSON_FACTOR * call.services.request_bytes_max();
    let config = WebSocketConfig::default()
        .read_buffer_size(BUFFER_BYTES)
        .write_buffer_size(BUFFER_BYTES)
        .max_message_size(Some(bytes_max))
        .max_frame_size(Some(bytes_max));
    let (socket, writer) = tokio::io::split(socket);
    let socket = tokio::io::join(ChargedReader { socket, reservation }, writer);
    let mut socket = WebSocketStream::from_raw_socket(socket, Role::Server, Some(config)).await;

    let takes_several = call.route.has_several_requests;
    let (requests, received) = mpsc::channel(1);
    let mut requests = Some(requests);
    let body = Body::from_stream(ReceiverStream::new(received).map(Ok::<Bytes, Infallible>));
    let notes = call.notes.clone();
    let mut answer = pin!(answer(call, body));
    // A text that the call has not taken yet.
    let mut waiting = None;
    loop {
        tokio::select! {
            text = answer.next() => match text {
                Some(text) => {
                    notes.count_response(text.len());
                    socket.send(Message::text(text)).await?;
                }
                None => break,
            },
            message = socket.next(), if waiting.is_none() => match message.transpose()? {
                Some(message @ (Message::Text(_) | Message::Binary(_))) => {
                    waiting = Some(message.into_data());
                }
                // The library answers pings. They may come between the parts of a text, which stay charged.
                Some(Message::Ping(data) | Message::Pong(data)) => {
                    socket.get_mut().reader_mut().reservation.release(PING_HEADER_BYTES + data.len() as u64);
                }
                Some(Message::Frame(_)) => {}
                Some(Message::Close(_)) | None => break,
            },
            () = pass_on(&mut requests, &mut waiting), if waiting.is_some() => {
                socket.get_mut().reader_mut().reservation.message_handled();
                if !takes_several {
                    requests = None;
                }
            }
        }
    }
    let end = async {
        // The method of the stream would fail, and confirm nothing, if the client has closed the socket first.
        SinkExt::close(&mut socket).await?;
        while socket.next().await.transpose()?.is_some() {}
        Ok::<_, Error>(())
    };
    tokio::time::timeout(CLOSE_MAX, end).await.unwrap_or(Ok(()))
}

/// Gives the text to the call as soon as it wants one. Texts after the end of its requests are ignored.
async fn pass_on(requests: &mut Option<mpsc::Sender<Bytes>>, waiting: &mut Option<Bytes>) {
    let permit = match requests {
        Some(requests) => requests.reserve().await.ok(),
        None => None,
    };
    if let (Some(permit), Some(text)) = (permit, waiting.take()) {
        permit.send(text);
    }
}

/// The texts that answer a call.
fn answer(call: Call, body: Body) -> impl Stream<Item = String> {
    let is_stream = call.route.is_stream;
    let text = move |message: Result<String, Status>| match message {
        message if is_stream => streamed(&message),
        Ok(json) => json,
        Err(status) => error_json(&status).to_string(),
    };
    let begin = async move {
        // A page may open the socket long before it sends its request.
        match call.receive(body).await {
            Err(status) => Either::Left(stream::iter([error_json(&status).to_string()])),
            Ok(requests) => {
                let messages = call.send(requests).await;
                Either::Right(stream::unfold(messages, move |mut messages| async move {
                    Some((text(messages.next().await?), messages))
                }))
            }
        }
    };
    stream::once(begin).flatten()
}

fn refused(error: EtcdError) -> io::Error {
    io::Error::other(Status::from(error))
}

/// Charges the bytes of a text as they arrive, before it is complete.
struct ChargedReader {
    socket: ReadHalf<TokioIo<Upgraded>>,
    reservation: MemoryReservation,
}

impl AsyncRead for ChargedReader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.socket).poll_read(context, buffer))?;
        let read = buffer.filled().len() - before;
        Poll::Ready(self.reservation.charge(read as u64).map_err(refused))
    }
}

#[cfg(test)]
mod tests;
