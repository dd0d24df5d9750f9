//! `console`: serves the console of a member on a port of this machine, with the certificate and the login of the options.
//!
//! ```text
//! browser ─▶ 127.0.0.1:PORT ─▶ gate: host, origin, one-time link, cookie ─▶ relay: TLS, login ─▶ /ui of a member
//! ```
//!
//! The member renders the pages and checks the permissions. The browser never gets a key, a password or a token.

mod gate;
mod relay;

use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use ctl_core::cluster::Context;
use ctl_core::failure::Failure;
use ctl_core::output::{Format, print_line, say};
use futures_util::FutureExt as _;
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tonic::body::Body;

use crate::interrupts::Interrupts;
use gate::Gate;
use relay::Relay;

/// A form is kept, to be sent again after a login. A value takes up to six times its size in it.
const FORM_BYTES_MAX: usize = 64 << 20;
/// The pause after a connection could not be accepted, for example for a lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Serves the web console on this machine, with the certificate and the user of this command.
///
/// It prints a link that works once, and runs until you log out or interrupt it. The members need no `--enable-console=on`.
#[derive(Args, Debug)]
pub(crate) struct Console {
    /// The port on 127.0.0.1; 0 means any free one.
    #[arg(long, default_value = "0")]
    port: u16,
}

struct Server {
    gate: Gate,
    relay: Relay,
    logged_out: Notify,
}

impl Console {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let output = context.output()?;
        if ![Format::Simple, Format::Json].contains(&output.format) {
            return Err(output.unsupported());
        }
        let failed = |error| Failure::io(&format!("listen on 127.0.0.1:{}", self.port), &error);
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, self.port)).await.map_err(failed)?;
        let gate = Gate::new(listener.local_addr().map_err(failed)?.port())?;
        let relay = Relay::connect(context).await?;
        let mut interrupts = Interrupts::catch()?;
        if output.format == Format::Json {
            print_line(json!({ "url": gate.link(), "endpoint": relay.endpoint() }))?;
        } else {
            let endpoint = relay.endpoint();
            say(format_args!(
                "Open this link for the console of {endpoint}. It works once. Ctrl-C ends the session."
            ));
            print_line(gate.link())?;
        }
        let server = Arc::new(Server { gate, relay, logged_out: Notify::new() });
        loop {
            tokio::select! {
                accepted = listener.accept() => match accepted {
                    Ok((socket, _)) => drop(tokio::spawn(Arc::clone(&server).serve(socket).boxed())),
                    Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
                },
                () = server.logged_out.notified() => break,
                _ = interrupts.next() => break,
            }
        }
        server.relay.log_out().await;
        Ok(())
    }
}

impl Server {
    async fn serve(self: Arc<Server>, socket: TcpStream) {
        let service = service_fn(async |request| Ok::<_, Infallible>(self.respond(request).await));
        let mut connection = http1::Builder::new();
        // With a timer, a connection without a request ends. Browsers close theirs at any time, which is no failure.
        let _ = connection
            .timer(TokioTimer::new())
            .serve_connection(TokioIo::new(socket), service)
            .await;
        if self.gate.is_closed() {
            self.logged_out.notify_one();
        }
    }

    async fn respond(&self, request: Request<Incoming>) -> Response<Body> {
        let (head, body) = request.into_parts();
        if let Some(response) = self.gate.intercept(&head) {
            return response;
        }
        let Ok(form) = Limited::new(body, FORM_BYTES_MAX).collect().await else {
            return text(StatusCode::PAYLOAD_TOO_LARGE, "The form is too large or incomplete.");
        };
        // The member gets the logout too: the visitor may have logged in through the browser.
        let response = self.relay.send(&head, form.to_bytes()).await;
        if head.method == Method::POST && head.uri.path() == "/ui/logout" {
            self.gate.close();
            return text(
                StatusCode::OK,
                "You have logged out, and metastorectl console has ended.",
            );
        }
        response.unwrap_or_else(|failure| text(StatusCode::BAD_GATEWAY, failure.message()))
    }
}

/// A response of this program itself, which ends its connection.
fn text(status: StatusCode, text: &str) -> Response<Body> {
    let response = Response::builder()
        .status(status)
        .header(header::CONTENT_TYPE, "text/plain; charset=utf-8")
        .header(header::X_CONTENT_TYPE_OPTIONS, "nosniff")
        .header(header::CACHE_CONTROL, "no-store")
        .header(header::CONNECTION, "close");
    response.body(Body::new(Full::new(Bytes::from(format!("{text}\n"))))).expect("valid headers")
}

/// The `NAME=VALUE` of each cookie of a request.
fn cookies(headers: &http::HeaderMap) -> impl Iterator<Item = String> {
    conventions::cookies(headers).map(|(name, value)| format!("{name}={value}"))
}
