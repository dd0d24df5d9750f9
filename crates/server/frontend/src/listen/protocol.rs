//! Runs HTTP/1 or HTTP/2 on a connection, and ends it without losing a request that is on its way.
//!
//! | | HTTP/2 | HTTP/1 |
//! |---|---|---|
//! | too old | GOAWAY | the next response says `Connection: close` |
//! | the member stops | GOAWAY | the same, or it is closed once it is idle |
//!
//! GOAWAY tells a client which requests were not executed. HTTP/1 has no such message: a client
//! cannot know what became of a request that has met a closed connection.

use std::convert::Infallible;
use std::error::Error;
use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt as _;
use http::{HeaderValue, Request, Response, header};
use hyper::body::{Body, Incoming};
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use telemetry::shutdown::Shutdown;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, sleep_until};

use super::age::wait_until;
use super::socket::silence::PingTimes;
use super::{ListenSettings, request_headers};

/// The bytes that a client may send on a stream, and on a connection, before the server has read them. Requests are read as they
/// arrive; what stays unread belongs to streams whose client does not read their answers. It takes 64 such streams to stop
/// their connection, and they stop no other.
///
/// The library closes a connection with more small frames unread than its window divided by 500. So the window of a stream
/// must stop a client before that, also one that renews all its leases at once.
pub(super) const STREAM_WINDOW_BYTES: u32 = 512 << 10;
const CONNECTION_WINDOW_BYTES: u32 = 32 << 20;
/// The message that renews a lease with a short ID.
const KEEP_ALIVE_BYTES: u32 = 8;
const _: () = assert!(STREAM_WINDOW_BYTES / KEEP_ALIVE_BYTES < CONNECTION_WINDOW_BYTES / 500);
/// Header fields of an HTTP/1 request. Proxies accept the library's 100 from their clients, and add their own.
const HEADER_FIELDS_MAX: usize = 256;
/// How long an HTTP/1 client may take to send its headers; etcd's number.
const HEADER_READ_TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// A stopping member waits so long for a request after a connection has begun, or after its last
/// response. A client that is silent for longer is unlikely to send one at this very moment.
const NEXT_REQUEST_WAIT: Duration = Duration::from_secs(1);

/// The library would accept only the response to its ping, which may wait behind a download. Here
/// any byte is a sign of life, so its timeout is never reached.
const PING_TIMEOUT: Duration = Duration::from_secs(365 * 24 * 3600);

#[derive(Clone)]
pub(super) struct Protocols {
    http1: http1::Builder,
    http2: http2::Builder<TokioExecutor>,
    pub(super) ping_times: Option<PingTimes>,
}

/// When a connection stops taking requests.
pub(super) struct Drain {
    pub(super) too_old: Option<Instant>,
    /// Of this connection alone, because each poll of a token locks it.
    pub(super) shutdown: Shutdown,
}

impl Protocols {
    pub(super) fn new(settings: &ListenSettings) -> Protocols {
        let mut http1 = http1::Builder::new();
        http1
            .timer(TokioTimer::new())
            .header_read_timeout(HEADER_READ_TIMEOUT)
            .max_headers(HEADER_FIELDS_MAX)
            .max_buf_size(usize::try_from(settings.limits.header_bytes).unwrap_or(usize::MAX))
            // Otherwise the library copies each response into a buffer, which keeps its largest size until the connection ends.
            .writev(true);

        let mut http2 = http2::Builder::new(TokioExecutor::new());
        http2
            .timer(TokioTimer::new())
            .initial_stream_window_size(settings.stream_window_bytes)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_concurrent_streams(settings.limits.streams)
            .max_header_list_size(request_headers::library_limit(settings.limits.header_bytes))
            .max_pending_accept_reset_streams(settings.limits.reset_streams)
            // The library counts late frames of rejected requests for the whole life of a connection, which may be months.
            .max_local_error_reset_streams(None)
            .keep_alive_interval(settings.keepalive_interval)
            .keep_alive_timeout(PING_TIMEOUT)
            // gRPC has no use for it.
            .auto_date_header(false);

        let timeout = settings.keepalive_timeout;
        let ping_times =
            settings.keepalive_interval.map(|interval| PingTimes { interval, timeout });
        Protocols { http1, http2, ping_times }
    }

    pub(super) async fn serve_http2<S, F, B>(
        &self,
        socket: S,
        respond: impl Fn(Request<Incoming>) -> F,
        drain: &Drain,
    ) -> hyper::Result<()>
    where
        S: AsyncRead + AsyncWrite + Unpin,
        F: Future<Output = Result<Response<B>, Infallible>> + Send + 'static,
        B: Body<Data: Send, Error: Error + Send + Sync> + Send + 'static,
    {
        let connection = self.http2.serve_connection(TokioIo::new(socket), service_fn(respond));
        let mut connection = pin!(connection);

        tokio::select! {
            ended = connection.as_mut() => return ended,
            () = wait_until(drain.too_old, drain.shutdown.draining.cancelled()) => {}
        }

        connection.as_mut().graceful_shutdown();
        connection.await
    }

    pub(super) async fn serve_http1<S, F, B>(
        &self,
        socket: S,
        respond: impl Fn(Request<Incoming>) -> F,
        drain: &Drain,
    ) -> hyper::Result<()>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
        F: Future<Output = Result<Response<B>, Infallible>>,
        B: Body<Error: Error + Send + Sync> + 'static,
    {
        let responded = Mutex::new(Instant::now());
        let finish = |mut response: Response<B>| {
            *responded.lock() = Instant::now();
            if drain.has_begun() {
                // The response to an upgrade has its own value.
                let close = HeaderValue::from_static("close");
                response.headers_mut().entry(header::CONNECTION).or_insert(close);
            }
            response
        };
        let service = service_fn(|request| respond(request).map(|response| response.map(finish)));

        let mut io = TokioIo::new(socket);
        loop {
            let mut connection = self.http1.serve_connection(io, service).with_upgrades();
            let ended = tokio::select! {
                // A request that has arrived is served.
                biased;
                ended = &mut connection => ended,
                () = until_stopped_and_idle(&drain.shutdown, || *responded.lock()) => {
                    let mut connection = pin!(connection);
                    connection.as_mut().graceful_shutdown();
                    return connection.await;
                }
            };

            // The timeout of the library also runs between requests, where etcd has none.
            let has_timed_out = ended.as_ref().is_err_and(hyper::Error::is_timeout);
            match connection.into_parts() {
                Some(rest) if has_timed_out && rest.read_buf.trim_ascii().is_empty() => {
                    io = rest.io
                }
                _ => return ended,
            }
        }
    }
}

impl Drain {
    pub(super) fn has_begun(&self) -> bool {
        self.shutdown.draining.is_cancelled() || self.too_old.is_some_and(|at| at <= Instant::now())
    }
}

/// Waits until the member stops, and expects no request on a connection that was `last_used` then.
pub(super) async fn until_stopped_and_idle(shutdown: &Shutdown, last_used: impl Fn() -> Instant) {
    shutdown.draining.cancelled().await;

    let idle = Box::pin(sleep_until(last_used() + NEXT_REQUEST_WAIT));
    shutdown.closed.run_until_cancelled(idle).await;
}

#[cfg(test)]
mod tests {
    use api::limits::memory_budget::MemoryBudget;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
    use tokio::time::sleep;

    use super::*;

    const REQUEST: &str = "GET / HTTP/1.1\r\nHost: a\r\n\r\n";

    fn connect(too_old: Option<Instant>, shutdown: &Shutdown) -> DuplexStream {
        let config = config::Config::from_flags(&[]).expect("the defaults").config;
        let settings = ListenSettings::new(&config, MemoryBudget::default().admission());
        let drain = Drain { too_old, shutdown: shutdown.clone() };

        let (client, server) = tokio::io::duplex(4096);
        let respond = |_| std::future::ready(Ok(Response::new(String::new())));
        tokio::spawn(async move {
            Protocols::new(&settings).serve_http1(server, respond, &drain).await
        });
        client
    }

    /// Returns nothing if the connection is closed instead.
    async fn send(client: &mut DuplexStream, request: &str) -> String {
        client.write_all(request.as_bytes()).await.expect("it is open");

        let mut response = Vec::with_capacity(4096);
        client.read_buf(&mut response).await.expect("it is in memory");
        String::from_utf8(response).expect("text")
    }

    #[tokio::test(start_paused = true)]
    async fn incomplete_headers_time_out_and_an_idle_connection_does_not() {
        let mut client = connect(None, &Shutdown::default());
        for _ in 0..2 {
            assert!(send(&mut client, REQUEST).await.contains("200 OK"));
            sleep(HEADER_READ_TIMEOUT * 7 / 2).await;
        }

        assert_eq!(send(&mut client, "GET / HTTP/1.1\r\nHo").await, "");
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_in_use_ends_with_a_response_that_says_so() {
        for age in [Some(NEXT_REQUEST_WAIT / 4), None] {
            let shutdown = Shutdown::default();
            let mut client = connect(age.map(|age| Instant::now() + age), &shutdown);
            assert!(!send(&mut client, REQUEST).await.contains("close"));

            if age.is_none() {
                shutdown.draining.cancel();
            }
            sleep(NEXT_REQUEST_WAIT / 2).await;

            assert!(send(&mut client, REQUEST).await.contains("connection: close"));
            assert_eq!(send(&mut client, "").await, "");
        }
    }
}
