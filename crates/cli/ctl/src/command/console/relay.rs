//! Sends the requests of the browser to the console of a member. It stays with one member for as long as that responds.
//!
//! It logs in through the console's own form, which unlike the API works without a quorum.

use std::future::poll_fn;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use conventions::console::{COOKIE_PREFIX, RELAY_HEADER};
use ctl_core::cluster::Context;
use ctl_core::failure::{Exit, Failure, advice};
use ctl_core::output::say;
use http::request::{Builder, Parts};
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Bytes;
use metastore_client::Rpc;
use metastore_proto::metastore::v1::Credentials;
use parking_lot::Mutex;
use tokio::time::timeout;
use tonic::body::Body;
use tonic::codegen::Service as _;
use tonic::transport::Channel;

use super::cookies;

/// The only headers of the browser that the member gets, besides its own cookies.
const FORWARDED_HEADERS: [&str; 4] =
    ["accept-language", "content-type", "if-none-match", "last-event-id"];
/// A member without a quorum waits for the others before it responds, in addition to the time limit of the options.
const QUORUM_WAIT: Duration = Duration::from_secs(10);
const ERROR_PAGE_BYTES_MAX: usize = 64 << 10;

pub(super) struct Relay {
    members: Vec<Member>,
    /// The index of the member in use.
    current: AtomicUsize,
    /// The headers for the keyspace and the token.
    headers: Vec<(&'static str, String)>,
    credentials: Option<Credentials>,
    /// The `NAME=VALUE` of the cookie that the login has got.
    session: Mutex<Option<String>>,
    /// For the requests of this program itself. The browser limits the others.
    timeout: Duration,
}

struct Member {
    endpoint: String,
    channel: Channel,
}

impl Relay {
    /// Finds the first endpoint that serves the console, and logs in.
    pub(super) async fn connect(context: &Context) -> Result<Relay, Failure> {
        let (mut context, credentials) = context.without_login()?;
        // With these, the client would ask for the member's health first, which needs a quorum after a restart.
        let keyspace = context.options.keyspace.take();
        let given = Some(std::mem::take(&mut context.options.auth_jwt_token));
        let given = given.filter(|token| !token.is_empty());
        // An invalid token makes the member ask for the login, instead of taking the user in the certificate.
        let credentials = credentials.filter(|_| given.is_none());
        let token = given.or_else(|| credentials.as_ref().map(|_| "none".to_owned()));
        let headers = [("x-metastore-keyspace", keyspace), ("authorization", token)].into_iter();
        let headers = headers.filter_map(|(name, it)| Some((name, it?)));
        let mut members = Vec::new();
        for endpoint in &context.options.endpoints {
            let take = async |channel, _| Ok(tonic::Response::new(channel));
            let channel = context.unchecked(endpoint)?.open(Rpc::local("GET"), (), take).await?;
            members.push(Member { endpoint: endpoint.clone(), channel });
        }
        let relay = Relay {
            members,
            current: AtomicUsize::new(0),
            headers: headers.collect(),
            credentials,
            session: Mutex::default(),
            timeout: context.options.command_timeout.saturating_add(QUORUM_WAIT),
        };
        let mut last_failure = None;
        for index in 0..relay.members.len() {
            relay.current.store(index, Ordering::Relaxed);
            match relay.check().await {
                Ok(()) => return Ok(relay),
                Err(failure) => {
                    if let Some(earlier) = last_failure.replace(failure) {
                        say(earlier.message());
                    }
                }
            }
        }
        Err(last_failure.unwrap_or_else(|| Failure::arguments("there is no endpoint")))
    }

    pub(super) fn endpoint(&self) -> &str {
        &self.member().endpoint
    }

    fn member(&self) -> &Member {
        &self.members[self.current.load(Ordering::Relaxed)]
    }

    /// Asks for a page that reads nothing.
    async fn check(&self) -> Result<(), Failure> {
        let response = self.ask(Request::get("/ui/watch"), Bytes::new()).await?;
        match response.status() {
            StatusCode::UNAUTHORIZED if self.credentials.is_some() => self.log_in().await,
            // Without a user in the options, the browser shows the login form.
            StatusCode::OK | StatusCode::UNAUTHORIZED if is_of_console(&response) => Ok(()),
            _ => Err(self.refusal(response).await),
        }
    }

    async fn log_in(&self) -> Result<(), Failure> {
        let Some(Credentials { user, password }) = &self.credentials else { return Ok(()) };
        let fields = [("user", user), ("password", password)];
        let form =
            url::form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
        let response = self.ask(Request::post("/ui/login"), form.into()).await?;
        let cookie = response.headers().get(header::SET_COOKIE).and_then(|it| it.to_str().ok());
        match cookie.and_then(|cookie| cookie.split(';').next()).map(str::to_owned) {
            Some(cookie) => *self.session.lock() = Some(cookie),
            None => return Err(self.refusal(response).await),
        }
        Ok(())
    }

    /// Revokes the token of the login. If that fails, the token expires unused: only this process has it.
    pub(super) async fn log_out(&self) {
        let session = self.session.lock().take();
        if let Some(session) = session {
            let request = Request::post("/ui/logout").header(header::COOKIE, session);
            let _ = self.ask(request, Bytes::new()).await;
        }
    }

    /// Sends a request of the browser.
    pub(super) async fn send(&self, head: &Parts, form: Bytes) -> Result<Response<Body>, Failure> {
        let response = self.send_to_any(head, &form).await?;
        // A login form of the browser is for another keyspace or user.
        let is_expired = response.status() == StatusCode::UNAUTHORIZED
            && self.credentials.is_some()
            && head.uri.path() != "/ui/login";
        if is_expired && self.log_in().await.is_ok() {
            return self.send_to_any(head, &form).await;
        }
        Ok(response)
    }

    async fn send_to_any(&self, head: &Parts, form: &Bytes) -> Result<Response<Body>, Failure> {
        // A form may have been executed although its response is lost.
        let mut attempts_left = if head.method == Method::GET { self.members.len() } else { 1 };
        loop {
            let index = self.current.load(Ordering::Relaxed);
            let response = self.exchange(self.forwarded(head), form.clone()).await;
            attempts_left -= 1;
            if response.is_err() {
                self.current.store((index + 1) % self.members.len(), Ordering::Relaxed);
            }
            if response.is_ok() || attempts_left == 0 {
                return response;
            }
        }
    }

    fn forwarded(&self, head: &Parts) -> Builder {
        let path = head.uri.path_and_query().map_or("/ui/", |path| path.as_str());
        let mut request = Request::builder().method(&head.method).uri(path);
        for (name, value) in &head.headers {
            if FORWARDED_HEADERS.contains(&name.as_str()) {
                request = request.header(name, value);
            }
        }
        // Of two cookies with one name, the console takes the first.
        let session = self.session.lock().clone();
        let own = cookies(&head.headers).filter(|cookie| cookie.starts_with(COOKIE_PREFIX));
        let all: Vec<String> = session.into_iter().chain(own).collect();
        request.header(header::COOKIE, all.join("; "))
    }

    /// Sends a request of this program itself.
    async fn ask(&self, request: Builder, form: Bytes) -> Result<Response<Body>, Failure> {
        let response = timeout(self.timeout, self.exchange(request, form)).await;
        response.unwrap_or_else(|_| Err(unreachable(self.endpoint(), "context deadline exceeded")))
    }

    async fn exchange(&self, request: Builder, form: Bytes) -> Result<Response<Body>, Failure> {
        let request =
            self.headers.iter().fold(request, |it, (name, value)| it.header(*name, value));
        let request = request.header(RELAY_HEADER, "1").body(Body::new(Full::new(form)));
        let request = request.map_err(|_| Failure::arguments("invalid keyspace or token"))?;
        let Member { endpoint, channel } = self.member();
        let mut channel = channel.clone();
        let failed = |error: tonic::transport::Error| unreachable(endpoint, &root_cause(&error));
        poll_fn(|context| channel.poll_ready(context)).await.map_err(failed)?;
        channel.call(request).await.map_err(failed)
    }

    /// What the page with an error says.
    async fn refusal(&self, response: Response<Body>) -> Failure {
        let (endpoint, status) = (self.endpoint(), response.status());
        if !is_of_console(&response) {
            return Failure::error(format!("{endpoint} serves no console ({status})")).advise(
                "It needs MetaStore without `--enable-console=off` and `--enable-rest=off`. If the member has \
                 `--listen-client-http-urls`, name that URL in `--endpoints`.",
            );
        }
        let page = Limited::new(response.into_body(), ERROR_PAGE_BYTES_MAX).collect();
        let page = timeout(self.timeout, page).await.ok().and_then(Result::ok);
        let page = page.map(|page| page.to_bytes()).unwrap_or_default();
        let page = String::from_utf8_lossy(&page);
        let alert = page.split_once("role=\"alert\">").and_then(|(_, rest)| rest.split('<').next());
        Failure::error(format!(
            "open the console of {endpoint}: {}",
            alert.unwrap_or(status.as_str())
        ))
    }
}

fn is_of_console(response: &Response<Body>) -> bool {
    response.headers().contains_key(header::CONTENT_SECURITY_POLICY)
}

fn unreachable(endpoint: &str, cause: &str) -> Failure {
    let general = "Check `--endpoints`, which need `https://` for members with TLS, and `--cacert`, `--cert` and `--key`.";
    Failure::new(Exit::BadConnection, format!("reach the console of {endpoint}: {cause}"))
        .advise(advice::of_connection(cause).unwrap_or(general))
}

fn root_cause(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}
